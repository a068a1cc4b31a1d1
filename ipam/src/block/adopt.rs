//! Adoption of addresses, in memory.

use std::net::IpAddr;

use super::{Attribute, Block, BlockError};

impl Block {
    /// Allocates an address that is free or in its cooldown.
    ///
    /// # Errors
    /// The address is outside the block or has an owner, or the block has no sequence number left.
    pub(crate) fn adopt(&mut self, ip: IpAddr, entry: Attribute) -> Result<(), BlockError> {
        let ordinal = self.ordinal(ip)?;
        if self.attributes_of(ip).is_ok() {
            return Err(BlockError::AlreadyAssigned(ip));
        }
        self.may_assign()?;
        self.allocations[ordinal as usize] = Some(self.find_or_add_entry(entry));
        self.unallocated.retain(|o| *o != ordinal);
        self.seqs.insert(ordinal, self.seq);
        self.remove_unused_entries();
        Ok(())
    }

    /// Moves the free addresses that `is_used` selects to the end of the queue.
    pub(crate) fn assign_last(&mut self, is_used: impl Fn(IpAddr) -> bool) {
        let cidr = self.cidr;
        self.unallocated
            .sort_by_key(|ordinal| cidr.ip(*ordinal).is_some_and(&is_used));
    }
}
