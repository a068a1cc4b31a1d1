//! Commands that change the cluster, the configuration or the state of the operator.

mod facts;

use std::collections::BTreeMap;
use std::net::IpAddr;

use chrono::TimeDelta;
use ipam::block::{Attribute, Block};
use ipam::ids::{BlockCidr, HandleId, Owner};
use ipam::mem::StoredKind;
use ipam::model::{
    Affinity, AffinityKind, AffinityState, Allocatable, BlockKind, ClusterInfo, ClusterKind,
    Config, ConfigKind, Handle, HandleKind, Pool, PoolKind, Reservation, ReservationKind,
};
use ipam::store::{Extra, Revision, Row, StoreError, Uid};
use ipam_accounting::Time;
use ipam_accounting::facts::{
    Attrs, Finished, Lookup, NodeFacts, PodFacts, TUNNEL_TYPES, TunnelAddr, UnixSeconds, VmiFacts,
    WINDOWS_HANDLE,
};
use ipam_accounting::inventory::Trust;
use ipam_objects::Update;
use ipam_objects::opt_out::OptOut;
use ipam_objects::update::{ControllerSettings, ResourceKind, SyncState};
use ipam_operator::config::IndexRepairMode;
use ipam_operator::execute::recheck::{LiveNode, WholeNode};
use ipam_operator::state::brake::Allowance;
use ipam_operator::state::departures::DepartureLimit;
use ipam_operator::state::opt_outs::OptOuts;
use ipam_operator::state::policy::Mode;
use ipam_operator::state::view::OwnPod;

use self::facts::{attrs, container, lookup, node, pod};
use super::{World, duration};
use crate::faulty::row_name;

type Done = Result<(), String>;

fn bad(what: &str) -> String {
    format!("not understood: {what}")
}

fn pair(text: &str) -> Result<(String, String), String> {
    text.split_once('/')
        .map(|(ns, name)| (ns.into(), name.into()))
        .ok_or_else(|| bad(text))
}

fn cidr(text: &str) -> Result<BlockCidr, String> {
    text.parse().map_err(|_| bad(text))
}

impl World {
    pub(super) fn given(&mut self, words: &[&str]) -> Done {
        match words {
            ["node", name, rest @ ..] => self.node(name, rest),
            ["pod", key, rest @ ..] => {
                let (ns, name) = pair(key)?;
                let facts = pod(rest, self.now())?;
                self.tell(Update::Pod(ns, name, facts));
                Ok(())
            }
            ["live", what, name, rest @ ..] => self.found_live(what, name, rest),
            ["vm", key, rest @ ..] => {
                let (ns, name) = pair(key)?;
                self.tell(Update::Vm(ns, name, lookup(rest, ())?));
                Ok(())
            }
            ["vmi", key, rest @ ..] => {
                let (ns, name) = pair(key)?;
                let owned_by_vm = rest.contains(&"owned");
                let rest: Vec<&str> = rest.iter().copied().filter(|w| *w != "owned").collect();
                self.tell(Update::Vmi(
                    ns,
                    name,
                    lookup(&rest, VmiFacts { owned_by_vm })?,
                ));
                Ok(())
            }
            ["pool", name, "gone"] => self.take::<PoolKind>(&(*name).to_owned()),
            ["pool", name, cidr, rest @ ..] => self.pool(name, cidr, rest),
            ["reservation", name, "gone"] => self.take::<ReservationKind>(&(*name).to_owned()),
            ["reservation", name, entries @ ..] => {
                let entries = entries.iter().map(|e| (*e).into()).collect();
                self.put::<ReservationKind>((*name).into(), Reservation { entries });
                Ok(())
            }
            ["block", c, "gone"] => self.take::<BlockKind>(&cidr(c)?),
            ["block", c, owner, rest @ ..] => self.block(cidr(c)?, owner, rest),
            ["handles"] => {
                self.handles();
                Ok(())
            }
            ["race", "block", c, owner, rest @ ..] => {
                let block = self.block_value(cidr(c)?, owner, rest)?.0;
                let uid = self
                    .store
                    .peek::<BlockKind>(&block.cidr)
                    .map(|(row, _)| row.uid);
                self.next_row += 1;
                let (uid, revision) = (
                    uid.unwrap_or_else(|| Uid(format!("u{}", self.next_row))),
                    Revision(format!("r{}", self.next_row)),
                );
                self.faulty.race(Row {
                    key: block.cidr,
                    value: block,
                    revision,
                    uid,
                    extra: Extra::NONE,
                });
                Ok(())
            }
            ["fail", "lists", kind, how] => self.fail(format!("list {kind}"), how),
            ["fail", "block", c, how] => self.fail(row_name::<BlockKind>(&cidr(c)?), how),
            ["fail", "row", host, c, how] => self.fail(
                row_name::<AffinityKind>(&(Owner::Host((*host).into()), cidr(c)?)),
                how,
            ),
            ["row", host, c, "gone"] => {
                self.take::<AffinityKind>(&(Owner::Host((*host).into()), cidr(c)?))
            }
            ["row", host, c, state @ ..] => {
                let state = if state.contains(&"pending") {
                    AffinityState::Pending
                } else if state.contains(&"pendingDeletion") {
                    AffinityState::PendingDeletion
                } else {
                    AffinityState::Confirmed
                };
                self.put::<AffinityKind>(
                    (Owner::Host((*host).into()), cidr(c)?),
                    Affinity {
                        state,
                        indexed: !words.contains(&"unindexed"),
                    },
                );
                Ok(())
            }
            _ => self.setting(words),
        }
    }

    /// Sets what the recheck finds.
    fn found_live(&mut self, what: &str, name: &str, rest: &[&str]) -> Done {
        let unread = self.live.unread.get_mut().expect("no test has panicked");
        unread.insert(format!("{what} {name}"));
        match what {
            "pod" => drop(self.live.pods.insert(pair(name)?, pod(rest, self.now())?)),
            "node" => {
                let opted_out = rest == ["opted-out"];
                let facts = if opted_out {
                    Lookup::Seen(NodeFacts::default())
                } else {
                    node(rest)?
                };
                let tunnels = |facts: NodeFacts| facts.tunnels.iter().map(|t| t.ip).collect();
                self.live.nodes.insert(
                    name.into(),
                    facts.map(|facts| WholeNode {
                        keeps_leaks: Some(facts.host.keeps_leaks()),
                        live: LiveNode {
                            opted_out,
                            tunnels: tunnels(facts),
                        },
                    }),
                );
            }
            "vm" => drop(self.live.vms.insert(pair(name)?, lookup(rest, ())?)),
            "vmi" => drop(
                self.live
                    .vmis
                    .insert(pair(name)?, lookup(rest, VmiFacts::default())?),
            ),
            other => return Err(bad(other)),
        }
        Ok(())
    }

    fn setting(&mut self, words: &[&str]) -> Done {
        match words {
            ["cooldown", n] => {
                let cooldown_seconds = n.parse().map_err(|_| bad(n))?;
                self.put::<ConfigKind>(
                    (),
                    Config {
                        cooldown_seconds,
                        ..Config::default()
                    },
                );
            }
            ["blocks-per-node", n] => {
                let max_blocks_per_host = n.parse().map_err(|_| bad(n))?;
                self.put::<ConfigKind>(
                    (),
                    Config {
                        max_blocks_per_host,
                        strict_affinity: true,
                        ..Config::default()
                    },
                );
            }
            ["controllers", grace] => {
                let settings = ControllerSettings {
                    leak_grace: Some(duration(grace)?),
                    unclear: false,
                    other_collector: !duration(grace)?.is_zero(),
                };
                self.tell(Update::Settings(Some(settings)));
            }
            ["config", "broken"] => self.put::<ConfigKind>(
                (),
                Config {
                    auto_allocate_blocks: false,
                    ..Config::default()
                },
            ),
            ["config", "limited"] => self.put::<ConfigKind>(
                (),
                Config {
                    max_blocks_per_host: 5,
                    ..Config::default()
                },
            ),
            ["calico", version] => {
                self.setting(&["datastore", "ready"])?;
                let (row, _) = self.store.peek::<ClusterKind>(&()).expect("just stored");
                let object = serde_json::json!({"spec": {"calicoVersion": version}});
                let extra = Extra::new(&object.to_string());
                self.store.put(Row { extra, ..row }, false);
            }
            ["datastore", state] => {
                let ready = match *state {
                    "ready" => Some(true),
                    "locked" => Some(false),
                    _ => None,
                };
                self.put::<ClusterKind>(
                    (),
                    ClusterInfo {
                        guid: "g".into(),
                        ready,
                    },
                );
            }
            ["grace", d] => self.config.leak_grace = Some(duration(d)?),
            ["vm-grace", d] => self.config.vm_floor = duration(d)?,
            ["brake", share, addresses, window] => {
                let (share, addresses) = (
                    share.parse().map_err(|_| bad(share))?,
                    addresses.parse().map_err(|_| bad(addresses))?,
                );
                self.config.brake = ipam_operator::state::brake::Limit {
                    share,
                    addresses,
                    window: duration(window)?,
                };
            }
            ["mode", "audit"] => self.config.mode = Mode::Audit,
            ["mode", "enforce"] => self.config.mode = Mode::Enforce,
            _ => return self.policy(words),
        }
        self.apply_config();
        Ok(())
    }

    /// Runs commands that change the operator's policy.
    fn policy(&mut self, words: &[&str]) -> Done {
        match words {
            ["paused", yes] => self.config.paused = *yes == "yes",
            ["rate", per_second, burst] => {
                let number = |text: &str| text.parse().map_err(|_| bad(text));
                (self.config.rate.per_second, self.config.rate.burst) =
                    (number(per_second)?, number(burst)?);
            }
            ["per-pass", n] => self.config.rate.per_pass = n.parse().map_err(|_| bad(n))?,
            ["allow", n, within] => {
                let until = self.now() + duration(within)?;
                self.config.allow = Some(Allowance {
                    up_to: n.parse().map_err(|_| bad(n))?,
                    until,
                });
            }
            ["departed", share, nodes, window] => {
                let (share, nodes) = (
                    share.parse().map_err(|_| bad(share))?,
                    nodes.parse().map_err(|_| bad(nodes))?,
                );
                self.config.departed = DepartureLimit {
                    share,
                    nodes,
                    window: duration(window)?,
                };
            }
            ["guid", guid] => self.config.cluster_guid = (*guid).into(),
            ["adopt", yes] => self.config.adopt = *yes == "yes",
            ["repair", how] => {
                self.config.index_repair = match *how {
                    "off" => IndexRepairMode::Off,
                    "repair" => IndexRepairMode::Repair,
                    _ => IndexRepairMode::Report,
                };
            }
            ["opt-out", "config", what, name] => {
                let one = |this: &str| {
                    if *what == this {
                        vec![(*name).to_owned()]
                    } else {
                        Vec::new()
                    }
                };
                let cidrs = one("cidr")
                    .iter()
                    .filter_map(|c| ipam_operator::config::keys::cidr(c))
                    .collect::<Vec<_>>();
                self.config.opt_outs = OptOuts::configured(
                    one("pool"),
                    one("namespace"),
                    one("node"),
                    cidrs.into_iter(),
                );
            }
            _ => return self.operator_state(words),
        }
        self.apply_config();
        Ok(())
    }

    /// Runs commands that change the operator's state other than its configuration.
    fn operator_state(&mut self, words: &[&str]) -> Done {
        match words {
            ["active", yes] => self.operator.set_active(*yes == "yes"),
            ["watch", state @ ("lost" | "listed")] => {
                let sync = match *state {
                    "lost" => SyncState::NotSynced("the watch was lost".into()),
                    _ => SyncState::Full,
                };
                self.operator
                    .view
                    .apply(&Update::Sync(ResourceKind::Pod, sync));
            }
            ["wall", jump] => {
                let by = duration(jump.trim_start_matches(['+', '-']))?;
                self.wall_ahead += if jump.starts_with('-') { -by } else { by };
            }
            ["skew", "unknown"] => self.operator.set_skew(None),
            ["skew", d] => self.operator.set_skew(Some(duration(d)?)),
            ["me", pod] => {
                self.operator.view.me =
                    pair(pod).map(|(namespace, name)| Some(OwnPod { namespace, name }))?
            }
            ["opt-out", what, name, says @ ..] => {
                let watched = match *what {
                    "pool" => ResourceKind::Pool,
                    "namespace" => ResourceKind::Namespace,
                    "node" => ResourceKind::Node,
                    other => return Err(bad(other)),
                };
                let says = match says {
                    ["gone"] => None,
                    [value] => Some(OptOut {
                        value: (*value).into(),
                        inside: false,
                    }),
                    _ => Some(OptOut {
                        value: "true".into(),
                        inside: false,
                    }),
                };
                self.tell(Update::OptOut(watched, (*name).into(), says));
            }
            ["trust", kind, yes] => {
                let yes = *yes == "yes";
                match *kind {
                    "pods" => {
                        self.completeness.pods = if yes { Trust::Full } else { Trust::Nothing }
                    }
                    "nodes" => self.completeness.nodes = yes,
                    "vms" => self.completeness.vms = yes,
                    "vmis" => self.completeness.vmis = yes,
                    "rows" => self.completeness.affinities = yes,
                    "empty" => self.completeness.not_if_empty = !yes,
                    other => return Err(bad(other)),
                }
                self.operator
                    .view
                    .apply(&Update::Completeness(self.completeness.clone()));
            }
            ["hold", what, which] => {
                let mut holds = self.operator.view.cache.holds.clone();
                match *what {
                    "handle" => holds.hold_handle(which),
                    "pool" => holds.unknown_pools = true,
                    "reservation" => drop(holds.reservations.insert((*which).into(), "bad".into())),
                    "node" => drop(holds.nodes.insert((*which).into())),
                    "block" => drop(holds.blocks.insert(cidr(which)?.net())),
                    other => return Err(bad(other)),
                }
                self.operator.view.apply(&Update::Quarantine(holds));
            }
            other => return Err(bad(&other.join(" "))),
        }
        Ok(())
    }

    /// Applies an update that is not an IPAM object: to the view, or to the server if there is one.
    fn tell(&mut self, update: Update) {
        match &mut self.outbox {
            Some(outbox) => outbox.push(update),
            None => {
                self.operator.view.apply(&update);
                self.told.push(update);
            }
        }
    }

    pub(super) fn put<K: StoredKind>(&mut self, key: K::Key, value: K::Value) {
        self.next_row += 1;
        let known = self.store.peek::<K>(&key).map(|(row, _)| row.uid);
        let uid = known.unwrap_or_else(|| Uid(format!("u{}", self.next_row)));
        let revision = Revision(format!("r{}", self.next_row));
        self.store.put::<K>(
            Row {
                key,
                value,
                revision,
                uid,
                extra: Extra::NONE,
            },
            false,
        );
    }

    pub(super) fn take<K: StoredKind>(&mut self, key: &K::Key) -> Done {
        self.store
            .take::<K>(key)
            .map(drop)
            .ok_or_else(|| "there is none".into())
    }

    fn node(&mut self, name: &str, rest: &[&str]) -> Done {
        self.tell(Update::Node(name.into(), node(rest)?));
        Ok(())
    }

    fn pool(&mut self, name: &str, cidr: &str, rest: &[&str]) -> Done {
        let block_size = match rest {
            ["size", size, ..] => size.parse().map_err(|_| bad(size))?,
            _ if cidr.contains(':') => 122,
            _ => 26,
        };
        let node_selector = match rest {
            [.., "selector", selector] => *selector,
            _ => "all()",
        };
        let pool = Pool {
            cidr: cidr.parse().map_err(|_| cidr.to_owned()),
            block_size,
            node_selector: node_selector.into(),
            namespace_selector: String::new(),
            allowed_uses: vec!["Workload".into()],
            manual: false,
            disabled: rest.contains(&"disabled"),
            deleting: rest.contains(&"deleting"),
            allocatable: Allocatable::Unstated,
        };
        self.put::<PoolKind>(name.into(), pool);
        Ok(())
    }

    /// Writes every handle with the counts that follow from the blocks.
    fn handles(&mut self) {
        let mut rows: BTreeMap<HandleId, Handle> = BTreeMap::new();
        for block in self.store.rows::<BlockKind>() {
            for id in block
                .value
                .allocated()
                .filter_map(|(_, entry)| entry.handle.as_deref())
            {
                let row = rows.entry(HandleId::new(id)).or_insert_with(|| Handle {
                    id: id.into(),
                    blocks: BTreeMap::new(),
                });
                *row.blocks.entry(block.key).or_default() += 1;
            }
        }
        rows.into_iter()
            .for_each(|(key, row)| self.put::<HandleKind>(key, row));
    }

    fn fail(&mut self, row: String, how: &str) -> Done {
        let error = match how {
            "conflict" => Some(StoreError::Conflict),
            "absent" => Some(StoreError::Absent),
            "unavailable" => Some(StoreError::Unavailable("fault of the test case".into())),
            "refused" => Some(StoreError::Invalid("fault of the test case".into())),
            "denied" => Some(ipam_client::response::denied_write(
                http::StatusCode::UNPROCESSABLE_ENTITY,
                "fault of the test case",
            )),
            "forbidden" => Some(StoreError::Forbidden("fault of the test case".into())),
            "no" => None,
            other => return Err(bad(other)),
        };
        self.faulty.fail(row, error);
        Ok(())
    }

    fn block(&mut self, c: BlockCidr, owner: &str, words: &[&str]) -> Done {
        let (block, row) = self.block_value(c, owner, words)?;
        self.put::<BlockKind>(c, block);
        if let Some(owner) = row
            && self
                .store
                .peek::<AffinityKind>(&(owner.clone(), c))
                .is_none()
        {
            self.put::<AffinityKind>(
                (owner, c),
                Affinity {
                    state: AffinityState::Confirmed,
                    indexed: true,
                },
            );
        }
        Ok(())
    }

    /// Returns the block that a command describes, and the owner whose affinity is to be created.
    fn block_value(
        &self,
        c: BlockCidr,
        owner: &str,
        words: &[&str],
    ) -> Result<(Block, Option<Owner>), String> {
        let before = self
            .store
            .peek::<BlockKind>(&c)
            .map(|(row, _)| row.value.seq);
        let mut block =
            Block::new(c, None, before.map_or(1000, |s| s + 1)).map_err(|e| e.to_string())?;
        block.affinity = match owner {
            "unowned" => None,
            "virtual" => Some("virtual:load-balancer".into()),
            host => Some(format!("host:{host}")),
        };
        let mut words = words.iter();
        let mut row = block.owner().filter(|o| matches!(o, Owner::Host(_)));
        while let Some(word) = words.next() {
            match *word {
                "norow" => row = None,
                "claimed" => {
                    block.claim_time =
                        Some(self.now() - duration(words.next().ok_or("claimed when?")?)?)
                }
                alloc => self.allocate(&mut block, alloc)?,
            }
        }
        Ok((block, row))
    }

    /// Parses `.0=handle:owner@node#seq,key=value…` or `.0~60s`. The key `at` is the time since the
    /// allocation, and `alt` is the alternate owner; every other key is an attribute of the active
    /// owner.
    fn allocate(&self, block: &mut Block, text: &str) -> Done {
        let rest = text.strip_prefix('.').ok_or_else(|| bad(text))?;
        let end = rest.find(['=', '~']).ok_or_else(|| bad(text))?;
        let ordinal: u32 = rest[..end].parse().map_err(|_| bad(text))?;
        let what = &rest[end + 1..];
        let entry = if rest[end..].starts_with('~') {
            Attribute {
                released_at: Some(self.now() - duration(what)?),
                ..Attribute::default()
            }
        } else {
            let mut further = what.split(',');
            let what = further.next().unwrap_or_default();
            let (what, seq) = what.split_once('#').unwrap_or((what, "1"));
            block
                .seqs
                .insert(ordinal, seq.parse().map_err(|_| bad(text))?);
            let (handle, owner) = what.split_once(':').ok_or_else(|| bad(text))?;
            let (owner, node) = owner
                .split_once('@')
                .map_or((owner, None), |(o, n)| (o, Some(n)));
            let handle = if owner == "win" {
                WINDOWS_HANDLE
            } else {
                handle
            };
            let mut entry = Attribute {
                handle: (handle != "-").then(|| match handle.split_once('+') {
                    Some((network, id)) => format!("{network}.{}", container(id)),
                    None => handle.into(),
                }),
                active: attrs(owner, node)?,
                ..Attribute::default()
            };
            for more in further {
                let (key, value) = more.split_once('=').ok_or_else(|| bad(more))?;
                match key {
                    "at" => {
                        // The CNI plugin writes the time in Go's default text format.
                        let at = (self.now() - duration(value)?)
                            .format("%Y-%m-%d %H:%M:%S%.9f +0000 UTC")
                            .to_string();
                        entry.active.insert("timestamp".into(), at);
                    }
                    "alt" => {
                        let (owner, node) = value
                            .split_once('@')
                            .map_or((value, None), |(o, n)| (o, Some(n)));
                        entry.alternate = attrs(owner, node)?;
                    }
                    key => drop(entry.active.insert(key.into(), value.into())),
                }
            }
            entry
        };
        block.attributes.push(entry);
        block.allocations[ordinal as usize] = Some(block.attributes.len() as u32 - 1);
        block.unallocated.retain(|o| *o != ordinal);
        Ok(())
    }
}
