//! Virtual machines and Services are read again, as pods are.

use super::*;

fn object(name: &str) -> Value {
    json!({"metadata": {"name": name, "namespace": "ns"}})
}

#[tokio::test(start_paused = true)]
async fn the_address_of_a_virtual_machine_is_in_use_if_it_or_its_instance_turns_up() {
    let owner = json!({"namespace": "ns", "pod": "launcher", "node": "n", "vmi-name": "vm"});
    let world = World::new().owners(&[owner]);
    let first = |_: &str| world.clone();
    let outcome = Changing::new(&first, &|_| world.clone()).checked().await;
    assert_eq!(
        outcome.problems,
        [PLANTED[0], "leaked 10.0.0.4", PLANTED[1]]
    );
    for plural in ["virtualmachines", "virtualmachineinstances"] {
        let later = |_| world.clone().with(plural, object("vm"));
        let outcome = Changing::new(&first, &later).checked().await;
        assert_eq!(outcome.problems, PLANTED, "{plural}");
        assert_eq!(outcome.in_use, ["10.0.0.0", "10.0.0.4"], "{plural}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_service_that_turns_up_is_not_gone() {
    let world = World::new().owners(&[json!({"namespace": "ns", "service": "lb"})]);
    let mut service = object("lb");
    service["spec"] = json!({"type": "LoadBalancer"});
    let created = world.clone().with("services", service);
    for (afterwards, is_gone) in [(&world, true), (&created, false)] {
        let first = |_: &str| world.clone();
        let later = |_| afterwards.clone();
        let server = Changing::new(&first, &later);
        for found in [server.checked().await.problems, server.collected().await] {
            let is_found = found.contains(&"service-gone 10.0.0.4".into());
            assert_eq!(is_found, is_gone, "{found:?}");
        }
    }
}
