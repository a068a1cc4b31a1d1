//! What the commands do to a cluster.
//!
//! The commands of `ipamctl` that write need an API server. So the program chooses the addresses on
//! a dump, and the library writes them as it does for the program.

use std::collections::BTreeSet;
use std::net::IpAddr;

use futures::executor::block_on;
use ipam::adopt::{Adopt, Adoption};
use ipam::audit::{AuditSnapshot, Finding, SubjectRow, audit};
use ipam::handle_ids::Tunnel;
use ipam::model::{AffinityKind, BlockKind, PoolKind, ReservationKind};
use ipam::repair::Repaired;
use ipam::{BlockCidr, Release};
use ipam_objects::wire::encode;
use ipnet::IpNet;
use serde_json::Value;

use super::commands::Command;
use super::dump::{ask, list, run_on_dump};
use super::record::{Controller, NAMESPACE, PROBE};
use super::world::{GROUP, World};
use crate::support::cluster::text;

/// Why a command fails, or has nothing to do.
type Outcome = Result<(), String>;

fn require(condition: bool, otherwise: &str) -> Outcome {
    if condition {
        Ok(())
    } else {
        Err(otherwise.into())
    }
}

/// Runs a command. Pods and tunnels ask for addresses only afterwards, unless it restarts them.
pub fn apply(world: &mut World, command: &Command) -> Outcome {
    match command {
        Command::Adopt(options) => adopt(world, options),
        Command::RestartAsListed(options) => restart_as_listed(world, options),
        Command::ReleaseLeaks => release(world, &leaks(world)),
        Command::Release(addresses) => {
            let leaks = leaks(world);
            let are_leaked = addresses.iter().all(|ip| leaks.contains(ip));
            require(are_leaked, "an address is refused")?;
            release(world, addresses)
        }
        Command::ReleaseEmptyBlocks => release_empty_blocks(world),
        Command::Repair => repair(world),
        Command::Configure(options) => configure(world, options),
        Command::Create(object) => create(world, object.clone()),
        Command::PatchPool { name, patch } => patch_pool(world, name, patch),
        Command::DeletePool(name) => require(world.delete_pool(name), "there is no such pool"),
        Command::StartProbe => {
            let node = world.record.nodes[0].name.clone();
            world.add_named_pod(PROBE, None, &node);
            Ok(())
        }
        Command::DeleteProbe => require(world.end_pod(PROBE).is_some(), "there is no probe"),
        Command::DeletePods(names) => names.iter().try_for_each(|name| delete_pod(world, name)),
        Command::ReplaceByRunbook(name) => {
            let pod = world.record.pod(name).ok_or("there is no such pod")?;
            require(world.record.keeps_data(pod), "the pod keeps no data")?;
            delete_pod(world, name)
        }
        Command::RestartCalicoNode(node) => restart_calico_node(world, node),
        Command::RollOutCalicoNode => {
            let mut nodes = world.record.nodes.clone().into_iter();
            nodes.try_for_each(|node| restart_calico_node(world, &node.name))
        }
        Command::ForgetTunnel(node) => {
            require(world.record.node(node).is_some(), "there is no such node")?;
            world.set_tunnel(node, None);
            Ok(())
        }
        Command::DeleteAffinity(name) => delete_affinity(world, name),
        Command::RollOut(name) => roll_out(world, name),
        Command::Unlock => require(
            std::mem::take(&mut world.record.is_locked),
            "there is no lock",
        ),
        Command::RestorePool {
            name,
            cidr,
            disabled,
        } => {
            world.add_pool(name, *cidr, *disabled);
            Ok(())
        }
        Command::Again
        | Command::StateAssigner
        | Command::Simulate(_)
        | Command::Drain(_)
        | Command::ListMore
        | Command::ForPerson => Ok(()),
    }
}

fn delete_affinity(world: &World, name: &str) -> Outcome {
    let rows = world.store.rows::<AffinityKind>();
    let row = rows
        .iter()
        .find(|row| encode(row, GROUP)["metadata"]["name"] == name)
        .ok_or("there is no such affinity")?;
    let (owner, cidr) = &row.key;
    let block = world.store.peek::<BlockKind>(cidr);
    let is_stale = block.is_some_and(|(block, _)| block.value.owner().as_ref() != Some(owner));
    world.store.take::<AffinityKind>(&row.key);
    require(is_stale, "the affinity is still needed")
}

fn delete_pod(world: &mut World, name: &str) -> Outcome {
    require(world.replace_pod(name).is_some(), "there is no such pod")
}

/// Replaces the pods of a Deployment one after the other, until a successor does not start.
fn roll_out(world: &mut World, name: &str) -> Outcome {
    let mut pods = world.record.pods.clone();
    pods.retain(|pod| pod.controller == Some(Controller::Deployment(name.into())));
    require(!pods.is_empty(), "there is no such workload")?;
    for pod in pods {
        let successor = world.replace_pod(&pod.name).expect("exists");
        if !world.start(&successor) {
            break;
        }
    }
    Ok(())
}

fn restart_calico_node(world: &mut World, node: &str) -> Outcome {
    require(world.record.node(node).is_some(), "there is no such node")?;
    world.start_calico_node(node);
    Ok(())
}

/// Returns the name in a user of the result of `adopt`, if that is a pod.
fn pod_name(user: &Value) -> Option<&str> {
    text(user).strip_prefix(&format!("pod {NAMESPACE}/"))
}

fn plan_adoption(world: &World, options: &[String]) -> Result<Value, String> {
    let mut command = vec!["adopt", "--dry-run"];
    command.extend(options.iter().map(String::as_str));
    ask(world, &command)
}

fn adopt(world: &World, options: &[String]) -> Outcome {
    let plan = plan_adoption(world, options)?;
    let mut rows = Vec::from(list(&plan["items"]));
    rows.retain(|row| row["result"] == "would-adopt");
    require(!rows.is_empty(), "there is nothing to adopt")?;
    let mut request = Adopt::default();
    for row in &rows {
        let ip = text(&row["address"]).parse().expect("an address");
        let node = text(&row["nodes"][0]);
        request.add(match pod_name(&row["users"][0]) {
            Some(name) => {
                let created = world.record.pod(name).expect("a pod").created;
                Adoption::pod(ip, node, NAMESPACE, name, text(&row["handle"])).since(created)
            }
            None => Adoption::tunnel(ip, node, Tunnel::VxlanV4),
        });
    }
    for (ip, node) in world.record.assigned() {
        request.avoid(ip, node);
    }
    let report = block_on(world.ipam().adopt(&request));
    report.map(drop).map_err(|e| e.to_string())
}

fn restart_as_listed(world: &mut World, options: &[String]) -> Outcome {
    let plan = plan_adoption(world, options)?;
    let rows = list(&plan["items"]).iter();
    let mut users = Vec::from_iter(rows.flat_map(|row| list(&row["restart"])));
    users.sort_by_key(|user| text(user));
    users.dedup();
    require(!users.is_empty(), "the list is empty")?;
    users.into_iter().try_for_each(|user| match pod_name(user) {
        Some(name) => delete_pod(world, name),
        None => restart_calico_node(world, text(user).trim_start_matches("node ")),
    })
}

/// Returns the addresses that `release` accepts.
fn leaks(world: &World) -> Vec<IpAddr> {
    let (names, ..) = run_on_dump(world, &["check", "--only", "leaked", "-o", "name"]);
    let names = names.lines().map(|name| name.trim_start_matches("ip/"));
    names.map(|ip| ip.parse().expect("an address")).collect()
}

fn release(world: &World, addresses: &[IpAddr]) -> Outcome {
    require(!addresses.is_empty(), "there is nothing to release")?;
    let releases = Vec::from_iter(addresses.iter().copied().map(Release::anything));
    let report = block_on(world.ipam().release_ips(&releases));
    report.map(drop).map_err(|e| e.to_string())
}

/// Returns whether a pod or a tunnel uses an address of a block.
fn is_used(world: &World, block: BlockCidr) -> bool {
    let assigned = world.record.assigned();
    assigned.iter().any(|(ip, _)| block.net().contains(ip))
}

/// Releases the unused blocks of deleted nodes, unless most of the nodes with blocks are deleted.
fn release_empty_blocks(world: &World) -> Outcome {
    let mut blocks = world.store.rows::<BlockKind>();
    let owners = BTreeSet::from_iter(blocks.iter().filter_map(|row| row.value.owner()));
    let mut deleted = owners.clone();
    deleted.retain(|owner| world.record.node(owner.name()).is_none());
    let is_mass_departure = deleted.len() >= 2 && 2 * deleted.len() > owners.len();
    require(!is_mass_departure, "most nodes are missing")?;
    blocks.retain(|row| row.value.is_empty() && !is_used(world, row.key));
    blocks.retain(|row| row.value.owner().is_some_and(|o| deleted.contains(&o)));
    require(!blocks.is_empty(), "there is no such block")?;
    for row in blocks {
        let owner = row.value.owner().expect("an owner");
        let ipam = world.ipam();
        block_on(ipam.release_block_affinity(&owner, row.key, Default::default()))
            .map_err(|e| e.to_string())?;
    }
    Ok(())
}

/// Returns whether a repair leaves the object of a finding alone, because its block is in use.
fn is_kept(world: &World, finding: &Finding) -> bool {
    let mut unprotected = world.record.assigned();
    unprotected.retain(|(ip, _)| world.blocks().iter().all(|block| !block.contains(ip)));
    let is_needed = |cidr: &BlockCidr| unprotected.iter().any(|(ip, _)| cidr.net().contains(ip));
    match finding.subject.as_ref().map(|subject| &subject.row) {
        Some(SubjectRow::Handle(_, blocks)) => blocks.iter().any(is_needed),
        Some(SubjectRow::Affinity(_, cidr)) => is_needed(cidr),
        _ => finding.deleted_block().is_some_and(|b| is_used(world, b)),
    }
}

fn repair(world: &World) -> Outcome {
    let read = AuditSnapshot::read(&world.store, Vec::new(), Default::default());
    let mut findings = audit(&block_on(read).expect("read"), None, world.now);
    findings.retain(|finding| !is_kept(world, finding));
    let mut is_changed = false;
    for finding in &findings {
        let repaired = block_on(world.ipam().repair(finding)).map_err(|e| e.to_string())?;
        is_changed |= repaired == Repaired::Done;
    }
    require(is_changed, "there is nothing to repair")
}

fn configure(world: &World, options: &[(String, String)]) -> Outcome {
    let mut config = block_on(world.ipam().get_config()).expect("read");
    for (option, value) in options {
        let invalid = format!("{option} {value} is invalid");
        match option.as_str() {
            "--strict-affinity" => config.strict_affinity = value.parse().or(Err(invalid))?,
            "--max-blocks-per-host" => {
                config.max_blocks_per_host = value.parse().or(Err(invalid))?;
            }
            _ => return Err(invalid),
        }
    }
    block_on(world.ipam().set_config(&config)).map_err(|e| e.to_string())
}

fn create(world: &mut World, mut object: Value) -> Outcome {
    if let Some(prefix) = object["metadata"]["generateName"].as_str() {
        object["metadata"]["name"] = world.unique(prefix).into();
    }
    let name = text(&object["metadata"]["name"]).to_owned();
    let is_range = |value: &Value| text(value).parse::<IpNet>().is_ok();
    match text(&object["kind"]) {
        "IPPool" => {
            let is_new = world.store.peek::<PoolKind>(&name).is_none();
            require(is_new, "the name is taken")?;
            require(is_range(&object["spec"]["cidr"]), "the range is invalid")?;
            world.put::<PoolKind>(&object)
        }
        "IPReservation" => {
            let is_new = world.store.peek::<ReservationKind>(&name).is_none();
            require(is_new, "the name is taken")?;
            let mut ranges = list(&object["spec"]["reservedCIDRs"]).iter();
            require(ranges.all(is_range), "a range is invalid")?;
            world.put::<ReservationKind>(&object)
        }
        _ => Err("the kind is unknown".into()),
    }
}

pub fn patch_pool(world: &World, name: &str, patch: &Value) -> Outcome {
    let stored = world.store.peek::<PoolKind>(&name.to_owned());
    let (row, _) = stored.ok_or("there is no such pool")?;
    let mut object = Value::from(encode(&row, GROUP));
    for (field, value) in patch["spec"].as_object().ok_or("the patch is unknown")? {
        object["spec"][field] = value.clone();
    }
    world.put::<PoolKind>(&object)
}
