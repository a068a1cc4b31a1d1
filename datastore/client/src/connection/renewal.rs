//! Creates the client of a connection on a thread of its own, and replaces it when the server
//! rejects its credentials.

use std::io::IsTerminal as _;
use std::sync::PoisonError;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::client::{NewClient, client};
use super::credentials::Reuse;
use super::{Access, ConnectError, Connection, OBJECT_TIMEOUT};

const LOG_TARGET: &str = "ipam_datastore::live::connection";

/// Minimum time between two renewals of the credentials.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);
/// Timeout for the creation of the first client if nobody is at a terminal. It allows for a
/// credential plugin that uses the network.
const FIRST_CLIENT_TIMEOUT: Duration = Duration::from_secs(60);
/// Time to wait for a credential plugin before another attempt starts in parallel. It doubles with
/// every attempt that times out, because the thread that waits for the plugin cannot be stopped.
pub(super) const RENEWAL_TIMEOUT: Duration = Duration::from_secs(300);
/// Part of the error message if the certificate of the server is not trusted.
const UNTRUSTED: &str = "invalid peer certificate";

/// Receiver for a client that is being created.
type PendingClient = oneshot::Receiver<NewClient>;

/// State of the credential renewal.
#[derive(Default)]
pub(super) struct Renewal {
    /// Time of the last renewal on the monotonic clock.
    pub(super) last: Option<Duration>,
    /// Attempt in progress and its start. No other attempt starts until the pending attempt ends or
    /// times out.
    pub(super) pending: Option<(Duration, PendingClient)>,
    /// Number of consecutive attempts that timed out.
    pub(super) hung: u32,
}

impl Renewal {
    /// Abandons the attempt in progress if it has timed out at `now`.
    pub(super) fn give_up(&mut self, now: Duration) {
        let limit = RENEWAL_TIMEOUT.saturating_mul(1 << self.hung.min(16));
        if self
            .pending
            .as_ref()
            .is_some_and(|(began, _)| now.saturating_sub(*began) >= limit)
        {
            tracing::warn!(
                target: LOG_TARGET,
                after_seconds = limit.as_secs(),
                "no credentials received, retrying"
            );
            self.pending = None;
            self.hung = self.hung.saturating_add(1);
        }
    }
}

/// Runs `work` on a thread of its own, because a credential plugin blocks its thread for an
/// unlimited time.
#[expect(
    clippy::disallowed_methods,
    reason = "the runtime waits for its blocking tasks when it shuts down, but not for a thread \
              that never ends"
)]
pub(super) fn on_own_thread<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> Result<oneshot::Receiver<T>, ConnectError> {
    let (made, pending) = oneshot::channel();
    let runtime = Handle::current();
    let work = move || drop(made.send(runtime.block_on(work)));
    let thread = std::thread::Builder::new()
        .name("credentials".into())
        .spawn(work);
    thread
        .map(|_| pending)
        .map_err(|e| ConnectError::new(format!("failed to start a thread: {e}")))
}

/// Creates the first client of a connection.
pub(super) async fn first_client(access: &Access) -> NewClient {
    let is_attended = std::io::stdin().is_terminal() || std::io::stderr().is_terminal();
    await_first_client(access, is_attended).await
}

/// Waits without a deadline for a person, who may have to log in with a browser.
pub(super) async fn await_first_client(access: &Access, is_attended: bool) -> NewClient {
    let pending = on_own_thread(client(access.clone(), Reuse::UntilExpiry))?;
    if is_attended {
        return client_or_panic_error(pending.await);
    }
    match timeout(FIRST_CLIENT_TIMEOUT, pending).await {
        Ok(answer) => client_or_panic_error(answer),
        Err(_) => Err(ConnectError::new(format!(
            "no credentials received within {} s",
            FIRST_CLIENT_TIMEOUT.as_secs()
        ))),
    }
}

fn client_or_panic_error(answer: Result<NewClient, oneshot::error::RecvError>) -> NewClient {
    answer.unwrap_or_else(|_| Err(ConnectError::new("the creation of the client panicked")))
}

impl Connection {
    /// Renews the client if a request has failed because the client does not trust the certificate
    /// of the server. If the certificate authority was replaced, the configuration names the new
    /// one.
    pub async fn renew_if_untrusted(&self, error: &str) {
        if error.contains(UNTRUSTED) {
            self.renew().await;
        }
    }

    /// Renews the client from its configuration, for example when a token file has a new token.
    /// Returns whether a client with renewed credentials is available within ten seconds.
    ///
    /// # Cancel safety
    /// A renewal that has started continues, and the next call waits for its result.
    pub async fn renew(&self) -> bool {
        timeout(OBJECT_TIMEOUT, self.renewed())
            .await
            .unwrap_or_else(|_| {
                tracing::warn!(
                    target: LOG_TARGET,
                    limit_seconds = OBJECT_TIMEOUT.as_secs(),
                    "credentials not renewed in time"
                );
                false
            })
    }

    async fn renewed(&self) -> bool {
        let mut renewal = self.renewing.lock().await;
        let now = self.clock.elapsed();
        renewal.give_up(now);
        if renewal.pending.is_none() {
            if renewal
                .last
                .is_some_and(|last| self.clock.elapsed().saturating_sub(last) < RENEWAL_INTERVAL)
            {
                // Another task renewed the client a moment ago.
                return true;
            }
            match on_own_thread(client(self.access.clone(), Reuse::Never)) {
                Ok(pending) => renewal.pending = Some((now, pending)),
                Err(e) => {
                    tracing::warn!(target: LOG_TARGET, error = %e, "failed to renew credentials")
                }
            }
        }
        let Some((_, pending)) = &mut renewal.pending else {
            return false;
        };
        let made = client_or_panic_error(pending.await);
        renewal.pending = None;
        renewal.last = Some(self.clock.elapsed());
        match made {
            Ok((new, _)) => {
                renewal.hung = 0;
                *self.client.lock().unwrap_or_else(PoisonError::into_inner) = new;
                true
            }
            Err(e) => {
                tracing::warn!(target: LOG_TARGET, error = %e, "failed to renew credentials");
                false
            }
        }
    }
}
