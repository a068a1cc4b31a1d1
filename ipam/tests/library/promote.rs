//! Promotion of the alternate owner of addresses when a VM migrates.

use futures::executor::block_on;
use ipam::handle_ids;
use ipam::mem::Verb;
use ipam::model::BlockKind;
use ipam::owners::{OwnerRef, OwnerUpdate, Side};
use ipam::{AutoAssign, Family, HandleId, Use};
use ipam::{Error, StoreError};
use ipam_accounting::facts::Attrs;
use ipam_lab::faulty::row_name;
use ipam_lab::{Lab, net};
use std::net::IpAddr;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

fn pod(name: &str) -> Attrs {
    [
        ("pod".into(), format!("virt-launcher-{name}")),
        ("namespace".into(), "test-ns".into()),
    ]
    .into()
}

fn set(name: &str) -> Side {
    Side {
        set: Some(pod(name)),
        ..Side::default()
    }
}

fn clear() -> Side {
    Side {
        clear: true,
        ..Side::default()
    }
}

struct Vm {
    lab: Lab,
    handle: String,
    ips: Vec<IpAddr>,
}

impl Vm {
    /// Creates a VM with an address of each family: the source is the active owner, the target the
    /// alternate.
    fn new(network: &str) -> Self {
        let lab = Lab::new(&["10.0.0.0/24", "fd80:24e2:f998:72d6::/120"], &["n"]);
        let handle = handle_ids::vm(network, "test-ns", "test-vm").expect("short");
        let args = AutoAssign::new("n", Use::Workload)
            .v4(1)
            .v6(1)
            .handle(&handle)
            .attrs(pod("source"));
        let got = lab
            .assign(&args.pools(Family::V4, &[net("10.0.0.0/24")]))
            .expect("assigned");
        let ips = [got.v4, got.v6]
            .into_iter()
            .flatten()
            .map(|g| g.ips[0].addr())
            .collect();
        let vm = Self { lab, handle, ips };
        vm.each(Side::default(), set("target"));
        vm
    }

    fn each(&self, active: Side, alternate: Side) {
        let update = OwnerUpdate { active, alternate };
        self.ips.iter().for_each(|ip| {
            block_on(
                self.lab
                    .ipam
                    .set_owner_attributes(*ip, &self.handle, &update),
            )
            .expect("set")
        });
    }

    fn promote(&self) -> Result<(), Error> {
        let target = OwnerRef {
            namespace: "test-ns".into(),
            name: "virt-launcher-target".into(),
        };
        block_on(self.lab.ipam.promote(&self.handle, &target))
    }

    fn assert_owners(&self, active: &Attrs, alternate: &Attrs) {
        for ip in &self.ips {
            let now = block_on(self.lab.ipam.assignment_attributes(*ip)).expect("assigned");
            assert_eq!((&now.active, &now.alternate), (active, alternate), "{ip}");
        }
    }
}

#[test]
fn the_target_becomes_active_and_the_source_alternate() {
    for network in ["", "multus-net1"] {
        let vm = Vm::new(network);
        vm.promote().expect("promoted");
        vm.assert_owners(&pod("target"), &pod("source"));
        let before = vm.lab.block_of(vm.ips[0]);
        vm.promote().expect("promoted again");
        assert_eq!(vm.lab.block_of(vm.ips[0]), before, "nothing was written");
    }
}

/// The block that cannot be read has the other address of the VM.
#[test]
fn a_vm_is_not_promoted_partly_while_a_block_cannot_be_read() {
    let vm = Vm::new("");
    let second = vm.lab.block_of(vm.ips[1]).cidr;
    let error = StoreError::Unavailable("no response".into());
    vm.lab
        .faulty
        .fail_reading(row_name::<BlockKind>(&second), error.clone());
    assert_eq!(vm.promote(), Err(Error::Store(error)));
    let first = block_on(vm.lab.ipam.assignment_attributes(vm.ips[0]));
    assert_eq!(first.expect("assigned").active, pod("source"));
}

#[test]
fn refuses_a_promotion_without_the_expected_alternate_owner() {
    let vm = Vm::new("");
    vm.each(Side::default(), clear());
    assert_eq!(vm.promote(), Err(Error::NoAlternateOwner(vm.ips[0])));
    vm.each(Side::default(), set("unexpected"));
    assert_eq!(vm.promote(), Err(Error::OtherAlternateOwner(vm.ips[0])));
    vm.assert_owners(&pod("source"), &pod("unexpected"));
    block_on(vm.lab.ipam.release_by_handle(&HandleId::new(&vm.handle))).expect("released");
    assert_eq!(
        vm.promote(),
        Err(Error::HandleNotFound(ipam::HandleId::new(&vm.handle)))
    );
}

#[test]
fn promotes_without_a_source_and_completes_an_interrupted_promotion() {
    let vm = Vm::new("");
    vm.each(clear(), Side::default());
    vm.promote().expect("promoted");
    vm.assert_owners(&pod("target"), &Attrs::new());
    let vm = Vm::new("");
    let swapped = OwnerUpdate {
        active: set("target"),
        alternate: set("source"),
    };
    block_on(
        vm.lab
            .ipam
            .set_owner_attributes(vm.ips[0], &vm.handle, &swapped),
    )
    .expect("set");
    vm.promote().expect("completed");
    vm.assert_owners(&pod("target"), &pod("source"));
}

/// Promotes the target while another process changes the active owner of the first address
/// `changes` times, each time between the read and the write.
fn promote_amid_changes(vm: &Vm, mut changes: usize) -> Result<(), Error> {
    let target = OwnerRef {
        namespace: "test-ns".into(),
        name: "virt-launcher-target".into(),
    };
    let reads = || {
        vm.lab
            .store
            .requests()
            .get(&(Verb::Get, "IPAMBlock"))
            .copied()
            .unwrap_or(0)
    };
    let cidr = vm.lab.block_of(vm.ips[0]).cidr;
    let before = reads();
    // One read of each block to find the addresses, one read to check, two requests to write.
    let mut due = before + vm.ips.len() as u64 + 1;
    let mut call = pin!(vm.lab.ipam.promote(&vm.handle, &target));
    loop {
        if let Poll::Ready(done) = call.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return done;
        }
        if reads() == due && changes > 0 {
            let mut block = vm.lab.block(&cidr.to_string()).expect("found");
            let entry = block.attributes_of(vm.ips[0]).expect("assigned").clone();
            block
                .update_ownership(
                    vm.ips[0],
                    ipam::Attribute {
                        active: pod(&format!("other-{changes}")),
                        ..entry
                    },
                )
                .expect("assigned");
            vm.lab.put::<BlockKind>(cidr, block);
            due += 3;
            changes -= 1;
        }
    }
}

#[test]
fn retries_up_to_five_times_if_the_owners_change() {
    let vm = Vm::new("");
    promote_amid_changes(&vm, 4).expect("at the fifth attempt");
    let now = block_on(vm.lab.ipam.assignment_attributes(vm.ips[0])).expect("assigned");
    assert_eq!((now.active, now.alternate), (pod("target"), pod("other-1")));
    let vm = Vm::new("");
    let refused = promote_amid_changes(&vm, 5);
    assert!(
        matches!(refused, Err(Error::OtherOwner(ip, "active")) if ip == vm.ips[0]),
        "{refused:?}"
    );
    let now = block_on(vm.lab.ipam.assignment_attributes(vm.ips[0])).expect("assigned");
    assert_eq!((now.active, now.alternate), (pod("other-1"), pod("target")));
}
