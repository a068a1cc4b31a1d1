//! The example of docs/library.md of release 6c26e77.

macro_rules! released { () => {
    pub fn run() -> Result<(), Box<dyn std::error::Error>> {
        use futures::executor::block_on;
        use ipam::model::{Allocatable, Node, NodeKind, Pool, PoolKind};
        use ipam::owners::OwnerRef;
        use ipam::{AutoAssign, Ipam, MemStore, Outcome, Release, SystemClock, Table, Use};

        block_on(async {
            // A cluster: one pool of 16 addresses in blocks of 4, one node.
            let store = MemStore::new();
            let pool = Pool {
                cidr: "10.0.0.0/28".parse().map_err(|_| String::new()),
                block_size: 30,
                node_selector: "all()".into(),
                namespace_selector: String::new(),
                allowed_uses: vec!["Workload".into(), "Tunnel".into()],
                manual: false,
                disabled: false,
                deleting: false,
                allocatable: Allocatable::Unstated,
            };
            Table::<PoolKind>::create(&store, &"default".into(), pool).await?;
            Table::<NodeKind>::create(&store, &"node-1".into(), Node { labels: Default::default() }).await?;
            let ipam = Ipam::new(store, SystemClock);

            // Allocate an address for a pod. The handle is the ID under which the CNI plugin will release the address;
            // the attributes name the owner.
            let attrs = [("pod", "web-0"), ("namespace", "shop"), ("node", "node-1")];
            let request = AutoAssign::new("node-1", Use::Workload).v4(1)
                .handle("k8s-pod-network.c1")
                .attrs(attrs.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect());
            let got = ipam.auto_assign(&request).await?.v4.expect("IPv4 was asked for");
            // The result has the prefix length of the block. Getting fewer addresses than requested is not an error;
            // `shortfall` returns the reason.
            assert_eq!((got.ips.len(), got.ips[0].prefix_len()), (1, 30));
            assert_eq!(got.shortfall(ipam::Family::V4), None);
            let ip = got.ips[0].addr();

            // Limit the node to one block. Three of its four addresses are free, so only three of eight are assigned.
            let many = AutoAssign::new("node-1", Use::Workload).v4(8).handle("k8s-pod-network.c2").max_blocks(1);
            let got = ipam.auto_assign(&many).await?.v4.expect("IPv4 was asked for");
            assert_eq!(got.ips.len(), 3);
            println!("{}", got.shortfall(ipam::Family::V4).expect("five are missing"));

            // Move the address to another handle in one write, so that it is allocated at all times. The call names the
            // current owner, and fails if the address belongs to another one.
            let owner = OwnerRef { namespace: "shop".into(), name: "web-0".into() };
            ipam.move_ip_to_handle(ip, "k8s-pod-network.c3", &owner, None).await?;
            assert_eq!(ipam.ips_by_handle("k8s-pod-network.c3").await?, Some(vec![ip]));

            // Release the address. The request names the address, handle and sequence number that were observed when the
            // release was decided. If the address has been reallocated since, the request is stale and has no effect.
            let seen = ipam.assignment_attributes(ip).await?;
            let old = Release::exact(ip, seen.handle.as_deref(), seen.seq - 1, Some(seen.block));
            assert!(matches!(ipam.release_ips(&[old]).await?.outcomes[&ip], Outcome::Stale(_)));
            let exact = Release::exact(ip, seen.handle.as_deref(), seen.seq, Some(seen.block));
            let done = ipam.release_ips(&[exact]).await?;
            assert_eq!(done.outcomes[&ip], Outcome::Released);
            assert_eq!(ipam.ips_by_handle("k8s-pod-network.c3").await?, None);
            Ok::<(), Box<dyn std::error::Error>>(())
        })
        .expect("nothing fails in memory");
        Ok(())
    }
}}

released!(); // A released API has changed. Restore it in the `compat` module of its crate.
