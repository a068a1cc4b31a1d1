//! Passes updates to their sink on another thread. Filling a cache takes as long as all else that
//! the reading thread does.

use std::mem::take;
use std::sync::mpsc::sync_channel;
use std::sync::{Mutex, PoisonError};
use std::thread;

use ipam::RowEvent;
use ipam_objects::Update;

/// Weight of the updates that are sent together.
const CHUNK: usize = 1024;

/// Number of chunks that may wait for the sink.
const WAITING: usize = 8;

type Sink<'a> = &'a mut (dyn FnMut(Update) + Send);

/// Returns roughly how many pods need as much memory as an update.
fn weight(update: &Update) -> usize {
    match update {
        Update::Block(RowEvent::Put(row)) => 1 + row.value.attributes.len(),
        _ => 1,
    }
}

/// Runs `work` with a sink whose updates reach `sink` in their order, before this function returns.
#[expect(clippy::disallowed_methods, reason = "the threads that decode a dump")]
pub(super) fn relay<T>(sink: Sink<'_>, work: impl FnOnce(Sink<'_>) -> T) -> T {
    let sink = Mutex::new(sink);
    let pass = |chunk: Vec<Update>| {
        let mut sink = sink.lock().unwrap_or_else(PoisonError::into_inner);
        chunk.into_iter().for_each(&mut **sink);
    };
    thread::scope(|scope| {
        let (sender, chunks) = sync_channel(WAITING);
        let receive = move || chunks.into_iter().for_each(pass);
        // If the system refuses to start the thread, the channel is closed.
        drop(thread::Builder::new().spawn_scoped(scope, receive));
        let send = |chunk| sender.send(chunk).unwrap_or_else(|unsent| pass(unsent.0));
        let mut chunk = Vec::new();
        let mut filled = 0;
        let result = work(&mut |update| {
            filled += weight(&update);
            chunk.push(update);
            if filled >= CHUNK {
                filled = 0;
                send(take(&mut chunk));
            }
        });
        send(chunk);
        result
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_updates_arrive_in_their_order() {
        let names: Vec<String> = (0..CHUNK * WAITING * 2 + 7)
            .map(|n| n.to_string())
            .collect();
        let mut arrived = Vec::new();
        let sink = &mut |update| match update {
            Update::Namespace(name, _) => arrived.push(name),
            other => panic!("{other:?}"),
        };
        relay(sink, |sink| {
            for name in &names {
                sink(Update::Namespace(name.clone(), true));
            }
        });
        assert_eq!(arrived, names);
    }
}
