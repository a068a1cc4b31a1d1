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

#[cfg(test)]
mod tests {
    use chrono::TimeDelta;
    use ipam::StoreError;
    use ipam_accounting::facts::{Lookup, PodFacts};
    use ipam_objects::Update;
    use ipam_tests::faulty::{Faulty, row_name};

    use super::*;
    use crate::operator::tests::{LEAK, Loop};
    use crate::state::policy::Mode;

    #[tokio::test]
    async fn a_refused_read_is_shown_until_a_retry_succeeds() {
        let mut test = Loop::new(LEAK, |config| config.mode = Mode::Audit);
        test.pass().await;
        let block = row_name::<BlockKind>(&"10.0.0.0/30".parse().expect("a CIDR"));
        test.store
            .fail_reading(block, StoreError::Forbidden("no".into()));
        let mut pod = PodFacts::default();
        pod.ips.push("10.0.0.0".parse().expect("an address"));
        let returned = Update::Pod("ns".into(), "p0".into(), Lookup::Seen(pod));
        test.operator.view.apply(&returned);
        test.pass().await;
        assert!(test.shows_failed_read());
        let metrics = test.context.observer.page.text();
        assert!(
            metrics.contains("{action=\"confirm\",class=\"forbidden\"} 1"),
            "{metrics}"
        );

        test.store = Faulty::new(test.memory.clone());
        test.later(TimeDelta::seconds(16));
        test.pass().await;
        assert!(!test.shows_failed_read());
        assert_eq!(test.operator.ledger.decisions.counts.contradicted, 1);
    }
}
