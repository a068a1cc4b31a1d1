//! The time at which the waiting pods of a dump are judged.
//!
//! By the reader's clock, the Events of a failing pod would expire and a new pod would become
//! stuck, although the dump does not change.

use ipam_accounting::Time;
use ipam_dump::Collection;
use ipam_inspect::pod_events::PodEvents;
use ipam_objects::text::to_rfc3339;

use super::Loaded;
use crate::output::note;

impl Loaded {
    /// Judges waiting pods at the time that `collect` has recorded, unless `--now` has a value.
    pub(crate) fn use_collection_time(&mut self, now: Option<Time>) {
        if now.is_none() && PodEvents::are_needed(&self.dump.requests) {
            self.collected_at = Collection::from_dump(&self.dump).time;
        }
    }

    /// Prints that time, and says if a dump of `collect` lacks its Events.
    pub(crate) fn note_collection(&self, events: Option<&PodEvents>) {
        if let Some(time) = self.collected_at {
            note(format_args!(
                "note: waiting and stopping pods are evaluated as of {}, when the dump was collected",
                to_rfc3339(time)
            ));
        }
        let collection = Collection::from_dump(&self.dump);
        if events.is_none() && collection.time.is_some() {
            let reason = match collection.events {
                Some(_) => "Events were removed from the dump. Use the original file",
                None => "the dump was collected without Events",
            };
            note(format_args!(
                "note: pod sandbox failures may go unnoticed, because {reason}"
            ));
        }
    }
}
