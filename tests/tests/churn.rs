//! Memory use under node and pod churn with a simulated clock: remembered state must not grow.

use std::fmt::Write as _;

use ipam_tests::script::World;

/// Returns the resident memory of this process in bytes.
fn resident() -> u64 {
    let text = std::fs::read_to_string("/proc/self/statm").expect("Linux");
    text.split_whitespace()
        .nth(1)
        .and_then(|pages| pages.parse::<u64>().ok())
        .expect("pages")
        * 4096
}

/// Every half hour a node joins with eight blocks of leaked, used and cooling addresses of new
/// pods, and another node departs.
#[test]
#[ignore = "needs optimisation"]
fn memory_does_not_grow_over_days_of_churn() {
    let mut world = World::default();
    world
        .say("node stays\npool p 10.0.0.0/8\ncooldown 120\nrate 0 1")
        .expect("valid");
    let mut after = Vec::new();
    // Runs for several days, so that growth stands out from memory that the allocator retains.
    for half_hour in 0..48 * 4 {
        let mut lines = format!("node n{half_hour}\n");
        for b in 0..8 {
            let block = format!("10.{}.{}.0/28", half_hour % 200, b * 2);
            let _ = write!(lines, "block {block} n{half_hour}");
            for o in 0..12 {
                let _ = write!(
                    lines,
                    " .{o}=h-{half_hour}-{b}-{o}:ns/p-{half_hour}-{b}-{o}@n{half_hour}"
                );
            }
            lines.push('\n');
            for o in (0..12).step_by(3) {
                let _ = writeln!(
                    lines,
                    "pod ns/p-{half_hour}-{b}-{o} on n{half_hour} ips 10.{}.{}.{o}",
                    half_hour % 200,
                    b * 2
                );
            }
        }
        world.say(&lines).expect("valid");
        world.say("step\nwait 16m\nwait 14m").expect("valid");
        if half_hour >= 2 {
            let old = half_hour - 2;
            let mut gone = format!("node n{old} gone\n");
            for b in 0..8 {
                for o in (0..12).step_by(3) {
                    let _ = writeln!(gone, "pod ns/p-{old}-{b}-{o} gone");
                }
            }
            world.say(&gone).expect("valid");
            world.say("step\nwait 3m\nwait 3m").expect("valid");
        }
        world.forget_events();
        if half_hour % 48 == 47 {
            // The length of the debug text measures all remembered state, whatever collection holds
            // it.
            let remembered = format!("{:?}", world.operator.ledger).len();
            after.push((
                resident(),
                world.operator.view.cache.blocks().count(),
                world.operator.ledger.leaks().count(),
                remembered,
            ));
        }
    }
    println!("{after:?}");
    let (first, last) = (after[0], after[after.len() - 1]);
    assert_eq!(
        (first.1, first.2),
        (last.1, last.2),
        "the number of blocks and leaks must not change between days"
    );
    assert!(
        last.3 < first.3 + first.3 / 20,
        "the remembered state grew from {} to {}",
        first.3,
        last.3
    );
    assert!(
        last.0 < first.0 + first.0 / 10 + (4 << 20),
        "memory grew from {} to {}",
        first.0,
        last.0
    );
}

/// Audit mode remembers each reported action once, for as long as it could be reported again.
#[test]
fn forgets_actions_shown_in_audit_mode_with_their_objects() {
    let mut world = World::default();
    let mut shown = |lines: &str, want: usize| {
        world.say(lines).unwrap_or_else(|e| panic!("{e}"));
        assert_eq!(world.operator.ledger.shown(), want, "{lines}");
    };
    shown("mode audit\ncooldown 60\nnode a\npool p 10.0.0.0/16", 0);
    shown(
        "block 10.0.0.0/30 a .0=h0:ns/p0@a .1=h1:ns/p1@a .2~2m\nstep\nexpect collect-cold \
         10.0.0.0/30",
        1,
    );
    shown("wait 15m\nexpect release 10.0.0.0 10.0.0.1", 3);
    // The address is no longer leaked: a later leak of it is a new decision.
    shown("pod ns/p0 on a ips 10.0.0.0\nstep\nexpect nothing", 2);
    shown("pod ns/p0 gone\nstep\nwait 15m\nexpect release 10.0.0.0", 3);
    // A new sequence number is a new allocation, and replaces the remembered one.
    for number in 2..9 {
        shown(
            &format!(
                "block 10.0.0.0/30 a .0=h0:ns/p0@a#{number} .1=h1:ns/p1@a\nstep\nwait 16m\nexpect \
                 release 10.0.0.0"
            ),
            3,
        );
    }
    // An affinity without a block, of a departed node; then the affinity is deleted, then the
    // block.
    shown(
        "row gone 10.0.0.8/30\nstep\nexpect release-block 10.0.0.8/30",
        4,
    );
    shown("row gone 10.0.0.8/30 gone\nstep\nexpect nothing", 3);
    shown("block 10.0.0.0/30 gone\nstep\nexpect nothing", 0);
}
