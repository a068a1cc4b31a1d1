//! The prefix lengths that blocks or pools have, so that those around an address are found without
//! trying every length.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;

/// Number of blocks with each prefix length, by address family.
#[derive(Debug, Default)]
pub(crate) struct PrefixLengths {
    v4: BTreeMap<u8, u32>,
    v6: BTreeMap<u8, u32>,
}

impl PrefixLengths {
    /// Counts a block.
    pub(crate) fn add(&mut self, block: IpNet) {
        *self
            .counts_mut(block)
            .entry(block.prefix_len())
            .or_default() += 1;
    }

    /// Stops counting a block.
    pub(crate) fn remove(&mut self, block: IpNet) {
        let counts = self.counts_mut(block);
        if let Some(count) = counts.get_mut(&block.prefix_len()) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&block.prefix_len());
            }
        }
    }

    /// Returns the prefix lengths of the blocks in the family of `ip`, shortest first.
    pub(crate) fn in_family_of(&self, ip: IpAddr) -> impl DoubleEndedIterator<Item = u8> + '_ {
        let counts = if ip.is_ipv4() { &self.v4 } else { &self.v6 };
        counts.keys().copied()
    }

    fn counts_mut(&mut self, block: IpNet) -> &mut BTreeMap<u8, u32> {
        match block {
            IpNet::V4(_) => &mut self.v4,
            IpNet::V6(_) => &mut self.v6,
        }
    }
}

#[cfg(test)]
impl PrefixLengths {
    /// Returns the numbers by address family (`true` for IPv6) and prefix length.
    pub(crate) fn counts(&self) -> BTreeMap<(bool, u8), u32> {
        let v4 = self.v4.iter().map(|(length, n)| ((false, *length), *n));
        let v6 = self.v6.iter().map(|(length, n)| ((true, *length), *n));
        v4.chain(v6).collect()
    }
}
