//! Reads the line of a printed command.

use std::net::IpAddr;

use ipnet::IpNet;
use serde_json::Value;

use super::dump::TUNNEL;
use super::record::{NAMESPACE, PROBE};

/// The true answer to the question who assigns the addresses.
pub const OF_CALICO: &str = "--assigned-by=calico";
/// What precedes the name of a pool in a command of kubectl.
const POOLS: &str = "ippools.crd.projectcalico.org/";

#[derive(Debug)]
pub enum Command {
    /// `doctor`, with the statement that Calico's IPAM assigns the addresses.
    StateAssigner,
    /// The further options.
    Adopt(Vec<String>),
    /// The restarts that `adopt --dry-run` lists with these options.
    RestartAsListed(Vec<String>),
    ReleaseLeaks,
    Release(Vec<IpAddr>),
    ReleaseEmptyBlocks,
    Repair,
    /// The options with their values.
    Configure(Vec<(String, String)>),
    /// The arguments of `ipamctl`.
    Simulate(Vec<String>),
    Create(Value),
    PatchPool {
        name: String,
        patch: Value,
    },
    DeletePool(String),
    /// `drain` for the pool with this name.
    Drain(String),
    StartProbe,
    DeleteProbe,
    DeletePods(Vec<String>),
    /// The pod that a person replaces as the runbook for pods that keep data describes.
    ReplaceByRunbook(String),
    RollOut(String),
    Unlock,
    /// The pool that a person creates from its original manifest.
    RestorePool {
        name: String,
        cidr: IpNet,
        disabled: bool,
    },
    /// `doctor` once more.
    Again,
    RestartCalicoNode(String),
    /// Restarts calico-node on every node.
    RollOutCalicoNode,
    ForgetTunnel(String),
    /// The name of the BlockAffinity.
    DeleteAffinity(String),
    /// Waits, or gives the further steps of the same problem, as the next diagnosis does.
    ListMore,
    /// Only shows something, or opens an editor.
    ForPerson,
}

/// The kinds of commands that change a cluster, or lead to one that does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    StateAssigner,
    Adopt,
    ReleaseLeaks,
    ReleaseEmptyBlocks,
    Repair,
    Configure,
    Simulate,
    CreatePool,
    CreateDisabledPool,
    Reserve,
    EnablePool,
    DisablePool,
    /// Adds a missing mode of encapsulation to a pool.
    StateMode,
    DeletePool,
    Probe,
    RestartPods,
    ReplaceByRunbook,
    RollOut,
    Unlock,
    RestorePool,
    RestartCalicoNode,
    ForgetTunnel,
    DeleteAffinity,
}

fn owned(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

impl Command {
    /// Returns `None` for a command that the test does not know.
    pub fn parse(line: &str) -> Option<Self> {
        let words = shlex::split(line)?;
        let mut words = Vec::from_iter(words.iter().map(String::as_str));
        words.retain(|word| !word.starts_with("--from="));
        match words[..] {
            ["ipamctl", ref rest @ ..] => Self::of_ipamctl(rest),
            ["kubectl", ref rest @ ..] => Self::of_kubectl(rest),
            ["echo", object, "|", "kubectl", "create", "-f", "-"] => {
                serde_json::from_str(object).ok().map(Self::Create)
            }
            _ => None,
        }
    }

    fn of_ipamctl(words: &[&str]) -> Option<Self> {
        Some(match words {
            ["doctor", "--assigned-by", "calico"] => Self::StateAssigner,
            ["adopt", options @ ..] if matches!(options, [] | [OF_CALICO]) => {
                Self::Adopt(owned(options))
            }
            ["adopt", "--dry-run", options @ ..] => Self::RestartAsListed(owned(options)),
            ["release", "--all-leaked"] => Self::ReleaseLeaks,
            ["release", "--empty-blocks"] => Self::ReleaseEmptyBlocks,
            ["release", addresses @ ..] => {
                let addresses = addresses.iter().map(|ip| ip.parse().ok());
                Self::Release(addresses.collect::<Option<_>>()?)
            }
            ["doctor"] | ["doctor", OF_CALICO] => Self::Again,
            ["unlock"] => Self::Unlock,
            ["repair"] => Self::Repair,
            ["configure", options @ ..] => {
                let words = Vec::from_iter(options.iter().flat_map(|word| word.split('=')));
                let (pairs, []) = words.as_chunks::<2>() else {
                    return None;
                };
                let pair = |[option, value]: &[&str; 2]| ((*option).into(), (*value).into());
                Self::Configure(pairs.iter().map(pair).collect())
            }
            ["simulate", ..] => Self::Simulate(owned(words)),
            ["check", "--only", "findings", ..] => Self::ListMore,
            ["drain", pool, ..] => Self::Drain((*pool).into()),
            ["check" | "explain" | "show" | "stuck", ..] => Self::ForPerson,
            _ => return None,
        })
    }

    fn of_kubectl(words: &[&str]) -> Option<Self> {
        Some(match *words {
            ["patch", object, "--type", "merge", "-p", patch] => Self::PatchPool {
                name: object.strip_prefix(POOLS)?.into(),
                patch: serde_json::from_str(patch).ok()?,
            },
            ["delete", object] => Self::DeletePool(object.strip_prefix(POOLS)?.into()),
            ["delete", "--ignore-not-found", object] => Self::DeleteAffinity(
                object
                    .strip_prefix("blockaffinities.crd.projectcalico.org/")?
                    .into(),
            ),
            ["delete", "pod", "-n", NAMESPACE, ref names @ ..] => Self::DeletePods(owned(names)),
            [
                "delete",
                "pod",
                "-A",
                "-l",
                label,
                "--field-selector",
                field,
            ] if label.contains("calico-node") => {
                Self::RestartCalicoNode(field.strip_prefix("spec.nodeName=")?.into())
            }
            ["annotate", "node", node, change] if change.strip_suffix('-') == Some(TUNNEL) => {
                Self::ForgetTunnel(node.into())
            }
            ["-n", NAMESPACE, "rollout", "restart", object] => {
                Self::RollOut(object.strip_prefix("deployment/")?.into())
            }
            ["-n", _, "rollout", "restart", "daemonset/calico-node"] => Self::RollOutCalicoNode,
            ["-n", NAMESPACE, "run", PROBE, ..] => Self::StartProbe,
            ["-n", NAMESPACE, "delete", object, ..] if object.ends_with(PROBE) => Self::DeleteProbe,
            ["-n", _, "rollout", "status", _] | ["-n", NAMESPACE, "wait", ..] => Self::ListMore,
            // The model's calico-node creates no default pool.
            ["-n", _, "set", "env", _, "NO_DEFAULT_POOLS=true", ..] => Self::ListMore,
            ["describe" | "edit" | "get", ..] => Self::ForPerson,
            _ => return None,
        })
    }

    pub fn kind(&self) -> Option<Kind> {
        let disables = |object: &Value| object["spec"]["disabled"] == true;
        Some(match self {
            Self::StateAssigner => Kind::StateAssigner,
            Self::Adopt(_) => Kind::Adopt,
            Self::ReleaseLeaks | Self::Release(_) => Kind::ReleaseLeaks,
            Self::ReleaseEmptyBlocks => Kind::ReleaseEmptyBlocks,
            Self::Repair => Kind::Repair,
            Self::Configure(_) => Kind::Configure,
            Self::Simulate(_) => Kind::Simulate,
            Self::Create(object) if object["kind"] == "IPReservation" => Kind::Reserve,
            Self::Create(object) if disables(object) => Kind::CreateDisabledPool,
            Self::Create(_) => Kind::CreatePool,
            Self::PatchPool { patch, .. } if disables(patch) => Kind::DisablePool,
            Self::PatchPool { patch, .. } if patch["spec"]["disabled"].is_null() => Kind::StateMode,
            Self::PatchPool { .. } => Kind::EnablePool,
            Self::DeletePods(_) | Self::RestartAsListed(_) => Kind::RestartPods,
            Self::ReplaceByRunbook(_) => Kind::ReplaceByRunbook,
            Self::DeletePool(_) => Kind::DeletePool,
            Self::StartProbe | Self::DeleteProbe => Kind::Probe,
            Self::RestartCalicoNode(_) | Self::RollOutCalicoNode => Kind::RestartCalicoNode,
            Self::ForgetTunnel(_) => Kind::ForgetTunnel,
            Self::DeleteAffinity(_) => Kind::DeleteAffinity,
            Self::RollOut(_) => Kind::RollOut,
            Self::Unlock => Kind::Unlock,
            Self::RestorePool { .. } => Kind::RestorePool,
            Self::Again | Self::Drain(_) | Self::ListMore | Self::ForPerson => return None,
        })
    }
}
