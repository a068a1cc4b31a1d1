//! Random sequences of all operations, compared with a model: a map from address to handle.

use std::collections::BTreeMap;
use std::net::IpAddr;

use futures::executor::block_on;
use ipam::affinity::{AffinityRelease, ReleaseConditions};
use ipam::audit::{self, AuditSnapshot, MissingKinds};
use ipam::model::BlockKind;
use ipam::owners::{OwnerRef, OwnerUpdate, Side};
use ipam::{
    AssignIp, AutoAssign, Clock as _, HandleId, HandleRelease, Outcome, Owner, Release, Row, Use,
};
use ipam_lab::{Lab, ip, net};

const HOSTS: [&str; 3] = ["a", "b", "c"];
const HANDLES: [&str; 8] = ["h0", "h1", "h2", "h3", "h4", "h5", "h6", "h7"];

struct Walk {
    lab: Lab,
    random: fastrand::Rng,
    /// Handle of each allocated address.
    model: BTreeMap<IpAddr, String>,
    /// Number of successful calls per operation.
    done: BTreeMap<&'static str, usize>,
}

impl Walk {
    fn new(seed: u64) -> Self {
        let lab = Lab::new(
            &["10.0.0.0/27@29", "10.1.0.0/28@30", "fd00::/122@125"],
            &HOSTS,
        );
        lab.config(|c| c.cooldown_seconds = 30);
        Self {
            lab,
            random: fastrand::Rng::with_seed(seed),
            model: BTreeMap::new(),
            done: BTreeMap::new(),
        }
    }

    fn held(&mut self) -> Option<(IpAddr, String)> {
        let held: Vec<_> = self.model.iter().map(|(i, h)| (*i, h.clone())).collect();
        (!held.is_empty()).then(|| held[self.random.usize(..held.len())].clone())
    }

    fn attrs(handle: &str) -> ipam_accounting::facts::Attrs {
        [
            ("pod".into(), handle.into()),
            ("namespace".into(), "ns".into()),
        ]
        .into()
    }

    fn auto_assign(&mut self) -> bool {
        let host = HOSTS[self.random.usize(..HOSTS.len())];
        let handle = HANDLES[self.random.usize(..HANDLES.len())];
        let v4 = 1 + self.random.usize(..3);
        let v6 = self.random.usize(..2);
        let mut args = AutoAssign::new(host, Use::Workload)
            .v4(v4)
            .v6(v6)
            .handle(handle)
            .attrs(Self::attrs(handle));
        if self.random.usize(..4) == 0 {
            args = args.max_blocks(2);
        }
        let Ok(got) = self.lab.assign(&args) else {
            return false;
        };
        let ips: Vec<IpAddr> = [got.v4, got.v6]
            .into_iter()
            .flatten()
            .flat_map(|g| g.ips)
            .map(|n| n.addr())
            .collect();
        for ip in &ips {
            assert_eq!(
                self.model.insert(*ip, handle.into()),
                None,
                "{ip} was already assigned"
            );
        }
        !ips.is_empty()
    }

    fn assign_ip(&mut self) -> bool {
        let host = HOSTS[self.random.usize(..HOSTS.len())];
        let handle = HANDLES[self.random.usize(..HANDLES.len())];
        let at = ip(&format!("10.0.0.{}", self.random.usize(..32)));
        let args = AssignIp::new(at, host)
            .handle(handle)
            .attrs(Self::attrs(handle));
        let done = block_on(self.lab.ipam.assign_ip(&args)).is_ok();
        if done {
            assert_eq!(
                self.model.insert(at, handle.into()),
                None,
                "{at} was already assigned"
            );
        }
        done
    }

    fn release(&mut self) -> bool {
        let Some((ip, handle)) = self.held() else {
            return false;
        };
        let block = self.lab.block_of(ip);
        let seq = block.seq_of(block.cidr.ordinal(ip).expect("inside"));
        let old = self.random.usize(..3) == 0;
        let wrong = self.random.usize(..4) == 0;
        let named = if wrong { "nobody" } else { &handle };
        let exact = Release::exact(
            ip,
            Some(named),
            if old { seq - 1 } else { seq },
            (self.random.bool()).then_some(block.cidr),
        );
        let report = block_on(self.lab.ipam.release_ips(&[exact])).expect("released");
        if old || wrong {
            assert!(
                matches!(report.outcomes[&ip], Outcome::Stale(_)),
                "{ip} {:?}",
                report.outcomes
            );
        } else {
            assert_eq!(report.outcomes[&ip], Outcome::Released);
            self.model.remove(&ip);
        }
        assert_eq!(report.handles_behind, []);
        !old && !wrong
    }

    fn release_handle(&mut self) -> bool {
        let handle = HANDLES[self.random.usize(..HANDLES.len())];
        let has = self.model.values().any(|h| h == handle);
        match block_on(self.lab.ipam.release_by_handle(&HandleId::new(handle))) {
            Ok(HandleRelease {
                mut ips,
                behind,
                blocks_kept,
            }) => {
                assert_eq!((behind, blocks_kept), (None, Vec::new()));
                ips.sort();
                let own: Vec<IpAddr> = self
                    .model
                    .iter()
                    .filter(|(_, h)| *h == handle)
                    .map(|(i, _)| *i)
                    .collect();
                assert_eq!(ips, own);
                self.model.retain(|_, h| h != handle);
            }
            Err(e) => assert!(!has, "{handle}: {e}"),
        }
        has
    }

    fn move_or_own(&mut self) -> bool {
        let Some((ip, handle)) = self.held() else {
            return false;
        };
        let to = HANDLES[self.random.usize(..HANDLES.len())];
        // The attributes remain those of the first owner.
        let block = self.lab.block_of(ip);
        let name = block
            .attributes_of(ip)
            .expect("allocated")
            .active
            .get("pod")
            .cloned()
            .expect("with a pod");
        if self.random.bool() {
            let owner = OwnerRef {
                namespace: "ns".into(),
                name,
            };
            block_on(self.lab.ipam.move_ip_to_handle(ip, to, &owner, None)).expect("moved");
            self.model.insert(ip, to.into());
        } else {
            let update = OwnerUpdate {
                alternate: Side {
                    set: Some(Self::attrs(to)),
                    ..Side::default()
                },
                ..OwnerUpdate::default()
            };
            block_on(self.lab.ipam.set_owner_attributes(ip, &handle, &update)).expect("set");
        }
        true
    }

    fn blocks_change(&mut self) -> bool {
        let host = HOSTS[self.random.usize(..HOSTS.len())];
        let ipam = &self.lab.ipam;
        match self.random.usize(..5) {
            0 => {
                let conditions = ReleaseConditions {
                    must_be_empty: true,
                    ..ReleaseConditions::default()
                };
                let rows = self.lab.store.rows::<BlockKind>();
                let release = |row: &Row<BlockKind>| {
                    block_on(ipam.release_block_affinity(
                        &Owner::Host(host.into()),
                        row.key,
                        conditions,
                    ))
                };
                rows.first()
                    .is_some_and(|row| release(row) == Ok(AffinityRelease::Block))
            }
            1 => block_on(ipam.release_host(host, false))
                .expect("listed")
                .complete(),
            2 => block_on(ipam.claim_affinity(net("10.1.0.0/29"), host))
                .is_ok_and(|done| !done.claimed.is_empty()),
            3 => block_on(ipam.release_affinity(net("10.0.0.0/28"), host, true)).is_ok(),
            _ => block_on(ipam.release_pool_affinities(net("10.1.0.0/28"))).is_ok(),
        }
    }

    fn collect(&mut self) -> bool {
        self.lab.wait(1 + self.random.usize(..40) as i64);
        let config = block_on(self.lab.ipam.get_config()).expect("valid");
        let collect = |row: &Row<BlockKind>| {
            block_on(self.lab.ipam.collect_cold(&config, row.key))
                .expect("collected")
                .ips
                .len()
        };
        self.lab
            .store
            .rows::<BlockKind>()
            .iter()
            .map(collect)
            .sum::<usize>()
            > 0
    }

    fn step(&mut self) {
        let (name, run): (_, fn(&mut Self) -> bool) = match self.random.usize(..16) {
            0..=2 => ("auto_assign", Self::auto_assign),
            3..=6 => ("assign_ip", Self::assign_ip),
            7..=9 => ("release", Self::release),
            10 => ("release_handle", Self::release_handle),
            11..=12 => ("move or set owner", Self::move_or_own),
            13 => ("blocks", Self::blocks_change),
            _ => ("collect", Self::collect),
        };
        let worked = run(self);
        *self.done.entry(name).or_default() += usize::from(worked);
    }

    /// Asserts that the store agrees with the model and is consistent in itself.
    fn check(&self) {
        let mut stored = BTreeMap::new();
        for row in self.lab.store.rows::<BlockKind>() {
            for (ordinal, entry) in row
                .value
                .allocated()
                .filter(|(_, a)| a.released_at.is_none())
            {
                stored.insert(
                    row.key.ip(ordinal).expect("inside"),
                    entry.handle.clone().unwrap_or_default(),
                );
            }
        }
        assert_eq!(stored, self.model);
        let snapshot = block_on(AuditSnapshot::read(
            &self.lab.store,
            Vec::new(),
            MissingKinds::default(),
        ))
        .expect("readable");
        let findings = audit::audit(
            &snapshot,
            None,
            self.lab.clock.now() + chrono::TimeDelta::seconds(1),
        );
        let problems: Vec<_> = findings
            .into_iter()
            .filter(audit::Finding::is_problem)
            .collect();
        assert_eq!(problems, []);
        for handle in HANDLES {
            let mut ips = block_on(self.lab.ipam.ips_by_handle(handle))
                .expect("read")
                .unwrap_or_default();
            ips.sort();
            let own: Vec<IpAddr> = self
                .model
                .iter()
                .filter(|(_, h)| *h == handle)
                .map(|(i, _)| *i)
                .collect();
            assert_eq!(ips, own, "{handle}");
        }
    }
}

#[test]
fn random_operations_agree_with_the_model() {
    for seed in 1..=10 {
        println!("seed {seed}");
        let mut walk = Walk::new(seed);
        for _ in 0..1000 {
            walk.step();
            walk.check();
        }
        assert!(
            walk.done.len() == 7 && walk.done.values().all(|n| *n >= 10),
            "every operation must succeed at least ten times: {:?}",
            walk.done
        );
    }
}
