//! Separate threads for work that must not wait for the rest of the process.
//!
//! | thread | runtime | what runs on it |
//! |---|---|---|
//! | `main` | workers | signals, the end of the process |
//! | workers | workers | watches, events, connections to the API server |
//! | `loop` | workers | planning, execution, publishing: all long computations |
//! | `audit` | workers | reading and decoding the objects of an audit |
//! | `adoption` | workers | confirming and adopting addresses that are in use without an allocation |
//! | `ports` | its own | metrics, probes, pages |
//! | `tenancies` | its own | writing the lines of `log.tenancies` |
//! | `lease` | its own | leader election, with a connection of its own |

use std::pin::Pin;
use std::task::{Context, Poll};

use futures::FutureExt as _;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// A thread could not be started, or ended without a result.
#[derive(Debug, thiserror::Error)]
pub enum ThreadError {
    /// The operating system did not provide a thread or the resources of its runtime.
    #[error("failed to start the thread {0}")]
    NotStarted(&'static str, #[source] std::io::Error),
    /// The work on the thread panicked.
    #[error("the thread {0} panicked")]
    Panicked(&'static str),
}

/// Work that runs on a separate thread: a future of its result. Dropping the future cancels the
/// work at its next await point.
#[derive(Debug)]
pub struct OwnThread<T> {
    name: &'static str,
    outcome: oneshot::Receiver<T>,
}

impl<T> Future for OwnThread<T> {
    type Output = Result<T, ThreadError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.outcome)
            .poll(context)
            .map_err(|_| ThreadError::Panicked(self.name))
    }
}

/// Runs `work` on a separate thread inside the current runtime: its computations block no worker,
/// and the tasks that it spawns run on the workers.
///
/// # Errors
/// Fails if the thread cannot be started.
///
/// # Panics
/// Panics outside of a runtime.
pub fn spawn_on_runtime<T, F>(
    name: &'static str,
    work: impl FnOnce() -> F + Send + 'static,
) -> Result<OwnThread<T>, ThreadError>
where
    T: Send + 'static,
    F: Future<Output = T>,
{
    let runtime = Handle::current();
    start(name, move |outcome| {
        runtime.block_on(run_until_dropped(outcome, work).boxed_local())
    })
}

/// Runs `work` on a separate thread with its own runtime: neither computations elsewhere nor busy
/// workers delay the work.
///
/// # Errors
/// Fails if the thread or its runtime cannot be created.
pub fn spawn_with_runtime<T, F>(
    name: &'static str,
    work: impl FnOnce() -> F + Send + 'static,
) -> Result<OwnThread<T>, ThreadError>
where
    T: Send + 'static,
    F: Future<Output = T>,
{
    let runtime = Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|e| ThreadError::NotStarted(name, e))?;
    start(name, move |outcome| {
        runtime.block_on(run_until_dropped(outcome, work).boxed_local())
    })
}

#[expect(
    clippy::disallowed_methods,
    reason = "the only place that starts threads; a thread ends when its result is dropped"
)]
fn start<T: Send + 'static>(
    name: &'static str,
    run: impl FnOnce(oneshot::Sender<T>) + Send + 'static,
) -> Result<OwnThread<T>, ThreadError> {
    let (sender, outcome) = oneshot::channel();
    let started = std::thread::Builder::new()
        .name(name.into())
        .spawn(move || run(sender));
    started.map_err(|e| ThreadError::NotStarted(name, e))?;
    Ok(OwnThread { name, outcome })
}

async fn run_until_dropped<T, F: Future<Output = T>>(
    mut outcome: oneshot::Sender<T>,
    work: impl FnOnce() -> F,
) {
    let done = tokio::select! {
        // Work that was dropped must not send another request.
        biased;
        () = outcome.closed() => return,
        done = work() => done,
    };
    drop(outcome.send(done));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn runtime() -> tokio::runtime::Runtime {
        Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime")
    }

    #[test]
    fn blocked_thread_does_not_delay_others() {
        let (release, released) = std::sync::mpsc::channel::<()>();
        runtime().block_on(async {
            let blocked = spawn_on_runtime("blocked", move || async move {
                assert!(released.recv().is_ok())
            })
            .expect("starts");
            let beside = spawn_on_runtime("beside", || async {
                std::thread::current().name().map(str::to_owned)
            })
            .expect("starts");
            let apart = spawn_with_runtime("apart", || async {
                std::thread::current().name().map(str::to_owned)
            })
            .expect("starts");
            assert_eq!(beside.await.expect("ends").as_deref(), Some("beside"));
            assert_eq!(apart.await.expect("ends").as_deref(), Some("apart"));
            release.send(()).expect("receiver exists");
            blocked.await.expect("ends");
        });
    }

    #[test]
    fn dropped_work_is_cancelled_and_a_panic_is_an_error() {
        runtime().block_on(async {
            let (held, dropped) = oneshot::channel::<()>();
            let forever = spawn_with_runtime("forever", move || async move {
                let _held = held;
                std::future::pending::<()>().await;
            });
            drop(forever.expect("starts"));
            assert!(dropped.await.is_err(), "the work was dropped");
            let panics =
                spawn_on_runtime("panics", || async { assert_eq!(1, 2, "deliberate panic") })
                    .expect("starts");
            assert_eq!(
                panics.await.expect_err("no outcome").to_string(),
                "the thread panics panicked"
            );
        });
    }
}
