//! A program for the `ipam` library of release 0d8f45f. `guide` is the example of that release's
//! docs/library.md; the other functions use what its rustdoc shows.

macro_rules! released { () => {
    use std::collections::BTreeMap;
    use std::net::IpAddr;

    use futures::executor::block_on;
    use ipam::affinity::{AffinityRelease, ReleaseConditions};
    use ipam::audit::{AuditSnapshot, FindingKind, MissingKinds, audit, count};
    use ipam::error::chain;
    use ipam::model::{
        AffinitySelection, Allocatable, BlockKind, HandleKind, Node, NodeKind, Pool, PoolKind,
    };
    use ipam::owners::{OwnerRef, OwnerUpdate, Side};
    use ipam::repair::Repaired;
    use ipam::store::Scanned;
    use ipam::{
        AssignIp, Attrs, AutoAssign, BlockCidr, ClaimedBlocks, Clock, Config, Datastore, EnsureBlock,
        EnsuredBlocks, Error, ErrorClass, Family, FamilyAssignment, Freshness, Handle, HandleId,
        HandleRelease, HostReserve, IpNet, Ipam, Kind, KnownHandles, Listing, MemStore, Outcome, Owner,
        Release, Row, Selector, StoreError, SystemClock, Table, Time, TimeDelta, Use, handle_ids,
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
        AutoAssign::new("node-1", Use::Workload).v4(count)
    }

    fn attrs(pod: &str) -> Attrs {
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
        let got: FamilyAssignment = ipam.auto_assign(&request).await?.v4.ok_or("no IPv4")?;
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
        assert_eq!(
            ipam.move_ip_to_handle(ip, handle, &owner("web-0"), None)
                .await?,
            None
        );
        assert_eq!(ipam.ips_by_handle(handle).await?, Some(vec![ip]));

        let cidr = BlockCidr::new(IpNet::new(ip, 30)?)?;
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
            .intended_use(Use::Workload);
        assert_eq!(ipam.assign_ip(&wanted).await?, None);
        let again = ipam
            .assign_ip(&AssignIp::new(ip, "node-1").handle("h2"))
            .await;
        assert!(matches!(again, Err(Error::AlreadyAssigned(taken)) if taken == ip));

        assert_eq!(
            ipam.assignment_attributes(ip).await?.handle.as_deref(),
            Some("h1")
        );
        let pools = ipam.utilization(&["default"]).await?;
        assert_eq!((pools[0].counts.capacity, pools[0].counts.in_use), (16, 1));

        let handle = HandleId::new("h1");
        let released: HandleRelease = ipam.release_by_handle(&handle).await?;
        assert_eq!(released.ips, [ip]);
        assert!(released != Default::default());
        let error = ipam
            .release_by_handle(&handle)
            .await
            .err()
            .ok_or("released twice")?;
        assert!(matches!(error, Error::HandleNotFound(_)));
        assert_eq!(error.class(), ErrorClass::NotFound);
        assert!(!chain(&error).is_empty());
        assert!(matches!(
            ipam.assignment_attributes(ip).await,
            Err(Error::NotAssigned(_))
        ));

        let handle = handle_ids::pod("", "c3");
        assert_eq!(handle, "k8s-pod-network.c3");
        let ip = one(&ipam, &handle, "db-1").await?;
        let mut known = KnownHandles::default();
        let report = ipam
            .release_ips_with_handles(&[Release::of_handle(ip, &handle)], &mut known)
            .await?;
        assert_eq!(report.outcomes[&ip], Outcome::Released);

        // One block has four addresses, so none of the eight is kept.
        let all = request(8).handle("h4").max_blocks(1).all_or_nothing();
        drop(ipam.auto_assign(&all).await);
        let kept = ipam.ips_by_handle("h4").await?.unwrap_or_default();
        assert!(kept.is_empty());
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
        assert!(matches!(twice, Err(Error::OtherOwner(..))));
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
        let ClaimedBlocks { claimed, of_others } = claim;
        assert_eq!((claimed.len(), of_others.len()), (2, 0));

        let host = Owner::Host("node-1".into());
        let select = AffinitySelection::Of(host.clone());
        let rows =
            Table::<ipam::model::AffinityKind>::list(ipam.store(), &select, Freshness::Latest).await?;
        assert_eq!((rows.rows.len(), rows.undecodable.len()), (2, 0));
        let conditions = ReleaseConditions {
            must_be_empty: true,
            ..ReleaseConditions::default()
        };
        assert_eq!(
            ipam.release_block_affinity(&host, claimed[0], conditions)
                .await?,
            AffinityRelease::Block
        );
        assert!(ipam.release_host("node-1", true).await?.complete());

        let reserve = HostReserve {
            first: 3,
            last: 1,
            handle: "windows-reserved-ipam-handle".into(),
            note: "windows host rsvd".into(),
        };
        let wanted = EnsureBlock::new("node-1").family(Family::V4, reserve);
        let EnsuredBlocks { v4, v6 } = ipam.ensure_block(&wanted).await?;
        assert!(v4.is_some() && v6.is_none());
        Ok(())
    }

    /// A clock that is two minutes ahead.
    struct Later;

    impl Clock for Later {
        fn now(&self) -> Time {
            SystemClock.now() + TimeDelta::minutes(2)
        }
    }

    /// The configuration, and the cooldown.
    async fn cooldown() -> Done {
        let ipam = Ipam::new(cluster("10.0.0.0/28", 30).await?, SystemClock);
        let invalid = Config {
            max_blocks_per_host: 1,
            ..Config::default()
        };
        assert!(matches!(
            ipam.set_config(&invalid).await,
            Err(Error::InvalidConfig(_))
        ));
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
            Err(Error::InCooldown(_))
        ));
        let later = Ipam::new(ipam.store().clone(), Later);
        assert!(
            later
                .collecting(false)
                .collect_cold(&config, block)
                .await?
                .ips
                .is_empty()
        );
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

        let snapshot = AuditSnapshot::read(ipam.store(), Vec::new(), MissingKinds::default()).await?;
        let findings = audit(&snapshot, None, SystemClock.now());
        assert_eq!(count(&findings), BTreeMap::from([("handle-orphan", 1)]));
        assert_eq!(findings[0].kind, FindingKind::HandleOrphan);
        assert_eq!(findings[0].object.to_string(), "IPAMHandle/orphan");
        assert_eq!(ipam.repair(&findings[0]).await?, Repaired::Done);

        let snapshot = AuditSnapshot::read(ipam.store(), Vec::new(), MissingKinds::default()).await?;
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
        ) -> impl Future<Output = Result<Listing<K>, StoreError>> + Send {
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

        fn scan(
            &self,
            each: &mut (dyn FnMut(Scanned<K>) + Send),
        ) -> impl Future<Output = Result<(), StoreError>> + Send {
            Table::<K>::scan(&self.0, each)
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

    pub fn run() -> Done {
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
