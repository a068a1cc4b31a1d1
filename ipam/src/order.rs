//! Order in which a host searches the blocks of a pool.

use ipam_accounting::set::{addr_at, number};
use ipnet::IpNet;

use crate::ids::BlockCidr;

/// Iterator over all blocks of a pool, each exactly once.
///
/// The first block depends on the name of the host, and the order wraps around at the end of the
/// pool. Processes of one host therefore try the same blocks and share them instead of claiming
/// several, while different hosts start at different places and rarely compete.
#[derive(Clone, Debug)]
pub struct BlockOrder {
    pool: IpNet,
    block_size: u8,
    count: u128,
    next: u128,
    left: u128,
}

/// Hashes bytes to an evenly distributed number.
fn hash_evenly(bytes: impl IntoIterator<Item = u8>) -> u128 {
    let mut h: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    for b in bytes {
        h = (h ^ u128::from(b)).wrapping_mul(0x0100_0000_0000_0000_0000_013b);
    }
    h ^= h >> 64;
    h = h.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    h ^ (h >> 67)
}

impl BlockOrder {
    /// Creates the order for a host.
    ///
    /// For blocks of a single address, the start depends on `nonce` instead of the host. Otherwise
    /// every call would first pass all addresses that the host has already taken.
    pub fn new(pool: IpNet, block_size: u8, host: &str, nonce: i64) -> Self {
        let fits = block_size >= pool.prefix_len() && block_size <= pool.max_prefix_len();
        let count = if fits {
            // The blocks of single addresses in `::/0` are one too many, so the last is left out.
            1u128
                .checked_shl(u32::from(block_size - pool.prefix_len()))
                .unwrap_or(u128::MAX)
        } else {
            0
        };
        let pool = pool.trunc();
        let single = block_size == pool.max_prefix_len();
        let text = if single {
            format!("{pool} {nonce}")
        } else {
            format!("{pool} {block_size} {host}")
        };
        let next = if count == 0 {
            0
        } else {
            hash_evenly(text.bytes()) % count
        };
        Self {
            pool,
            block_size,
            count,
            next,
            left: count,
        }
    }

    /// Returns the position of a block in this order, counted from the next block of the iterator.
    pub fn place(&self, block: BlockCidr) -> u128 {
        let index = self.index_of(number(block.net().network()));
        if index >= self.next {
            index - self.next
        } else {
            self.count - (self.next - index)
        }
    }

    /// Returns those of the `sorted` items whose block lies in the pool, in this order. They are
    /// sorted by their blocks, so no other item is visited.
    pub(crate) fn arrange<'a, T>(
        &self,
        sorted: &'a [T],
        block: fn(&T) -> BlockCidr,
    ) -> impl Iterator<Item = &'a T> + use<'a, T> {
        let net = |item: &T| block(item).net();
        let from_pool = &sorted[sorted.partition_point(|item| net(item) < self.pool)..];
        let in_pool =
            &from_pool[..from_pool.partition_point(|item| self.pool.contains(&net(item)))];
        let is_before_start = |item: &T| self.index_of(number(net(item).network())) < self.next;
        let (before_start, from_start) = in_pool.split_at(in_pool.partition_point(is_before_start));
        from_start.iter().chain(before_start)
    }

    /// Returns the number of blocks of the pool.
    pub(crate) fn blocks(&self) -> u128 {
        self.count
    }

    /// Returns the index in the pool of the next block of the iterator.
    pub(crate) fn start(&self) -> u128 {
        self.next
    }

    fn host_bits(&self) -> u32 {
        u32::from(self.pool.max_prefix_len().saturating_sub(self.block_size))
    }

    /// Returns the index in the pool of the block that contains the address with this number.
    pub(crate) fn index_of(&self, address: u128) -> u128 {
        let offset = address.saturating_sub(number(self.pool.network()));
        offset.checked_shr(self.host_bits()).unwrap_or(0)
    }

    /// Returns the block with this index in the pool.
    pub(crate) fn block(&self, index: u128) -> Option<BlockCidr> {
        let offset = index.checked_shl(self.host_bits()).unwrap_or(0);
        let net = IpNet::new(addr_at(self.pool, offset)?, self.block_size);
        BlockCidr::new(net.ok()?).ok()
    }

    /// Skips the blocks between the last returned one and the one that contains the address with
    /// this number. Does not wrap around: after the end of the pool, the order continues with its
    /// first block.
    pub(crate) fn skip_to(&mut self, address: u128) {
        if self.count == 0 {
            return;
        }
        let index = self.index_of(address).min(self.count);
        // The number of the block after the last returned one, not wrapped around.
        let next = if self.next == 0 {
            self.count
        } else {
            self.next
        };
        let skipped = index.saturating_sub(next).min(self.left);
        self.next = (next + skipped) % self.count;
        self.left -= skipped;
    }

    /// Creates an iterator over the blocks of a CIDR in ascending order, for claims of whole CIDRs.
    pub fn ascending(cidr: IpNet, block_size: u8) -> Self {
        Self {
            next: 0,
            ..Self::new(cidr, block_size, "", 0)
        }
    }
}

impl Iterator for BlockOrder {
    type Item = BlockCidr;

    fn next(&mut self) -> Option<BlockCidr> {
        if self.left == 0 {
            return None;
        }
        self.left -= 1;
        let block = self.block(self.next);
        self.next = (self.next + 1) % self.count;
        block
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn net(s: &str) -> IpNet {
        s.parse().expect("a CIDR")
    }

    #[test]
    fn each_block_once_and_then_the_end() {
        for (pool, size, count) in [
            ("10.10.0.0/24", 26, 4),
            ("fd80:24e2:f998:72d6::/120", 122, 4),
            ("10.10.0.0/16", 20, 16),
            ("fd80:24e2:f998:72d6::/114", 116, 4),
            ("10.10.0.0/24", 32, 256),
            ("fd80:24e2:f998:72d6::/120", 128, 256),
        ] {
            let mut order = BlockOrder::new(net(pool), size, "testHost", 7);
            let blocks: Vec<BlockCidr> = order.by_ref().collect();
            assert_eq!(
                (blocks.len(), blocks.iter().collect::<BTreeSet<_>>().len()),
                (count, count),
                "{pool}"
            );
            assert!(blocks.iter().all(|b| net(pool).contains(&b.net())));
            assert!(
                order.next().is_none() && order.next().is_none(),
                "stays ended"
            );
            let numbers: Vec<u128> = blocks.iter().map(|b| number(b.net().network())).collect();
            let step = u128::from(blocks[0].size());
            let order = BlockOrder::new(net(pool), size, "testHost", 7);
            assert!((0..).zip(&blocks).all(|(i, b)| order.place(*b) == i));
            let jumps = numbers.windows(2).filter(|w| w[0] + step != w[1]).count();
            assert!(jumps <= 1, "consecutive modulo the pool");
        }
    }

    #[test]
    fn stable_per_host_and_spread() {
        let pool = net("10.0.0.0/8");
        let first = |host: &str, size, nonce| BlockOrder::new(pool, size, host, nonce).next();
        assert_eq!(first("a", 26, 1), first("a", 26, 2));
        let starts: BTreeSet<_> = (0..1000)
            .map(|n| first(&format!("node-{n}"), 26, 0))
            .collect();
        assert!(starts.len() > 990, "{}", starts.len());
        // The starts are spread over the pool: each sixteenth of the pool contains at least one.
        let sixteenths: BTreeSet<u128> = starts
            .iter()
            .flatten()
            .map(|b| (number(b.net().network()) >> 20) & 15)
            .collect();
        assert_eq!(sixteenths.len(), 16);
        assert_ne!(
            first("a", 32, 1),
            first("a", 32, 2),
            "single addresses start anywhere"
        );
    }

    #[test]
    fn skipping_leaves_out_exactly_the_blocks_in_between() {
        let pool = net("10.0.0.0/24");
        for host in ["a", "b", "c", "d", "e"] {
            let all: Vec<BlockCidr> = BlockOrder::new(pool, 28, host, 0).collect();
            for (at, to) in (0..16).flat_map(|at| (0..=16u128).map(move |to| (at, to))) {
                let mut order = BlockOrder::new(pool, 28, host, 0);
                let last = order.nth(at).expect("one of 16");
                order.skip_to(number(pool.network()) + to * 16);
                let before = |block: &&BlockCidr| {
                    let place = |block: BlockCidr| {
                        (number(block.net().network()) - number(pool.network())) / 16
                    };
                    place(**block) > place(last) && place(**block) < to
                };
                let want: Vec<BlockCidr> = all[at + 1..]
                    .iter()
                    .filter(|b| !before(b))
                    .copied()
                    .collect();
                assert_eq!(order.collect::<Vec<_>>(), want, "{host} {at} {to}");
            }
        }
    }

    #[test]
    fn arranging_equals_filtering_and_sorting() {
        let mut all = Vec::new();
        for (around, size) in [
            ("10.0.0.0/22", 23),
            ("10.0.0.0/22", 26),
            ("10.0.0.0/22", 28),
            ("10.0.1.0/26", 30),
            ("::a00:100/120", 124),
        ] {
            all.extend(BlockOrder::ascending(net(around), size));
        }
        all.sort();
        for (pool, size, count) in [
            ("10.0.0.0/24", 28, 20),
            ("10.0.1.0/24", 28, 36),
            ("10.0.4.0/24", 28, 0),
            ("::a00:100/121", 124, 8),
        ] {
            for host in ["a", "b", "c", "d", "e"] {
                let order = BlockOrder::new(net(pool), size, host, 0);
                let mut want = all.clone();
                want.retain(|block| net(pool).contains(&block.net()));
                want.sort_by_key(|block| order.place(*block));
                assert_eq!(want.len(), count, "{pool}");
                let arranged = order.arrange(&all, |block| *block).copied();
                assert_eq!(arranged.collect::<Vec<_>>(), want, "{pool} {host}");
            }
        }
    }

    #[test]
    fn ascending_and_nothing_of_what_does_not_fit() {
        let blocks: Vec<String> = BlockOrder::ascending(net("10.0.0.0/24"), 26)
            .map(|b| b.to_string())
            .collect();
        assert_eq!(
            blocks,
            [
                "10.0.0.0/26",
                "10.0.0.64/26",
                "10.0.0.128/26",
                "10.0.0.192/26"
            ]
        );
        assert_eq!(BlockOrder::ascending(net("10.0.0.0/27"), 26).count(), 0);
        let mut huge = BlockOrder::new(net("fd00::/8"), 122, "a", 0);
        assert!(
            huge.next()
                .is_some_and(|b| net("fd00::/8").contains(&b.net()))
        );
    }
}
