//! Tests the time between a write and its arrival through the watches.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use chrono::TimeDelta;
use ipam::model::BlockKind;
use ipam::{Ipam, Release};
use ipam_client::Invalidated;
use ipam_objects::Update;
use ipam_operator::clocks::{Now, RealClocks};
use ipam_operator::execute::recheck::NoRecheck;
use ipam_operator::state::sources::{MemFeed, UpdateSource};

use super::tasks::{cluster, test_config};

/// A delayed feed, which delivers nothing while the flag is set.
struct DelayedFeed(MemFeed, Arc<AtomicBool>);

impl UpdateSource for DelayedFeed {
    fn drain(&mut self, sink: &mut (dyn FnMut(Update) + Send)) -> Result<bool, Invalidated> {
        if self.1.load(Ordering::Relaxed) {
            Ok(false)
        } else {
            self.0.drain(sink)
        }
    }

    async fn ready(&mut self) {
        self.0.ready().await;
    }
}

/// The second of two blocks becomes idle just after the affinity of the first was released. While
/// the feed still shows the first block, the second one must not count as a spare: the node would
/// have no block left.
#[tokio::test]
async fn released_block_does_not_count_as_a_spare() {
    let script = "node a\npool p 10.0.0.0/24\nblock 10.0.0.0/30 a\nblock 10.0.0.4/30 a \
                  .0=h:ns/p@a\npod ns/p on a ips 10.0.0.4";
    let (store, feed, mut operator) = cluster(script, &test_config());
    let late = Arc::<AtomicBool>::default();
    let mut feed = DelayedFeed(feed, late.clone());
    let clocks = RealClocks::starting_at(None);
    let (ipam, start) = (Ipam::new(store.clone(), clocks), clocks.both());
    let after = |seconds| Now {
        steady: start.steady + TimeDelta::seconds(seconds),
        wall: start.wall + TimeDelta::seconds(seconds),
    };
    let blocks = || {
        store
            .rows::<BlockKind>()
            .iter()
            .map(|row| row.key.to_string())
            .collect::<Vec<_>>()
    };

    operator
        .step(&ipam, &NoRecheck, &mut feed, after(0))
        .await
        .expect("success");
    let released = ipam
        .release_ips(&[Release::anything("10.0.0.4".parse().expect("an address"))])
        .await;
    assert!(released.is_ok(), "{released:?}");
    operator
        .step(&ipam, &NoRecheck, &mut feed, after(10))
        .await
        .expect("success");
    late.store(true, Ordering::Relaxed);
    operator
        .step(&ipam, &NoRecheck, &mut feed, after(900))
        .await
        .expect("success");
    assert_eq!(blocks(), ["10.0.0.4/30"], "the first block is released");
    for seconds in [910, 925] {
        operator
            .step(&ipam, &NoRecheck, &mut feed, after(seconds))
            .await
            .expect("success");
        assert_eq!(blocks(), ["10.0.0.4/30"], "after {seconds} s");
    }
    late.store(false, Ordering::Relaxed);
    operator
        .step(&ipam, &NoRecheck, &mut feed, after(5000))
        .await
        .expect("success");
    assert_eq!(blocks(), ["10.0.0.4/30"], "the last block is kept");
}
