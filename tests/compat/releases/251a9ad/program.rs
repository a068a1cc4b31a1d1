//! A program for the libraries of release 251a9ad. `guide` is the example of that release's
//! docs/library.md; the other functions use what its rustdoc shows.
//!
//! A comment `exception NAME: LINE` has a line that no longer compiles, and is followed by the
//! replacement from docs/upgrading.md. With the lines of these comments, the program runs on 251a9ad.

macro_rules! released { () => {
    use std::collections::BTreeMap;
    use std::net::IpAddr;

    use futures::executor::block_on;
    use ipam::affinity::{Conditions, GaveBack, GiveBackError};
    use ipam::audit::{FindingKind, Snapshot, audit, count};
    use ipam::model::{Allocatable, BlockKind, HandleKind, Node, NodeKind, Pool, PoolKind, Rows};
    use ipam::owners::{OwnerError, OwnerRef, OwnerUpdate, Side};
    use ipam::queries::QueryError;
    use ipam::release::{ReleaseError, chain};
    use ipam::repair::Repaired;
    use ipam::store::Datastore;
    use ipam::{
        AssignError, AssignIp, AutoAssign, BlockCidr, Clock, Config, ConfigError, Family, Freshness,
        Got, Handle, HandleId, HostReserve, Ipam, Kind, KnownHandles, MemStore, Outcome, Owner,
        Release, Row, Selector, StoreError, SystemClock, Table, Time,
    };

    type Done<T = ()> = Result<T, Box<dyn std::error::Error>>;

    /// A store with one pool and the node `node-1`.
    async fn cluster(cidr: &str, block_size: u8) -> Done<MemStore> {
        let store = MemStore::new();
        let pool = Pool {
            cidr: cidr.parse().map_err(|_| String::new()),
            block_size,
            node_selector: "all()".into(),
            namespace_selector: String::new(),
            allowed_uses: vec!["Workload".into(), "Tunnel".into()],
            manual: false,
            disabled: false,
            deleting: false,
            allocatable: Allocatable::Unstated,
        };
        Table::<PoolKind>::create(&store, &"default".into(), pool).await?;
        let node = Node {
            labels: Default::default(),
        };
        Table::<NodeKind>::create(&store, &"node-1".into(), node).await?;
        Ok(store)
    }

    fn request(count: usize) -> AutoAssign {
        // exception auto-assign: AutoAssign::new("node-1", "Workload", count, 0)
        AutoAssign::new("node-1", ipam::Use::Workload).v4(count).v6(0)
    }

    fn attrs(pod: &str) -> BTreeMap<String, String> {
        [("pod", pod), ("namespace", "shop"), ("node", "node-1")]
            .iter()
            .map(|(k, v)| (k.to_string(), v.to_string()))
            .collect()
    }

    fn owner(pod: &str) -> OwnerRef {
        OwnerRef {
            namespace: "shop".into(),
            name: pod.into(),
        }
    }

    /// Assigns one address to a pod.
    async fn one<S: Datastore, C: Clock>(ipam: &Ipam<S, C>, handle: &str, pod: &str) -> Done<IpAddr> {
        let request = request(1).handle(handle).attrs(attrs(pod));
        let got: Got = ipam.auto_assign(&request).await?.v4.ok_or("no IPv4")?;
        Ok(got.ips.first().ok_or("no address")?.addr())
    }

    /// docs/library.md.
    async fn guide() -> Done {
        let ipam = Ipam::new(cluster("10.0.0.0/28", 30).await?, SystemClock);
        let first = request(1)
            .handle("k8s-pod-network.c1")
            .attrs(attrs("web-0"));
        let got = ipam.auto_assign(&first).await?.v4.ok_or("no IPv4")?;
        assert_eq!((got.ips.len(), got.ips[0].prefix_len()), (1, 30));
        assert_eq!(got.shortfall(Family::V4), None);
        let ip = got.ips[0].addr();

        let many = request(8).handle("k8s-pod-network.c2").max_blocks(1);
        let got = ipam.auto_assign(&many).await?.v4.ok_or("no IPv4")?;
        assert_eq!(got.ips.len(), 3);
        assert!(got.shortfall(Family::V4).is_some());

        let handle = "k8s-pod-network.c3";
        ipam.move_ip_to_handle(ip, handle, &owner("web-0"), None)
            .await?;
        assert_eq!(ipam.ips_by_handle(handle).await?, Some(vec![ip]));

        let cidr = BlockCidr::new(ipnet::IpNet::new(ip, 30)?)?;
        let row = Table::<BlockKind>::get(ipam.store(), &cidr).await?;
        let seq = row
            .ok_or("no block")?
            .value
            .seq_of(cidr.ordinal(ip).ok_or("outside")?);
        let old = Release::exact(ip, Some(handle), seq - 1, Some(cidr));
        let stale = ipam.release_ips(&[old]).await?;
        assert!(matches!(stale.outcomes[&ip], Outcome::Stale(_)));
        let exact = Release::exact(ip, Some(handle), seq, Some(cidr));
        assert_eq!(
            ipam.release_ips(&[exact]).await?.outcomes[&ip],
            Outcome::Released
        );
        assert_eq!(ipam.ips_by_handle(handle).await?, None);
        Ok(())
    }

    /// A given address, lookups, release by handle, and their errors.
    async fn addresses() -> Done {
        let ipam = Ipam::new(cluster("10.0.0.0/28", 30).await?, SystemClock).with_in_flight(4);
        let ip: IpAddr = "10.0.0.9".parse()?;
        let wanted = AssignIp::new(ip, "node-1")
            .handle("h1")
            .attrs(attrs("db-0"))
            .intended_use("Workload");
        ipam.assign_ip(&wanted).await?;
        let again = ipam
            .assign_ip(&AssignIp::new(ip, "node-1").handle("h2"))
            .await;
        // exception error-variants: assert!(matches!(again, Err(AssignError::AlreadyExists(taken)) if taken == ip));
        assert!(matches!(again, Err(AssignError::AlreadyAssigned(taken)) if taken == ip));

        assert_eq!(
            ipam.assignment_attributes(ip).await?.handle.as_deref(),
            Some("h1")
        );
        let pools = ipam.utilization(&["default"]).await?;
        assert_eq!((pools[0].counts.capacity, pools[0].counts.in_use), (16, 1));

        let handle = HandleId::new("h1");
        // exception release-by-handle: let released: Vec<IpAddr> = ipam.release_by_handle(&handle).await?;
        let released: Vec<IpAddr> = ipam.release_by_handle(&handle).await?.ips;
        assert_eq!(released, [ip]);
        let error = ipam
            .release_by_handle(&handle)
            .await
            .err()
            .ok_or("released twice")?;
        // exception error-variants: assert!(matches!(error, ReleaseError::NoSuchHandle(_)));
        assert!(matches!(error, ReleaseError::HandleNotFound(_)));
        assert!(!chain(&error).is_empty());
        let gone = ipam.assignment_attributes(ip).await;
        // exception error-variants: assert!(matches!(gone, Err(QueryError::NotExist(_))));
        assert!(matches!(gone, Err(QueryError::NotAssigned(_))));

        let ip = one(&ipam, "h3", "db-1").await?;
        let mut known = KnownHandles::default();
        let report = ipam
            .release_ips_knowing(&[Release::anything(ip)], &mut known)
            .await?;
        assert_eq!(report.outcomes[&ip], Outcome::Released);
        Ok(())
    }

    /// The migration of a virtual machine.
    async fn owners() -> Done {
        let ipam = Ipam::new(cluster("10.0.0.0/28", 30).await?, SystemClock);
        let ip = one(&ipam, "vm", "source").await?;
        let update = OwnerUpdate {
            active: Side::default(),
            alternate: Side {
                set: Some(attrs("target")),
                expect_empty: true,
                ..Side::default()
            },
        };
        ipam.set_owner_attributes(ip, "vm", &update).await?;
        let twice = ipam.set_owner_attributes(ip, "vm", &update).await;
        // exception error-variants: assert!(matches!(twice, Err(OwnerError::Precondition(..))));
        assert!(matches!(twice, Err(OwnerError::OtherOwner(..))));
        ipam.promote("vm", &owner("target")).await?;
        assert_eq!(
            ipam.assignment_attributes(ip).await?.active,
            attrs("target")
        );
        Ok(())
    }

    /// Claims and releases of blocks.
    async fn blocks() -> Done {
        let ipam = Ipam::new(cluster("10.0.0.0/24", 26).await?, SystemClock);
        let claim = ipam
            .claim_affinity("10.0.0.0/25".parse()?, "node-1")
            .await?;
        // exception claim-affinity: let (claimed, of_others) = claim;
        let ipam::ClaimedBlocks { claimed, of_others } = claim;
        assert_eq!((claimed.len(), of_others.len()), (2, 0));

        let host = Owner::Host("node-1".into());
        let select = Rows::Of(host.clone());
        let rows =
            Table::<ipam::model::AffinityKind>::list(ipam.store(), &select, Freshness::Latest).await?;
        assert_eq!(rows.len(), 2);
        let conditions = Conditions {
            must_be_empty: true,
            ..Conditions::default()
        };
        assert_eq!(
            ipam.release_block_affinity(&host, claimed[0], conditions)
                .await?,
            GaveBack::Block
        );
        assert!(ipam.release_host("node-1", true).await?.complete());

        let reserve = HostReserve {
            first: 3,
            last: 1,
            handle: "windows-reserved-ipam-handle".into(),
            note: "windows host rsvd".into(),
        };
        // exception ensure-block: let wanted = request(0).reserve(Family::V4, reserve);
        let wanted = ipam::EnsureBlock::new("node-1").family(Family::V4, reserve);
        // exception ensure-block: let [v4, v6] = ipam.ensure_block(&wanted).await?;
        let ipam::EnsuredBlocks { v4, v6 } = ipam.ensure_block(&wanted).await?;
        assert!(v4.is_some() && v6.is_none());
        Ok(())
    }

    /// A clock that is two cooldowns ahead.
    struct Later(Config);

    impl Clock for Later {
        fn now(&self) -> Time {
            SystemClock.now() + self.0.cooldown() * 2
        }
    }

    /// The configuration, and the cooldown.
    async fn cooldown() -> Done {
        let ipam = Ipam::new(cluster("10.0.0.0/28", 30).await?, SystemClock);
        let invalid = Config {
            max_blocks_per_host: 1,
            ..Config::default()
        };
        let refused = ipam.set_config(&invalid).await;
        // exception error-variants: assert!(matches!(refused, Err(ConfigError::Invalid(_))));
        assert!(matches!(refused, Err(ConfigError::InvalidConfig(_))));
        let config = Config {
            cooldown_seconds: 60,
            ..Config::default()
        };
        ipam.set_config(&config).await?;
        assert_eq!(ipam.get_config().await?, config);

        let ip = one(&ipam, "h1", "web-0").await?;
        let block = ipam.assignment_attributes(ip).await?.block;
        ipam.release_ips(&[Release::anything(ip)]).await?;
        assert!(matches!(
            ipam.assignment_attributes(ip).await,
            Err(QueryError::InCooldown(_))
        ));
        let later = Ipam::new(ipam.store().clone(), Later(config.clone()));
        assert_eq!(later.collect_cold(&config, block).await?.ips, [ip]);
        Ok(())
    }

    /// Audit and repair, which docs/library.md names.
    async fn repair() -> Done {
        let ipam = Ipam::new(cluster("10.0.0.0/28", 30).await?, SystemClock);
        let ip = one(&ipam, "h1", "web-0").await?;
        let orphan = Handle {
            id: "orphan".into(),
            blocks: BTreeMap::from([(ipam.assignment_attributes(ip).await?.block, 1)]),
        };
        Table::<HandleKind>::create(ipam.store(), &HandleId::new("orphan"), orphan).await?;

        let snapshot = Snapshot::read(ipam.store(), Vec::new(), false).await?;
        let findings = audit(&snapshot, None, SystemClock.now());
        assert_eq!(count(&findings), BTreeMap::from([("handle-orphan", 1)]));
        assert_eq!(findings[0].kind, FindingKind::HandleOrphan);
        // exception finding-object: assert_eq!(findings[0].object, "IPAMHandle/orphan");
        assert_eq!(findings[0].object.to_string(), "IPAMHandle/orphan");
        assert_eq!(ipam.repair(&findings[0]).await?, Repaired::Done);

        let snapshot = Snapshot::read(ipam.store(), Vec::new(), false).await?;
        assert!(audit(&snapshot, None, SystemClock.now()).is_empty());
        Ok(())
    }

    /// A store of the program's own.
    #[derive(Clone)]
    struct Own(MemStore);

    impl<K: Kind> Table<K> for Own
    where
        MemStore: Table<K>,
    {
        fn get(&self, key: &K::Key) -> impl Future<Output = Result<Option<Row<K>>, StoreError>> + Send {
            Table::<K>::get(&self.0, key)
        }

        fn list(
            &self,
            select: &K::Select,
            fresh: Freshness,
        // exception table: ) -> impl Future<Output = Result<Vec<Row<K>>, StoreError>> + Send {
        ) -> impl Future<Output = Result<ipam::Listing<K>, StoreError>> + Send {
            Table::<K>::list(&self.0, select, fresh)
        }

        fn create(
            &self,
            key: &K::Key,
            value: K::Value,
        ) -> impl Future<Output = Result<Row<K>, StoreError>> + Send {
            Table::<K>::create(&self.0, key, value)
        }

        fn update(&self, row: Row<K>) -> impl Future<Output = Result<Row<K>, StoreError>> + Send {
            Table::<K>::update(&self.0, row)
        }

        fn delete(&self, row: &Row<K>) -> impl Future<Output = Result<(), StoreError>> + Send {
            Table::<K>::delete(&self.0, row)
        }

        // exception table:
        async fn scan(&self, each: &mut (dyn FnMut(ipam::store::Scanned<K>) + Send)) -> Result<(), StoreError> { self.0.scan(each).await }

        fn half_deleted(&self) -> impl Future<Output = Result<Vec<Row<K>>, StoreError>> + Send {
            Table::<K>::half_deleted(&self.0)
        }

        fn purge(&self, row: &Row<K>) -> impl Future<Output = Result<(), StoreError>> + Send {
            Table::<K>::purge(&self.0, row)
        }
    }

    async fn own_store() -> Done {
        let ipam = Ipam::new(Own(cluster("10.0.0.0/28", 30).await?), SystemClock);
        let ip = one(&ipam, "h1", "web-0").await?;
        assert_eq!(ipam.ips_by_handle("h1").await?, Some(vec![ip]));
        Ok(())
    }

    fn selectors() -> Done {
        let selector: Selector = "pod == 'web-0' && has(node)".parse()?;
        assert!(selector.matches(&attrs("web-0")) && !selector.matches(&attrs("web-1")));
        Ok(())
    }

    /// Methods, constants and conversions of `ipam` that later releases have only as aliases.
    async fn renamed_in_ipam() -> Done {
        let ipam = Ipam::new(cluster("10.0.0.0/28", 30).await?, SystemClock);
        let too_many = ipam.auto_assign(&request(ipam::assign::MOST + 1)).await;
        assert!(too_many.is_err());
        let ip: IpAddr = "10.0.0.9".parse()?;
        let other_use = AssignIp::new(ip, "node-1").handle("h1").intended_use("Storage");
        assert!(matches!(ipam.assign_ip(&other_use).await, Err(AssignError::Pool(_))));

        // The reservation of the second address exists only in the snapshot.
        let first = one(&ipam, "h0", "web-0").await?;
        let block = ipam.assignment_attributes(first).await?.block;
        // `hosts` begins with the second address of the block.
        let nth = |n: usize| block.net().hosts().nth(n).ok_or("no such address");
        let known = ipam::Snapshot {
            config: Config::default(),
            node: Default::default(),
            pools: ipam.store().rows::<PoolKind>(),
            reserved: [ipnet::IpNet::from(nth(0)?)].into_iter().collect(),
            rows: ipam.store().rows::<ipam::model::AffinityKind>(),
        };
        let got = ipam.auto_assign(&request(1).handle("h1").snapshot(known)).await?;
        let ip = got.v4.ok_or("no IPv4")?.ips[0].addr();
        assert_eq!(ip, nth(1)?);

        fn only<K: ipam::mem::Kept>(store: &MemStore) -> Row<K> {
            store.rows().remove(0)
        }
        let block = only::<BlockKind>(ipam.store());
        let faults: Vec<ipam::block::Fault> = block.value.faults(SystemClock.now());
        assert!(faults.is_empty());
        assert_eq!(ipam::mem::Verb::Get.word(), "get");
        ipam::planted::plant(None::<ipam::planted::Planted>);
        assert!(!matches!(ipam::block::Stale::Handle, ipam::block::Stale::Owner));

        let host = Owner::Host("node-1".into());
        let outdated = Conditions { seq: Some(-1), ..Conditions::default() };
        let stale = ipam.release_block_affinity(&host, block.key, outdated).await;
        assert!(matches!(&stale, Err(e @ GiveBackError::Stale) if !e.unknown()));
        assert!(GiveBackError::Store(StoreError::Unavailable("timeout".into())).unknown());

        let released = ipam.release_by_handle(&HandleId::new("h1")).await?;
        assert!(released[..] == [ip] && released.len() == 1);
        assert_eq!((&released).into_iter().next(), Some(&ip));
        assert_eq!(released.into_iter().next(), Some(ip));

        let manual = Config { auto_allocate_blocks: false, strict_affinity: true, ..Config::default() };
        ipam.set_config(&manual).await?;
        let unclaimed = AssignIp::new("10.0.0.1".parse()?, "node-1").handle("h2");
        assert!(matches!(ipam.assign_ip(&unclaimed).await, Err(AssignError::AutoAllocateOff)));
        Ok(())
    }

    /// An audit of a dump that lacks handles, and has an object that cannot be decoded.
    async fn partial_audit() -> Done {
        let ipam = Ipam::new(cluster("10.0.0.0/28", 30).await?, SystemClock);
        one(&ipam, "h1", "web-0").await?;
        ipam.store().take::<HandleKind>(&HandleId::new("h1"));
        let kinds = async |bad, partial| -> Done<Vec<&str>> {
            let snapshot = Snapshot::read(ipam.store(), bad, partial).await?;
            assert_eq!(snapshot.pools.len(), 1);
            Ok(count(&audit(&snapshot, None, SystemClock.now())).into_keys().collect())
        };
        assert!(kinds(Vec::new(), false).await?.contains(&"handle-missing"));
        assert!(!kinds(Vec::new(), true).await?.contains(&"handle-missing"));

        let bad = ipam::audit::BadObject {
            object: "IPReservation/r".into(),
            message: "spec is missing".into(),
            block: None,
            handle: None,
        };
        let snapshot = Snapshot::read(ipam.store(), vec![bad.clone()], true).await?;
        assert_eq!(snapshot.bad, [bad]);
        let findings = audit(&snapshot, None, SystemClock.now());
        assert!(findings.iter().any(|finding| finding.object.to_string() == "IPReservation/r"));
        Ok(())
    }

    /// The same for `ipam-accounting`.
    fn renamed_in_accounting() -> Done {
        use ipam_accounting::inventory::{Holds, Trusts};
        use ipam_accounting::judge::Leak;
        use ipam_accounting::schedule::{Group, HeldBy, Limits, Wait, group, when};
        use ipam_accounting::{Inventory, Verdict};

        let leaked = Verdict::Leaked(Leak::PodOtherNode);
        assert_eq!((leaked.name(), leaked.why()), ("leaked", Leak::PodOtherNode.why()));
        assert_eq!(Leak::NodeGone.word(), "node_gone");
        assert!(Leak::WORDS.contains(&Leak::PodOtherNode.word()));
        assert_ne!(HeldBy::InUse.why(), HeldBy::OptedOut.why());

        let grace = chrono::TimeDelta::minutes(15);
        assert_eq!(group([], &Limits { grace, vm_floor: grace }), Group::Quiet);
        assert_eq!(when(Group::Held(HeldBy::InUse), Wait::Now), "held");
        assert_eq!(when(Group::Quiet, Wait::VmGrace), "vm-grace");

        let (active, none) = (attrs("web-0"), BTreeMap::new());
        let owner = ipam_accounting::facts::owner_of(Some("h1"), &active, &none);
        assert_eq!(owner, (Some("shop/web-0".into()), Some("node-1")));

        let mut inventory = Inventory::default();
        inventory.set_trusts(Trusts { nodes: true, ..Trusts::default() });
        let mut holds = Holds::default();
        holds.all_nodes = true;
        inventory.set_holds(holds);
        assert!(inventory.trusts().nodes && inventory.holds.node("node-1"));

        let files = [concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/compat/releases/251a9ad/cluster.yaml").into()];
        let complete = [ipam_datastore::dump::Kinds::Pod];
        let apply = &mut |update: ipam_datastore::Update| update.apply(&mut inventory);
        ipam_datastore::load(&files, &complete, apply, &mut |_| {})?;
        let (_, block) = inventory.block_with("10.48.7.10".parse()?).ok_or("no block")?;
        assert_eq!(block.cidr.to_string(), "10.48.7.0/26");
        Ok(())
    }

    /// The same for `ipam-datastore` and `ipam-metrics`.
    fn renamed_in_datastore_and_metrics() -> Done {
        use ipam_datastore::live::traffic::{Numbers, Relist, Traffic};
        use ipam_datastore::live::{Anew, DISCOVERY, discovery};
        use ipam_datastore::{Group, names, text, update, wire};
        use ipam_metrics::{Page, Report, Samples, further};

        assert_eq!(discovery::choose(["projectcalico.org"]), Group::V3);
        assert_eq!(discovery::choose([]), Group::V1);
        assert_eq!(names::vm_handle("net", "vms", "a")?, "net.vmi.vms.a");
        assert_eq!(text::stamp(Time::UNIX_EPOCH), "1970-01-01T00:00:00Z");
        assert_eq!((Relist::RevisionBack.word(), update::Watched::Vmi.word()), ("revision_back", "vmi"));
        assert_eq!(wire::Object(Default::default()).name(), "");
        let Anew(why) = Anew("replaced".into());
        assert!(why == "replaced" && !DISCOVERY.is_zero());
        let traffic = Traffic::default();
        traffic.told("pod", Time::UNIX_EPOCH);
        assert_ne!(traffic.numbers(), Numbers::default());

        let mut samples = Samples::default();
        samples.set(&further::LEAKS, &["default", "grace"], 1.0);
        let page = Page::default();
        page.publish(Report::default());
        page.publish_further(samples.clone());
        assert!(page.text().contains("ipam_gc_leaks{"));
        page.publish_further(samples.of_a_passive_one());
        assert!(!page.text().contains("ipam_gc_leaks{"));
        Ok(())
    }

    /// Reads and watches the nodes of a cluster that has the node `node-a`.
    pub async fn on_cluster(kubeconfig: std::path::PathBuf) -> Done {
        use futures::StreamExt as _;
        use ipam_accounting::facts::Lookup;
        use ipam_datastore::live::{Access, Connection, Feed, Told, discovery, look};
        use ipam_datastore::update::Watched;

        let access = Access { kubeconfig: Some(kubeconfig), context: None };
        let connection = Connection::new(access).await?.with_pulse(std::sync::Arc::new(|| ()));
        assert!(matches!(look(&connection, Watched::Node, "", "node-a").await, Lookup::Seen(_)));
        assert!(matches!(look(&connection, Watched::Node, "", "none").await, Lookup::Absent));

        let group = discovery::discover(&connection).await?;
        let feed = Feed::new(ipam_datastore::KubeStore::new(connection, group), "node", "/api/v1/nodes");
        let listed = feed.told().take_while(|told| std::future::ready(*told != Told::Synced));
        let listed: Vec<Told> = listed.collect().await;
        assert!(listed.iter().any(|told| matches!(
            told,
            Told::Put((_, name), node) if name == "node-a" && node["metadata"]["name"] == "node-a"
        )));
        Ok(())
    }

    pub fn run() -> Done {
        block_on(renamed_in_ipam())?;
        block_on(partial_audit())?;
        renamed_in_accounting()?;
        renamed_in_datastore_and_metrics()?;
        block_on(guide())?;
        block_on(addresses())?;
        block_on(owners())?;
        block_on(blocks())?;
        block_on(cooldown())?;
        block_on(repair())?;
        block_on(own_store())?;
        selectors()?;
        Ok(())
    }
}}

released!(); // A released API has changed. Restore it in the `compat` module of its crate.
