//! Rules of the operator that hold for whole families of generated [text cases](ipam_tests::script).

use std::fmt::Write as _;

use ipam_tests::script;
use ipnet::Ipv4Net;
use proptest::prelude::*;

const GRACE_SECONDS: u32 = 900;

/// Returns a range that lies in one of the pools of [`beside_disabled_pools`], or contains both.
fn overlapping_range() -> impl Strategy<Value = Ipv4Net> {
    (0..64_u8, 25..=30_u8)
        .prop_map(|(last, length)| Ipv4Net::new_assert([10, 0, 0, last].into(), length).trunc())
}

/// Returns a case that adds disabled pools to an opted-out pool and an ordinary one.
fn beside_disabled_pools(opt_out: &str, disabled: &[(String, Ipv4Net)]) -> String {
    let mut case = format!(
        "node a
         pool kept 10.0.0.0/27 size 29
         pool plain 10.0.0.32/27 size 29
         {opt_out} pool kept
         reservation r 10.0.0.4/31
         block 10.0.0.0/29 a .0=h0:ns/p0@a
         block 10.0.0.16/29 a .0=h1:ns/p1@a
         block 10.0.0.32/29 a .0=h2:ns/p2@a
         step\n"
    );
    for (name, range) in disabled {
        let _ = writeln!(
            case,
            r#"pool {name} {range} disabled
               wait 5s
               expect metric ipam_ippool_available{{ippool="kept"}} 28
               expect metric ipam_ippool_claimed_available{{ippool="kept"}} 12
               expect metric ipam_ippool_available{{ippool="plain"}} 31"#
        );
    }
    case + "wait 15m\nexpect release 10.0.0.32\nexpect held 10.0.0.0 10.0.0.16\n"
}

/// A state of a pod that tries to start.
#[derive(Clone, Debug)]
struct Attempt {
    has_sandbox: bool,
    is_new_pod: bool,
    seconds: u32,
}

fn attempt() -> impl Strategy<Value = Attempt> {
    (any::<bool>(), prop::bool::weighted(0.2), 1..60_u32).prop_map(
        |(has_sandbox, is_new_pod, seconds)| Attempt {
            has_sandbox,
            is_new_pod,
            seconds,
        },
    )
}

/// Returns a case in which pods of one name make these attempts beside the leak of a predecessor.
fn with_attempts(attempts: &[Attempt]) -> String {
    let mut case = String::from(
        "node a
         block 10.0.0.0/30 a .0=side+1:ns/p@a,at=24h
         block 10.0.0.4/30 a .0=net+2:ns/p@a,at=1s
         step
         wait 30s\n",
    );
    let mut age = 0;
    for attempt in attempts {
        if attempt.is_new_pod {
            age = 0;
        }
        let (sandbox, rule) = if attempt.has_sandbox {
            ("sandbox 2 annotated 10.0.0.4", "pod-sandbox-replaced")
        } else {
            ("", "pod-recreated")
        };
        let _ = writeln!(
            case,
            "pod ns/p on a starting created {age}s {sandbox}
             step
             expect explain 10.0.0.0 rule {rule}
             wait {}s",
            attempt.seconds
        );
        age += attempt.seconds;
    }
    let _ = writeln!(
        case,
        "wait {}s
         expect nothing
         wait 1s
         expect release 10.0.0.0
         expect explain 10.0.0.4 verdict in-use",
        GRACE_SECONDS - age - 1
    );
    case
}

/// The alert needs the condition to be false for 15 minutes on end.
#[test]
fn a_lasting_refusal_of_any_release_is_reported_without_a_gap() {
    let minute =
        "wait 1m\nexpect metric ipam_operator_condition{condition=\"WritesPermitted\"} 0\n";
    for (block, refused) in [
        ("a .0=h:ns/gone@a", "block"),
        ("a .0~60s", "block"),
        ("a", "block"),
        ("a", "row a"),
        ("departed", "block"),
        ("departed", "row departed"),
    ] {
        let case = format!(
            "node a
             pool p 10.0.0.0/24 size 30
             pod ns/live on a ips 10.0.0.4
             block 10.0.0.4/30 a .0=live:ns/live@a
             block 10.0.0.0/30 {block}
             fail {refused} 10.0.0.0/30 denied
             step
             wait 15m
             {}expect nothing",
            minute.repeat(60)
        );
        assert_eq!(
            script::World::default().say(&case),
            Ok(()),
            "{block}, {refused}"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn a_disabled_pool_changes_neither_opt_outs_nor_free_addresses_of_others(
        opt_out in "opt-out( config)?",
        disabled in prop::collection::vec(("[amz]", overlapping_range()), 1..4),
    ) {
        let case = beside_disabled_pools(&opt_out, &disabled);
        prop_assert_eq!(script::run(&case), Ok(()), "{}", case);
    }

    #[test]
    fn a_leak_is_due_one_grace_period_after_the_last_new_pod(
        attempts in prop::collection::vec(attempt(), 1..10),
    ) {
        let case = with_attempts(&attempts);
        prop_assert_eq!(script::run(&case), Ok(()), "{}", case);
    }
}
