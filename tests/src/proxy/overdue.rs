//! Tells a test while a client waits for a slow API server.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The time in which a response is not overdue yet. A client that loses time with many requests to a
/// quick server therefore has no excuse.
const PROMPT: Duration = Duration::from_millis(25);
/// Parts of the requests that no release waits for.
const IN_THE_BACKGROUND: [&str; 3] = ["watch=", "/leases", "/events"];

/// A change of a response that takes longer than it does on an idle server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overdue {
    /// The response has become overdue.
    Began,
    /// It has arrived, or the client has given up.
    Ended,
}

pub(super) type Listener = Arc<dyn Fn(Overdue) + Send + Sync>;

/// Reports the end when it is dropped, so also for a request that is cancelled.
struct Waiting<'a>(&'a Listener);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0(Overdue::Ended);
    }
}

/// Waits for the response to a request for `uri`, and reports it if it is overdue.
pub(super) async fn reported<T>(
    listener: Option<&Listener>,
    uri: &str,
    response: impl Future<Output = T>,
) -> T {
    let is_awaited = !IN_THE_BACKGROUND.iter().any(|part| uri.contains(part));
    let mut response = pin!(response);
    let (Some(listener), true) = (listener, is_awaited) else {
        return response.await;
    };
    if let Ok(response) = tokio::time::timeout(PROMPT, &mut response).await {
        return response;
    }
    listener(Overdue::Began);
    let _waiting = Waiting(listener);
    response.await
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::time::timeout;

    use super::*;

    /// Returns what is reported of a request that takes so long, and is given up after a second.
    #[expect(clippy::disallowed_methods, reason = "the clock is paused")]
    async fn reports(uri: &str, milliseconds: u64) -> Vec<Overdue> {
        let (sender, changes) = mpsc::channel();
        let listener: Listener = Arc::new(move |change| sender.send(change).expect("received"));
        let takes = Duration::from_millis(milliseconds);
        let response = tokio::time::sleep(takes);
        let request = reported(Some(&listener), uri, response);
        let _ = timeout(Duration::from_secs(1), request).await;
        changes.try_iter().collect()
    }

    #[tokio::test(start_paused = true)]
    async fn only_slow_responses_that_a_release_waits_for_are_reported() {
        let both = [Overdue::Began, Overdue::Ended];
        assert_eq!(reports("/api/v1/nodes/a", 20).await, []);
        assert_eq!(reports("/api/v1/nodes/a", 30).await, both);
        assert_eq!(reports("/api/v1/nodes/a", 2000).await, both);
        assert_eq!(reports("/api/v1/nodes?watch=1", 30).await, []);
    }
}
