//! The attributes, nodes and pods that the words of a line describe.

use super::*;

/// Returns the container id that ends with these digits.
pub(super) fn container(digits: &str) -> String {
    format!("{digits:0>64}")
}

pub(super) fn attrs(owner: &str, node: Option<&str>) -> Result<Attrs, String> {
    let mut attrs = Attrs::new();
    let mut set = |k: &str, v: &str| drop(attrs.insert(k.into(), v.into()));
    if let Some(node) = node {
        set("node", node);
    }
    match owner {
        "?" | "win" => {}
        typed if typed.starts_with("type=") => set("type", &typed[5..]),
        tunnel if tunnel_type(tunnel).is_some() => set(
            "type",
            tunnel_type(tunnel).map_or("", |at| TUNNEL_TYPES[at]),
        ),
        vm if vm.starts_with("vm=") => {
            let (ns, name) = pair(&vm[3..])?;
            set("namespace", &ns);
            set("vmi-name", &name);
            set("pod", &format!("virt-launcher-{name}"));
        }
        pod => {
            let (ns, name) = pair(pod)?;
            set("namespace", &ns);
            set("pod", &name);
        }
    }
    Ok(attrs)
}

/// Returns the index of the tunnel type that begins with `text`.
fn tunnel_type(text: &str) -> Option<usize> {
    TUNNEL_TYPES.iter().position(|t| t.starts_with(text))
}

pub(super) fn node(words: &[&str]) -> Result<Lookup<NodeFacts>, String> {
    let tunnel = |text: &str| {
        let (kind, ip) = text.split_once('=')?;
        Some(TunnelAddr {
            tunnel: tunnel_type(kind)? as u8,
            ip: ip.parse().ok()?,
        })
    };
    match words {
        ["migrating"] => Ok(Lookup::Seen(NodeFacts {
            migrating: true,
            ..NodeFacts::default()
        })),
        ["windows"] => {
            let mut facts = NodeFacts::default();
            facts.host.windows = true;
            Ok(Lookup::Seen(facts))
        }
        [state @ ("not-ready" | "shut-down")] => {
            let mut facts = NodeFacts::default();
            facts.host.is_not_ready = true;
            facts.host.is_shut_down = *state == "shut-down";
            Ok(Lookup::Seen(facts))
        }
        ["pods", most] => {
            let mut facts = NodeFacts::default();
            facts.host.max_pods = Some(most.parse().map_err(|_| bad(most))?);
            Ok(Lookup::Seen(facts))
        }
        ["cidr", cidr, rest @ ..] => {
            let Lookup::Seen(mut facts) = node(rest)? else {
                return Err(bad(cidr));
            };
            facts.host.pod_cidrs = [cidr.parse().map_err(|_| bad(cidr))?].into();
            Ok(Lookup::Seen(facts))
        }
        ["tunnels", list] => {
            let tunnels = list
                .split(',')
                .map(|text| tunnel(text).ok_or_else(|| bad(text)))
                .collect::<Result<_, _>>()?;
            Ok(Lookup::Seen(NodeFacts {
                tunnels,
                ..NodeFacts::default()
            }))
        }
        rest => lookup(rest, NodeFacts::default()),
    }
}

/// Returns the time at an offset from now, such as `+2h` or `-30s`.
fn from_now(text: &str, now: Time) -> Result<Time, String> {
    let by = duration(text.trim_start_matches(['+', '-']))?;
    Ok(if text.starts_with('-') {
        now - by
    } else {
        now + by
    })
}

fn addresses(list: &str) -> Result<Vec<IpAddr>, String> {
    list.split(',')
        .map(|ip| ip.parse().map_err(|_| bad(ip)))
        .collect()
}

pub(super) fn lookup<T>(rest: &[&str], seen: T) -> Result<Lookup<T>, String> {
    match rest {
        [] => Ok(Lookup::Seen(seen)),
        ["gone"] => Ok(Lookup::Absent),
        ["unsure"] => Ok(Lookup::Unsure),
        other => Err(bad(&other.join(" "))),
    }
}

pub(super) fn pod(words: &[&str], now: Time) -> Result<Lookup<PodFacts<String>>, String> {
    if let ["gone" | "unsure"] = words {
        return lookup(words, PodFacts::default());
    }
    let mut facts = PodFacts::default();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let mut next = || words.next().copied().ok_or_else(|| bad(word));
        match *word {
            "on" => facts.node = Some(next()?.into()),
            "ips" => {
                facts.ips = addresses(next()?)?.into();
                (facts.reported, facts.primary) = (true, facts.ips.len() as u16);
            }
            "secondary" => facts.ips.extend(addresses(next()?)?),
            "deleted" => {
                facts.finished_from = Some(from_now(next()?, now)? + TimeDelta::minutes(1))
            }
            "phase" => {
                facts.finished = match next()? {
                    "Succeeded" => Some(Finished::Succeeded),
                    "Failed" => Some(Finished::Failed),
                    "NetworkGone" => Some(Finished::NetworkGone),
                    _ => None,
                }
            }
            "annotated" => facts.ips.extend(addresses(next()?)?),
            "mirror" => facts.mirror = true,
            "starting" => facts.sandbox.get_or_insert_default().starting = true,
            "networks" => facts.sandbox.get_or_insert_default().networks_unreported = true,
            "sandbox" => {
                facts.sandbox.get_or_insert_default().container = Some(container(next()?).into())
            }
            "host" => facts.host_network = true,
            "unclear" => facts.unclear = true,
            "created" => facts.created = UnixSeconds::of(now - duration(next()?)?),
            other => return Err(bad(other)),
        }
    }
    Ok(Lookup::Seen(facts))
}
