//! Names and addresses, as functions of numbers.
//!
//! The names of pods, handles and nodes have a fixed length, and are sorted like their numbers.

use std::net::Ipv4Addr;

use fastrand::Rng;

use super::text::Text;

/// Number of addresses of a block.
pub const BLOCK_SIZE: u32 = 64;
/// Number of blocks of a node.
pub const BLOCKS_PER_NODE: u32 = 4;
/// Number of pods of a namespace.
pub const PODS_PER_NAMESPACE: u32 = 2000;
const PODS_PER_APP: u32 = 20;
/// The only pool.
pub const POOL: &str = "10.0.0.0/10";
/// Start of the name of every handle.
pub const HANDLE_PREFIX: &str = "k8s-pod-network.";
/// A prime that is larger than any number of pods.
const SCATTER: u64 = 2_654_435_761;

/// Returns another number below `count` for each of them, so that the lists of pods and of blocks
/// have unrelated orders.
pub fn scattered(number: u32, count: u32) -> u32 {
    (u64::from(number) * SCATTER % u64::from(count)) as u32
}

/// A pod with its address and its handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sandbox {
    /// Number of the pod, which its replacement inherits.
    pub number: u32,
    /// Number of pods that had this number before.
    pub generation: u16,
    /// Position of the address in the pool.
    pub offset: u32,
}

impl Sandbox {
    pub fn block(self) -> u32 {
        self.offset / BLOCK_SIZE
    }

    pub fn ordinal(self) -> u32 {
        self.offset % BLOCK_SIZE
    }

    pub fn node(self) -> u32 {
        self.block() / BLOCKS_PER_NODE
    }

    /// Returns a number that no other sandbox has.
    pub fn seed(self) -> u64 {
        (u64::from(self.generation) << 32) | u64::from(self.number)
    }

    pub fn namespace(self) -> Text {
        namespace(self.number / PODS_PER_NAMESPACE)
    }

    pub fn app(self) -> Text {
        Text::new("service-").digits::<10>(self.number / PODS_PER_APP, 6)
    }

    fn hash_of_app(self) -> u64 {
        Rng::with_seed(u64::from(self.number / PODS_PER_APP)).u64(..)
    }

    /// Returns the hash of the pod's template.
    pub fn hash(self) -> Text {
        Text::new("").digits::<16>(self.hash_of_app(), 10)
    }

    pub fn pod_name(self) -> Text {
        let replica_set = self.app().then("-").digits::<16>(self.hash_of_app(), 10);
        let replica = replica_set
            .then("-")
            .digits::<10>(self.number % PODS_PER_APP, 2);
        replica.digits::<16>(self.generation, 3)
    }

    pub fn container(self) -> Text {
        let mut random = Rng::with_seed(self.seed());
        let start = Text::new("")
            .digits::<16>(self.number, 8)
            .digits::<16>(random.u64(..), 8);
        (0..3).fold(start, |text, _| text.digits::<16>(random.u64(..), 16))
    }

    pub fn handle(self) -> String {
        format!("{HANDLE_PREFIX}{}", self.container())
    }
}

/// Returns the number of the only pod that may have this name.
pub fn number_of_pod(name: &str) -> Option<usize> {
    let parts: Vec<&str> = name.split('-').collect();
    let app: usize = parts.get(1)?.get(..6)?.parse().ok()?;
    let replica: usize = parts.get(3)?.get(..2)?.parse().ok()?;
    Some(app * PODS_PER_APP as usize + replica)
}

/// Returns the number of the only pod whose handle may have this name.
pub fn number_of_handle(name: &str) -> Option<usize> {
    usize::from_str_radix(name.strip_prefix(HANDLE_PREFIX)?.get(..8)?, 16).ok()
}

/// Returns the number of the only block that may have this name.
pub fn number_of_block(name: &str) -> Option<usize> {
    let first: Ipv4Addr = name.strip_suffix("-26")?.replace('-', ".").parse().ok()?;
    let offset = first.to_bits().checked_sub(address(0).to_bits())?;
    Some((offset / BLOCK_SIZE) as usize)
}

/// Returns the number of the only node that may have this name.
pub fn number_of_node(name: &str) -> Option<u32> {
    let (hundreds, rest) = name.strip_prefix("ip-172-16-")?.get(..7)?.split_once('-')?;
    let number = |text: &str| text.parse::<u32>().ok()?.checked_sub(100);
    Some(number(hundreds)? * 100 + number(rest)?)
}

pub fn namespace(number: u32) -> Text {
    Text::new("team-").digits::<10>(number, 4)
}

pub fn node(number: u32) -> Text {
    let start = Text::new("ip-172-16-").number(100 + number / 100).then("-");
    start
        .number(100 + number % 100)
        .then(".eu-central-1.compute.internal")
}

/// Returns the address of a node.
pub fn host(number: u32) -> Text {
    let start = Text::new("172.16.").number(100 + number / 100).then(".");
    start.number(100 + number % 100)
}

/// Returns the address at a position in the pool.
pub fn address(offset: u32) -> Ipv4Addr {
    Ipv4Addr::from_bits((10 << 24) + offset)
}

pub fn address_text(offset: u32) -> Text {
    let [first, rest @ ..] = address(offset).octets();
    let start = Text::new("").number(first);
    rest.into_iter()
        .fold(start, |text, octet| text.then(".").number(octet))
}

pub fn cidr(block: u32) -> Text {
    address_text(block * BLOCK_SIZE).then("/26")
}

/// Returns the UID of an object of a kind.
pub fn uid(kind: &str, seed: u64) -> Text {
    let mut random = Rng::with_seed(seed ^ ((kind.len() as u64) << 56));
    let start = Text::new("").digits::<16>(random.u64(..), 8);
    let group = |text: Text, width| text.then("-").digits::<16>(random.u64(..), width);
    [4, 4, 4, 12].into_iter().fold(start, group)
}
