//! Confirms that a decision of audit mode was contradicted.

use ipam::model::BlockKind;
use ipam::{BlockCidr, Datastore, Row, Table};
use ipam_accounting::Time;

use crate::execute::report::{Failure, PassReport};
use crate::state::decisions::{Decisions, Identity};

/// Maximum number of blocks that one pass reads.
const MAX_READS: usize = 16;

/// Reads the blocks in which the address of a decision was reported, and adds the contradicted
/// decisions to the report. Without such a block, it sends no request.
pub(super) async fn confirm_contradictions(
    decisions: &mut Decisions,
    store: &impl Datastore,
    now: Time,
    report: &mut PassReport,
) {
    if !decisions.read.may_start(now) {
        return;
    }
    for _ in 0..MAX_READS {
        let Some(block) = decisions.next_to_read() else {
            return;
        };
        let read = match BlockCidr::new(block) {
            Ok(cidr) => Table::<BlockKind>::get(store, &cidr).await,
            Err(_) => Ok(None),
        };
        match read {
            Ok(row) => {
                let stored = |ordinal| allocation(row.as_ref()?, ordinal);
                let contradictions = decisions.confirm(block, stored);
                report.contradictions.extend(contradictions);
            }
            Err(ipam::StoreError::Undecodable(_)) => {
                // The block is reviewed again once it can be decoded.
                decisions.confirm(block, |_| None);
            }
            Err(e) => {
                decisions.read.fail([block], now);
                let what = format!("a decision of audit mode in block {block}");
                report
                    .failures
                    .push(Failure::unconfirmed(&what, e.class(), &e));
                return;
            }
        }
    }
}

/// Returns the allocation of an ordinal; `None` if the address is free or in its cooldown.
fn allocation(row: &Row<BlockKind>, ordinal: u16) -> Option<Identity> {
    let ordinal = u32::from(ordinal);
    let entry = row.value.entry(ordinal)?;
    entry.released_at.is_none().then(|| Identity {
        seq: row.value.seq_of(ordinal),
        entry: entry.fingerprint(),
    })
}
