//! Work on other threads. Its results are used in the order of the input.

use std::collections::VecDeque;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::thread::{Builder, Scope, ScopedJoinHandle, available_parallelism};

/// Length of the text that one thread decodes, in bytes. Decoding it takes much longer than
/// starting the thread.
pub(crate) const BATCH: u64 = 1 << 19;

/// Maximum number of threads. More of them would decode faster than one thread uses the results,
/// which need memory until then.
const MAX_THREADS: usize = 4;

/// Size of the stack, the same as that of the main thread: objects are decoded recursively.
const STACK: usize = 8 << 20;

/// Threads that do the same work for different inputs.
pub(crate) struct Workers<'scope, 'env, I, T, W> {
    scope: &'scope Scope<'scope, 'env>,
    work: W,
    threads: usize,
    /// Inputs in their order, each with its thread.
    started: VecDeque<(Arc<I>, Option<ScopedJoinHandle<'scope, T>>)>,
}

impl<'scope, 'env, I, T, W> Workers<'scope, 'env, I, T, W>
where
    I: Send + Sync + 'scope,
    T: Send + 'scope,
    W: Fn(&I) -> T + Copy + Send + 'scope,
{
    pub fn new(scope: &'scope Scope<'scope, 'env>, work: W) -> Self {
        Self {
            scope,
            work,
            threads: available_parallelism().map_or(1, |n| n.get().min(MAX_THREADS)),
            started: VecDeque::new(),
        }
    }

    /// Starts the work for an input. If all threads are in use, waits for the oldest and returns its
    /// input and result.
    #[expect(clippy::disallowed_methods, reason = "the threads that decode a dump")]
    pub fn start(&mut self, input: I) -> Option<(Arc<I>, T)> {
        let input = Arc::new(input);
        let work = self.work;
        let same = input.clone();
        let thread = Builder::new()
            .stack_size(STACK)
            .spawn_scoped(self.scope, move || work(&same));
        self.started.push_back((input, thread.ok()));
        if self.started.len() > self.threads {
            self.oldest()
        } else {
            None
        }
    }

    /// Waits for the oldest thread and returns its input and result. Returns `None` if there is no
    /// more work.
    pub fn oldest(&mut self) -> Option<(Arc<I>, T)> {
        let (input, thread) = self.started.pop_front()?;
        let result = match thread {
            Some(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            // The system has refused to start the thread.
            None => (self.work)(&input),
        };
        Some((input, result))
    }
}
