//! Work on other threads. Its results are used in the order of the input.

use std::collections::VecDeque;
use std::fmt;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{Builder, Scope, ScopedJoinHandle, available_parallelism};

/// Length of the text that a thread decodes at a time, in bytes.
pub(crate) const BATCH: u64 = 1 << 18;

/// Maximum number of threads. More of them would decode faster than one thread uses the results,
/// which need memory until then.
const MAX_THREADS: usize = 4;

/// Number of inputs that a thread has at a time, so that it need not wait for the next.
const AHEAD: usize = 2;

/// Size of the stack, the same as that of the main thread: objects are decoded recursively.
const STACK: usize = 8 << 20;

/// A thread that returns a result for each input, in their order.
struct Worker<'scope, I, T> {
    inputs: Sender<Arc<I>>,
    results: Receiver<T>,
    thread: ScopedJoinHandle<'scope, ()>,
}

impl<'scope, I: Send + Sync + 'scope, T: Send + 'scope> Worker<'scope, I, T> {
    /// Starts a thread, unless the system refuses that. It ends when the worker is dropped.
    #[expect(clippy::disallowed_methods, reason = "the threads that work on a dump")]
    fn start(
        scope: &'scope Scope<'scope, '_>,
        work: impl Fn(&I) -> T + Send + 'scope,
    ) -> Option<Self> {
        let (inputs, waiting) = channel::<Arc<I>>();
        let (done, results) = channel();
        let run = move || drop(waiting.iter().try_for_each(|input| done.send(work(&input))));
        let thread = Builder::new().stack_size(STACK).spawn_scoped(scope, run);
        Some(Self {
            inputs,
            results,
            thread: thread.ok()?,
        })
    }
}

/// Threads that do the same work for different inputs.
pub struct Workers<'scope, I, T, W> {
    work: W,
    workers: Vec<Worker<'scope, I, T>>,
    /// Inputs whose results are not returned yet, in their order. The workers get them in turn.
    started: VecDeque<Arc<I>>,
    /// Number of results that were returned.
    returned: usize,
}

impl<I, T, W> fmt::Debug for Workers<'_, I, T, W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Workers").finish_non_exhaustive()
    }
}

impl<'scope, I, T, W> Workers<'scope, I, T, W>
where
    I: Send + Sync + 'scope,
    T: Send + 'scope,
    W: Fn(&I) -> T + Copy + Send + 'scope,
{
    /// Starts a thread for each core, up to a limit.
    pub fn new(scope: &'scope Scope<'scope, '_>, work: W) -> Self {
        let threads = available_parallelism().map_or(1, |n| n.get().min(MAX_THREADS));
        let workers = (0..threads).filter_map(|_| Worker::start(scope, work));
        Self {
            work,
            workers: workers.collect(),
            started: VecDeque::new(),
            returned: 0,
        }
    }

    /// Starts the work for an input. If all threads are busy, waits for the oldest input and returns
    /// it with its result.
    pub fn start(&mut self, input: I) -> Option<(Arc<I>, T)> {
        let input = Arc::new(input);
        let number = self.returned + self.started.len();
        if let Some(index) = number.checked_rem(self.workers.len()) {
            // This fails after a panic, which is passed on in place of the result.
            drop(self.workers[index].inputs.send(input.clone()));
        }
        self.started.push_back(input);
        if self.started.len() > AHEAD * self.workers.len() {
            self.oldest()
        } else {
            None
        }
    }

    /// Waits for the oldest input and returns it with its result. Returns `None` if there is no
    /// more work.
    pub fn oldest(&mut self) -> Option<(Arc<I>, T)> {
        let input = self.started.pop_front()?;
        let result = match self.returned.checked_rem(self.workers.len()) {
            Some(index) => self.result_of(index),
            // The system has refused to start any thread.
            None => (self.work)(&input),
        };
        self.returned += 1;
        Some((input, result))
    }

    fn result_of(&mut self, index: usize) -> T {
        self.workers[index].results.recv().unwrap_or_else(|_| {
            let ended = self.workers.remove(index).thread.join();
            resume_unwind(ended.expect_err("only a panic ends a thread that has inputs"))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::thread::scope;

    use super::*;

    fn results(work: fn(&u32) -> u32) -> Vec<(u32, u32)> {
        scope(|scope| {
            let mut workers = Workers::new(scope, work);
            let mut done: Vec<_> = (0..100).filter_map(|n| workers.start(n)).collect();
            done.extend(std::iter::from_fn(|| workers.oldest()));
            done.into_iter().map(|(n, result)| (*n, result)).collect()
        })
    }

    #[test]
    fn each_input_is_returned_with_its_result_in_order() {
        let want: Vec<_> = (0..100).map(|n| (n, n * n)).collect();
        assert_eq!(results(|n| n * n), want);
    }

    #[test]
    #[should_panic(expected = "the 50th input")]
    fn a_panic_is_passed_on() {
        results(|n| {
            assert!(*n != 50, "the 50th input");
            *n
        });
    }
}
