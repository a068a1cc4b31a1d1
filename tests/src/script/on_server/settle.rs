//! Waits until the operator has seen every write of a script.

use super::*;

impl OnServer {
    /// Changes the markers, and applies watch events until the view shows them.
    pub(super) async fn settle(&mut self) {
        self.tick += 1;
        let n = self.tick;
        let (server, group) = (self.server.clone(), self.store.group());
        let seen = |yes| {
            if yes {
                Lookup::Seen(())
            } else {
                Lookup::Absent
            }
        };
        let odd = n % 2 == 1;
        let ip: IpAddr = format!("192.0.2.{}", n % 250 + 1)
            .parse()
            .expect("an address");
        let pod = if self.pod_marker {
            Lookup::Seen(PodFacts {
                node: Some(MARKER.into()),
                ips: [ip].into_iter().collect(),
                reported: true,
                ..PodFacts::default()
            })
        } else {
            Lookup::Absent
        };
        server
            .say(Update::Pod(PLACE.into(), MARKER.into(), pod), group)
            .await;
        let tick: IpAddr = format!("198.51.100.{}", n % 250 + 1)
            .parse()
            .expect("an address");
        let tunnels = [TunnelAddr {
            tunnel: 0,
            ip: tick,
        }]
        .into_iter()
        .collect();
        server
            .say(
                Update::Node(
                    MARKER.into(),
                    Lookup::Seen(NodeFacts {
                        tunnels,
                        ..NodeFacts::default()
                    }),
                ),
                group,
            )
            .await;
        server
            .say(Update::Vm(PLACE.into(), MARKER.into(), seen(odd)), group)
            .await;
        server
            .say(
                Update::Vmi(
                    PLACE.into(),
                    MARKER.into(),
                    seen(odd).map(|()| VmiFacts::default()),
                ),
                group,
            )
            .await;
        let says = ipam_objects::opt_out::OptOut {
            value: if odd { "false" } else { "f" }.into(),
            inside: false,
        };
        server
            .say(
                Update::OptOut(ResourceKind::Namespace, PLACE.into(), Some(says.clone())),
                group,
            )
            .await;
        let (cidr, row): (BlockCidr, BlockCidr) = (
            BLOCK.parse().expect("a block"),
            ROW.parse().expect("a block"),
        );
        let mut block = Block::new(cidr, None, n.into()).expect("a block");
        block.affinity = Some("virtual:marker".into());
        put_row::<BlockKind>(self.store.clone(), cidr, block).await;
        let state = if odd {
            AffinityState::Confirmed
        } else {
            AffinityState::Pending
        };
        put_row::<AffinityKind>(
            self.store.clone(),
            (Owner::Host(MARKER.into()), row),
            Affinity {
                state,
                indexed: true,
            },
        )
        .await;
        let follower = &mut self.follower;
        let world = &mut self.world;
        let pool_names = |world: &World| {
            world
                .store
                .rows::<PoolKind>()
                .iter()
                .map(|r| (r.key.clone(), r.value.cidr.clone()))
                .collect::<BTreeMap<_, _>>()
        };
        let want_pools = pool_names(world);
        let shows = |world: &World| {
            let (view, cache) = (&world.operator.view, &world.operator.view.cache);
            let pod = cache.pod_id(PLACE, MARKER).map(|id| cache.pod(id));
            let pod = match pod {
                Some(Lookup::Seen(facts)) => self.pod_marker && facts.ips.contains(&ip),
                _ => !self.pod_marker,
            };
            let node = cache
                .node_id(MARKER)
                .and_then(|id| cache.node_facts(id))
                .is_some_and(|f| f.tunnels.iter().any(|t| t.ip == tick));
            let vm = match cache.vm_id(PLACE, MARKER) {
                Some(id) => {
                    matches!(cache.vm(id), Lookup::Seen(())) == odd
                        && matches!(cache.vmi(id), Lookup::Seen(_)) == odd
                }
                None => !odd,
            };
            let namespace = view
                .annotated
                .get(OptOutKind::Namespace, PLACE)
                .is_some_and(|s| s.value == says.value);
            let block = cache
                .block_of(cidr.net())
                .is_some_and(|(_, b)| b.seq == i64::from(n));
            let affinity = cache
                .node_id(MARKER)
                .and_then(|id| cache.row_state(id, row.net()))
                .is_some_and(|s| (s == ipam_accounting::inventory::RowState::Confirmed) == odd);
            let pools: BTreeMap<_, _> = view
                .pools()
                .map(|r| (r.key.clone(), r.value.cidr.clone()))
                .collect();
            let ready = world
                .store
                .rows::<ClusterKind>()
                .first()
                .is_none_or(|r| r.value.ready != Some(false));
            let valid = world
                .store
                .rows::<ConfigKind>()
                .first()
                .is_none_or(|r| r.value.validate().is_ok());
            let config = view.gate().map_or(true, |c| {
                world
                    .store
                    .rows::<ConfigKind>()
                    .first()
                    .is_none_or(|r| r.value == c)
            });
            let rows = pools == want_pools
                && view.at(Gate::DatastoreReady).is_ok() == ready
                && view.at(Gate::IpamConfigValid).is_ok() == valid
                && config;
            let synced = view.at(Gate::Synced).is_ok();
            let lacks = [
                ("pools", pools == want_pools),
                ("config", config),
                ("ready", view.at(Gate::DatastoreReady).is_ok() == ready),
                ("valid", view.at(Gate::IpamConfigValid).is_ok() == valid),
                ("pod", pod),
                ("node", node),
                ("VMs", vm),
                ("namespace", namespace),
                ("block", block),
                ("row", affinity),
                ("rows", rows),
                ("synced", synced),
            ];
            lacks
                .into_iter()
                .find(|(_, shown)| !shown)
                .map(|(what, _)| what)
        };
        let mut lacks = None;
        let synced = async {
            loop {
                let view = &mut world.operator.view;
                follower
                    .drain(&mut |update| view.apply(&update))
                    .expect("the watch continues");
                lacks = shows(world);
                if lacks.is_none() {
                    return;
                }
                follower.ready().await;
            }
        };
        if timeout(LAG, synced).await.is_err() {
            panic!(
                "the view does not show what was written: {lacks:?}, {:?} {:?} {:?}",
                self.world.operator.view.gate(),
                self.world.operator.view.pools().collect::<Vec<_>>(),
                want_pools
            );
        }
    }
}
