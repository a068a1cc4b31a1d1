//! The IPAM calls of a dual-stack CNI plugin, on a cluster in memory: ADD, a full pool, and DEL.
//!
//! `cargo run -p ipam --example in_memory`

use std::net::IpAddr;

use ipam::handle_ids::{self, legacy_pod};
use ipam::model::{Allocatable, ClusterKind, Config, ConfigKind, Node, NodeKind, Pool, PoolKind};
use ipam::{AutoAssign, Clock, Error, Family, HandleId, Ipam, MemStore, SystemClock, Table, Use};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;
type Client = Ipam<MemStore, SystemClock>;

const NODE: &str = "node-1";
const NAMESPACE: &str = "shop";

/// The library ignores the datastore lock, so every ADD and DEL has to check it.
async fn check_lock(ipam: &Client) -> Result<()> {
    match Table::<ClusterKind>::get(ipam.store(), &()).await? {
        Some(row) if row.value.ready != Some(false) => Ok(()),
        _ => Err("the datastore is locked, or not ready".into()),
    }
}

/// Assigns an address of each family. After an error, the runtime's DEL releases what may be left.
async fn add(ipam: &Client, pod: &str, container: &str) -> Result<Vec<IpAddr>> {
    check_lock(ipam).await?;
    // A garbage collector needs these attributes to recognise a leak.
    let now = SystemClock.now().format("%F %T%.f +0000 UTC").to_string();
    let owner = [
        ("namespace", NAMESPACE),
        ("pod", pod),
        ("node", NODE),
        ("timestamp", &now),
    ];
    // Read these from the Namespace, because pools can select them.
    let labels = [("kubernetes.io/metadata.name".into(), NAMESPACE.into())];
    let request = AutoAssign::new(NODE, Use::Workload)
        .v4(1)
        .v6(1)
        .all_or_nothing()
        .namespace(labels.into())
        .handle(&handle_ids::pod("k8s-pod-network", container))
        .attrs(owner.map(|(key, value)| (key.into(), value.into())).into());
    let assigned = ipam.auto_assign(&request).await?;

    // A full pool is not an error, so check both families.
    let mut ips = Vec::new();
    for (family, result) in [(Family::V4, assigned.v4), (Family::V6, assigned.v6)] {
        let result = result.ok_or_else(|| format!("IPv{} was not attempted", family.number()))?;
        if let Some(reason) = result.shortfall(family) {
            return Err(reason.into());
        }
        ips.extend(result.ips.iter().map(|ip| ip.addr()));
    }
    Ok(ips)
}

/// Releases the addresses of a sandbox, which may have none, because the runtime repeats DEL.
async fn del(ipam: &Client, pod: &str, container: &str) -> Result<()> {
    check_lock(ipam).await?;
    let current = handle_ids::pod("k8s-pod-network", container);
    for handle in [current, legacy_pod(NAMESPACE, pod)] {
        match ipam.release_by_handle(&HandleId::new(&handle)).await {
            Ok(released) => println!("DEL {pod}: {:?}", released.ips),
            Err(Error::HandleNotFound(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Returns a cluster with one node, a block limit, 16 IPv4 addresses and only one IPv6 address.
async fn cluster() -> Result<MemStore> {
    let store = MemStore::new();
    for (name, cidr, block_size) in [("v4", "10.0.0.0/28", 30), ("v6", "fd00::1/128", 128)] {
        let pool = Pool {
            cidr: Ok(cidr.parse()?),
            block_size,
            node_selector: "all()".into(),
            namespace_selector: String::new(),
            allowed_uses: vec!["Workload".into()],
            manual: false,
            disabled: false,
            deleting: false,
            allocatable: Allocatable::Unstated,
        };
        Table::<PoolKind>::create(&store, &name.into(), pool).await?;
    }
    let labels = Default::default();
    Table::<NodeKind>::create(&store, &NODE.into(), Node { labels }).await?;
    Table::<ClusterKind>::create(&store, &(), Default::default()).await?;
    let config = Config {
        max_blocks_per_host: 4,
        ..Config::default()
    };
    Table::<ConfigKind>::create(&store, &(), config).await?;
    Ok(store)
}

fn main() -> Result<()> {
    futures::executor::block_on(async {
        // Calico accepts a block limit without strict affinity, so clusters can have one.
        let ipam =
            Ipam::new(cluster().await?, SystemClock).accepting_limit_without_strict_affinity();
        println!("ADD web-0: {:?}", add(&ipam, "web-0", "c0").await?);
        let refused = add(&ipam, "web-1", "c1").await.expect_err("IPv6 is full");
        println!("ADD web-1: {}", ipam::error::chain(&*refused));
        del(&ipam, "web-1", "c1").await?;
        del(&ipam, "web-0", "c0").await?;
        println!("ADD web-1: {:?}", add(&ipam, "web-1", "c2").await?);
        Ok(())
    })
}
