//! Which pools the selectors of nodes and namespaces leave to a request.

use super::*;

#[test]
fn selectors_and_requests_in_both_families() {
    type Case = (
        bool,
        &'static str,
        &'static str,
        &'static [usize],
        Option<&'static [&'static str]>,
    );
    let rows: [Case; 14] = [
        (true, "", "", &[], Some(&["p1", "p2"])),
        (true, "", "", &[1], Some(&["p1"])),
        (true, "foo=='bar'", "foo!='bar'", &[], Some(&["p1"])),
        (true, "foo=='bar'", "foo!='bar'", &[1], Some(&["p1"])),
        (true, "foo!='bar'", "all()", &[], Some(&["p2"])),
        (true, "foo!='bar'", "", &[1], Some(&["p1"])),
        (true, "foo=='bar'", "", &[2], Some(&["p2"])),
        (false, "", "", &[], Some(&["p2"])),
        (false, "", "", &[1], None),
        (false, "", "", &[2], Some(&["p2"])),
        (false, "", "foo=='bar'", &[], Some(&["p2"])),
        (false, "", "foo=='bar'", &[2], Some(&["p2"])),
        (false, "", "foo!='bar'", &[], None),
        (false, "", "foo!='bar'", &[2], Some(&["p2"])),
    ];
    for (family, one, two, asked) in [
        (
            Family::V4,
            "10.0.0.1/24",
            "20.0.0.0/24",
            ["10.0.0.0/24", "20.0.0.0/24"],
        ),
        (
            Family::V6,
            "5001:0000:0000:001a:0000:0000:0000:0000/64",
            "5001:0:0:1b::/64",
            ["5001:0:0:1a::/64", "5001:0:0:1b::/64"],
        ),
    ] {
        for (i, (on, s1, s2, named, want)) in rows.iter().enumerate() {
            let pools = [
                (
                    "p1",
                    Pool {
                        disabled: !on,
                        node_selector: (*s1).into(),
                        ..plain(one)
                    },
                ),
                (
                    "p2",
                    Pool {
                        node_selector: (*s2).into(),
                        ..plain(two)
                    },
                ),
            ];
            let named: Vec<&str> = named.iter().map(|n| asked[n - 1]).collect();
            let got = claim(
                &pools,
                &Request {
                    node: "foo=bar",
                    named: &named,
                    family,
                    ..ASK
                },
            )
            .ok();
            let got = got.as_ref().map(|c| names(&c.pools));
            assert_eq!(got.as_deref(), *want, "row {i} {family:?}");
        }
    }
}

#[test]
fn namespace_and_node_selectors() {
    let env = "environment=='production'";
    for (node_sel, node, ns_sel, ns, want) in [
        ("", "", "", "", true),
        ("", "", env, "environment=production", true),
        ("", "", env, "environment=development", false),
        (
            "zone=='us-west'",
            "zone=us-west",
            env,
            "environment=production",
            true,
        ),
        (
            "zone=='us-west'",
            "zone=us-west",
            env,
            "environment=development",
            false,
        ),
        (
            "zone=='us-west'",
            "zone=us-east",
            env,
            "environment=production",
            false,
        ),
        (
            "",
            "",
            "environment=='production' && tier=='frontend'",
            "environment=production,tier=frontend",
            true,
        ),
        (
            "",
            "",
            "environment=='production' && tier=='frontend'",
            "environment=production,tier=backend",
            false,
        ),
    ] {
        let pools = [(
            "p",
            Pool {
                node_selector: node_sel.into(),
                namespace_selector: ns_sel.into(),
                ..plain("10.0.0.0/24")
            },
        )];
        assert_eq!(
            claim(
                &pools,
                &Request {
                    node,
                    namespace: Some(ns),
                    ..ASK
                }
            )
            .is_ok(),
            want,
            "{node_sel} {node} {ns_sel} {ns}"
        );
    }
    let sel = |s: &str, cidr: &str| Pool {
        namespace_selector: s.into(),
        ..plain(cidr)
    };
    let pools = [
        ("a", sel(env, "10.0.0.0/24")),
        ("b", sel("environment=='development'", "10.1.0.0/24")),
        ("c", plain("10.2.0.0/24")),
    ];
    assert_eq!(
        taken(
            &pools,
            &Request {
                namespace: Some("environment=production"),
                ..ASK
            }
        ),
        ["a", "c"]
    );
    assert_eq!(
        taken(
            &pools,
            &Request {
                namespace: Some("environment=production"),
                named: &["10.1.0.0/24"],
                ..ASK
            }
        ),
        ["b"],
        "a request overrides"
    );
    let pools = [
        ("has", sel("has(region)", "10.0.0.0/24")),
        ("none", plain("10.1.0.0/24")),
        ("not", sel("!has(region)", "10.2.0.0/24")),
    ];
    assert_eq!(
        taken(&pools, &ASK),
        ["none", "not"],
        "no namespace: no labels"
    );
    let claim = claim(&pools, &ASK).expect("qualified");
    assert_eq!(
        claim.not_taken,
        [(
            "has".to_owned(),
            "its namespace selector does not select the namespace"
        )]
    );
}

#[test]
fn what_does_not_qualify() {
    let broken = |node: &str, ns: &str| {
        [(
            "p",
            Pool {
                node_selector: node.into(),
                namespace_selector: ns.into(),
                ..plain("10.0.0.0/24")
            },
        )]
    };
    assert!(matches!(
        claim(&broken("x ==", ""), &ASK),
        Err(PoolError::BadSelector(..))
    ));
    assert!(matches!(
        claim(&broken("", "x =="), &ASK),
        Err(PoolError::BadSelector(..))
    ));
    let manual = [(
        "m",
        Pool {
            manual: true,
            ..plain("10.0.0.0/24")
        },
    )];
    assert!(matches!(claim(&manual, &ASK), Err(PoolError::NoneForNode(host)) if host == "host-a"));
    assert_eq!(
        taken(
            &manual,
            &Request {
                named: &["10.0.0.0/24"],
                ..ASK
            }
        ),
        ["m"]
    );
    let sized = |n| Pool {
        block_size: n,
        ..plain("10.0.0.0/24")
    };
    let reserve = Some((3, 1));
    assert!(matches!(
        claim(&[("p", sized(30))], &Request { reserve, ..ASK }),
        Err(PoolError::NoQualifiedPool(_))
    ));
    let two = [
        ("p", sized(26)),
        (
            "q",
            Pool {
                block_size: 31,
                ..plain("20.0.0.0/24")
            },
        ),
    ];
    assert_eq!(taken(&two, &Request { reserve, ..ASK }), ["p"]);
    assert_eq!(
        claim(
            &two,
            &Request {
                reserve,
                named: &["20.0.0.0/24"],
                ..ASK
            }
        ),
        Err(PoolError::Unknown(net("20.0.0.0/24")))
    );
    assert_eq!(
        claim(
            &two,
            &Request {
                reserve: Some((0, 0)),
                ..ASK
            }
        ),
        Err(PoolError::EmptyReserve)
    );
    let with_bad = claim(
        &[("p", plain("10.0.0.0/24")), ("bad", plain("rubbish"))],
        &ASK,
    )
    .expect("an undecodable pool does not prevent assignments");
    assert_eq!(
        (names(&with_bad.pools), with_bad.not_taken),
        (vec!["p"], vec![("bad".to_owned(), "its CIDR is invalid")])
    );
    assert_eq!(
        claim(
            &two,
            &Request {
                named: &["10.0.0.0/24", "40.0.0.0/24"],
                ..ASK
            }
        ),
        Err(PoolError::Unknown(net("40.0.0.0/24")))
    );
    assert_eq!(
        claim(
            &two,
            &Request {
                named: &["fd00::/64"],
                ..ASK
            }
        ),
        Err(PoolError::WrongFamily(net("fd00::/64"), 4))
    );
    assert!(matches!(
        claim(&[("six", plain("fd00::/112"))], &ASK),
        Err(PoolError::NoQualifiedPool(_))
    ));
}
