//! Changes of the stored configuration.

use super::*;

#[test]
fn stores_and_reads_the_configuration() {
    let lab = Lab::default();
    let config = Config {
        strict_affinity: true,
        auto_allocate_blocks: false,
        max_blocks_per_host: 7,
        vm_address_persistence: false,
        cooldown_seconds: 30,
    };
    assert!(
        block_on(lab.ipam.get_config_on_windows()).is_err(),
        "strict affinity is off"
    );
    block_on(lab.ipam.set_config(&config)).expect("stored");
    assert_eq!(block_on(lab.ipam.get_config()), Ok(config.clone()));
    assert_eq!(
        block_on(lab.ipam.get_config_on_windows()),
        Ok(config.clone())
    );
    let row = lab.store.rows::<ConfigKind>();
    let writes = || {
        lab.store
            .requests()
            .into_iter()
            .filter(|((verb, _), _)| !matches!(verb, Verb::Get | Verb::List))
            .collect::<Vec<_>>()
    };
    let before = writes();
    assert_eq!(before, [((Verb::Create, "IPAMConfig"), 1)]);
    block_on(lab.ipam.set_config(&config)).expect("unchanged");
    assert_eq!(writes(), before, "nothing was written");
    let wrong = Config {
        strict_affinity: false,
        ..config
    };
    assert!(matches!(
        block_on(lab.ipam.set_config(&wrong)),
        Err(Error::InvalidConfig(_))
    ));
    assert_eq!((lab.store.rows::<ConfigKind>(), writes()), (row, before));
}

#[test]
fn does_not_overwrite_a_concurrent_change_of_the_configuration() {
    let lab = Lab::default();
    lab.strict(true);
    let wanted = Config {
        strict_affinity: true,
        max_blocks_per_host: 7,
        ..Config::default()
    };
    let mut set = pin!(lab.ipam.set_config(&wanted));
    // The call has read the configuration and is about to write.
    go(&mut set, 2);
    lab.config(|c| c.cooldown_seconds = 60);
    let theirs = lab.store.rows::<ConfigKind>();
    assert_eq!(block_on(set), Err(Error::Store(StoreError::Conflict)));
    assert_eq!(lab.store.rows::<ConfigKind>(), theirs);
}
