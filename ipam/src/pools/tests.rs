//! Tests of pool masking and pool qualification.

mod selectors;

use super::*;
use crate::store::{Extra, Revision, Uid};

fn net(s: &str) -> IpNet {
    s.parse().expect("a CIDR")
}

fn plain(cidr: &str) -> Pool {
    let parsed = cidr.parse::<IpNet>().map_err(|_| cidr.to_owned());
    let v6 = matches!(parsed, Ok(IpNet::V6(_)));
    Pool {
        cidr: parsed,
        block_size: if v6 { 122 } else { 26 },
        node_selector: "all()".into(),
        namespace_selector: String::new(),
        allowed_uses: vec!["Workload".into(), "Tunnel".into()],
        manual: false,
        disabled: false,
        deleting: false,
        allocatable: Allocatable::Unstated,
    }
}

fn rows(pools: &[(&str, Pool)]) -> Vec<Row<PoolKind>> {
    let row = |(name, pool): &(&str, Pool)| Row {
        key: (*name).into(),
        value: pool.clone(),
        revision: Revision("1".into()),
        uid: Uid("u".into()),
        extra: Extra::NONE,
    };
    pools.iter().map(row).collect()
}

fn labels(text: &str) -> Labels {
    text.split(',')
        .filter(|p| !p.is_empty())
        .filter_map(|p| p.split_once('='))
        .map(|(k, v)| (k.into(), v.into()))
        .collect()
}

fn names(found: &[Enabled]) -> Vec<&str> {
    found.iter().map(|e| e.name.as_str()).collect()
}

struct Request<'a> {
    node: &'a str,
    namespace: Option<&'a str>,
    named: &'a [&'a str],
    intended_use: &'a str,
    reserve: Option<(u32, u32)>,
    family: Family,
}

const ASK: Request<'static> = Request {
    node: "",
    namespace: None,
    named: &[],
    intended_use: "Workload",
    reserve: None,
    family: Family::V4,
};

fn claim(pools: &[(&str, Pool)], ask: &Request<'_>) -> Result<QualifiedPools, PoolError> {
    let named: Vec<IpNet> = ask.named.iter().map(|n| net(n)).collect();
    let reserve = ask.reserve.map(|(first, last)| HostReserve {
        first,
        last,
        handle: "w".into(),
        note: String::new(),
    });
    let node = labels(ask.node);
    let namespace = ask.namespace.map(labels);
    let wanted = PoolRequest {
        family: ask.family,
        intended_use: ask.intended_use,
        named: &named,
        host: "host-a",
        node: &node,
        namespace: namespace.as_ref(),
        reserve: reserve.as_ref(),
    };
    qualify(&rows(pools), &wanted)
}

fn taken(pools: &[(&str, Pool)], ask: &Request<'_>) -> Vec<String> {
    claim(pools, ask)
        .map(|c| c.pools.into_iter().map(|p| p.name).collect())
        .unwrap_or_else(|e| panic!("{e}"))
}

#[test]
fn disabled_and_masked_pools_are_left_out() {
    let pools = rows(&[
        ("z", plain("10.0.0.0/24")),
        (
            "deleting",
            Pool {
                deleting: true,
                ..plain("10.1.0.0/24")
            },
        ),
        (
            "disabled",
            Pool {
                disabled: true,
                ..plain("10.2.0.0/24")
            },
        ),
        ("bad", plain("invalid-cidr")),
        ("six", plain("2001:db8::/64")),
        (
            "no",
            Pool {
                allocatable: Allocatable::False,
                ..plain("10.3.0.0/24")
            },
        ),
        (
            "a",
            Pool {
                allocatable: Allocatable::True,
                ..plain("10.4.0.0/24")
            },
        ),
    ]);
    assert_eq!(names(&enabled(&pools, Family::V4)), ["a", "z"]);
    assert_eq!(names(&enabled(&pools, Family::V6)), ["six"]);
}

#[test]
fn masking_decides_as_the_table_says() {
    let is_enabled = |p: Allocatable, m: Option<Pool>| {
        let mut pools = vec![(
            "p",
            Pool {
                allocatable: p,
                ..plain("10.0.0.0/24")
            },
        )];
        pools.extend(m.map(|m| ("m", m)));
        names(&enabled(&rows(&pools), Family::V4)).contains(&"p")
    };
    use Allocatable::{False, True, Unstated};
    // Any overlap masks a pool: an equal, a smaller or a larger CIDR.
    for cidr in ["10.0.0.0/24", "10.0.0.128/25", "10.0.0.0/16"] {
        let m = || plain(cidr);
        assert!(
            is_enabled(Unstated, Some(m())),
            "two new pools do not mask each other"
        );
        assert!(is_enabled(
            Unstated,
            Some(Pool {
                disabled: true,
                ..m()
            })
        ));
        assert!(is_enabled(
            Unstated,
            Some(Pool {
                allocatable: False,
                ..m()
            })
        ));
        assert!(!is_enabled(
            Unstated,
            Some(Pool {
                allocatable: True,
                ..m()
            })
        ));
        assert!(!is_enabled(
            Unstated,
            Some(Pool {
                deleting: true,
                ..m()
            })
        ));
        assert!(!is_enabled(
            Unstated,
            Some(Pool {
                deleting: true,
                allocatable: False,
                ..m()
            })
        ));
        assert!(is_enabled(
            Unstated,
            Some(Pool {
                deleting: true,
                disabled: true,
                ..m()
            })
        ));
        assert!(
            is_enabled(
                True,
                Some(Pool {
                    allocatable: True,
                    ..m()
                })
            ),
            "taken at its word"
        );
        assert!(is_enabled(
            True,
            Some(Pool {
                deleting: true,
                ..m()
            })
        ));
        assert!(!is_enabled(False, None));
    }
    assert!(is_enabled(
        Unstated,
        Some(Pool {
            allocatable: True,
            ..plain("10.0.1.0/24")
        })
    ));
    assert!(is_enabled(Unstated, None));
}

#[test]
fn which_empty_blocks_are_given_up() {
    let pools = [
        (
            "deselected",
            Pool {
                node_selector: "foo=='x'".into(),
                ..plain("10.0.0.0/24")
            },
        ),
        (
            "use",
            Pool {
                allowed_uses: vec!["Tunnel".into()],
                ..plain("10.1.0.0/24")
            },
        ),
        (
            "namespace",
            Pool {
                namespace_selector: "has(x)".into(),
                ..plain("10.2.0.0/24")
            },
        ),
        (
            "manual",
            Pool {
                manual: true,
                ..plain("10.3.0.0/24")
            },
        ),
        ("taken", plain("10.4.0.0/24")),
        (
            "disabled",
            Pool {
                disabled: true,
                node_selector: "foo=='x'".into(),
                ..plain("10.5.0.0/24")
            },
        ),
        (
            "broken",
            Pool {
                manual: true,
                node_selector: "foo ==".into(),
                ..plain("10.7.0.0/24")
            },
        ),
    ];
    let claim = claim(
        &pools,
        &Request {
            node: "foo=bar",
            ..ASK
        },
    )
    .expect("qualified");
    let node = labels("foo=bar");
    let gives_up = |c: &str| claim.gives_up(c.parse().expect("a CIDR"), &node);
    assert!(gives_up("10.0.0.0/26"));
    for kept in [
        "10.1.0.0/26",
        "10.2.0.0/26",
        "10.3.0.0/26",
        "10.4.0.0/26",
        "10.5.0.0/26",
        "10.6.0.0/26",
        "10.7.0.0/26",
    ] {
        assert!(!gives_up(kept), "{kept}");
    }
    assert!(
        claim.may_use("10.4.0.64/26".parse().expect("a CIDR"))
            && !claim.may_use("10.1.0.0/26".parse().expect("a CIDR"))
    );
}

#[test]
fn pools_allow_only_their_uses() {
    let w = Pool {
        allowed_uses: vec!["Workload".into()],
        ..plain("192.168.2.0/24")
    };
    let t = Pool {
        allowed_uses: vec!["Tunnel".into()],
        ..plain("192.168.3.0/24")
    };
    let both = [("t", t.clone()), ("w", w.clone())];
    assert!(matches!(
        claim(
            &both,
            &Request {
                named: &["192.168.3.0/24"],
                ..ASK
            }
        ),
        Err(PoolError::NoQualifiedPool(_))
    ));
    assert_eq!(taken(&both, &ASK), ["w"]);
    assert_eq!(
        taken(
            &both,
            &Request {
                intended_use: "Tunnel",
                named: &["192.168.3.0/24"],
                ..ASK
            }
        ),
        ["t"]
    );
    assert!(matches!(
        claim(&[("t", t)], &ASK),
        Err(PoolError::NoQualifiedPool(_))
    ));
    assert!(matches!(
        claim(
            &[("p", plain("10.0.0.0/24"))],
            &Request {
                intended_use: "LoadBalancer",
                ..ASK
            }
        ),
        Err(PoolError::NoQualifiedPool(_))
    ));
}

#[test]
fn reservations_limit_the_prefix_length() {
    for (n, v4, v6) in [
        (1, 31, 127),
        (2, 30, 126),
        (3, 30, 126),
        (4, 29, 125),
        (7, 29, 125),
        (8, 28, 124),
        (65, 25, 121),
    ] {
        let reserve = HostReserve {
            first: n - 1,
            last: 1,
            handle: String::new(),
            note: String::new(),
        };
        assert_eq!(
            (
                longest_prefix(Family::V4, Some(&reserve)),
                longest_prefix(Family::V6, Some(&reserve))
            ),
            (Ok(v4), Ok(v6)),
            "{n}"
        );
    }
    assert_eq!(
        (
            longest_prefix(Family::V4, None),
            longest_prefix(Family::V6, None)
        ),
        (Ok(32), Ok(128))
    );
}

#[test]
fn pools_of_explicit_addresses() {
    let pools = rows(&[
        (
            "w",
            Pool {
                allowed_uses: vec!["Workload".into()],
                manual: true,
                node_selector: "never == 'x'".into(),
                ..plain("10.0.0.0/24")
            },
        ),
        (
            "d",
            Pool {
                disabled: true,
                ..plain("30.0.0.0/24")
            },
        ),
        ("p", plain("20.0.0.0/24")),
    ]);
    let find = |ip: &str, wanted| {
        pool_for_assign(&pools, ip.parse().expect("an address"), wanted)
            .map(|(p, b)| (p.name, b.to_string()))
    };
    assert!(matches!(
        find("1.1.1.1", None),
        Err(PoolError::NotInPool(_))
    ));
    assert!(
        find("10.0.0.1", Some("Tunnel"))
            .is_err_and(|e| e.to_string().contains("does not allow the use"))
    );
    assert_eq!(
        find("10.0.0.70", Some("Workload")),
        Ok(("w".into(), "10.0.0.64/26".into())),
        "selectors and mode are not checked"
    );
    assert!(find("10.0.0.3", None).is_ok() && find("20.0.0.1", Some("Tunnel")).is_ok());
    assert!(find("30.0.0.1", None).is_err());
}
