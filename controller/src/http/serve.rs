//! Serves metrics, probes and queries while the main loop works, and shuts the loop down
//! gracefully.

use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::config::OperatorConfig;
use crate::http::admin::{admin, probes};
use crate::http::ports::{PortLimits, serve};
use crate::http::tls::Certificate;
use crate::operator::context::RunContext;
use crate::threads::{OwnThread, ThreadError, spawn_on_runtime, spawn_with_runtime};

/// Time that a running action has to finish after a stop was requested.
const GRACEFUL_STOP: Duration = Duration::from_secs(10);
/// Time that the main loop has to end after its running action was abandoned.
const ABANDONED_STOP: Duration = Duration::from_secs(1);

/// Error of serving metrics, probes or queries.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The address cannot be listened on, or has no valid certificate.
    #[error("failed to serve on {0}")]
    Address(String, #[source] std::io::Error),
    /// A thread ended unexpectedly or could not be started.
    #[error(transparent)]
    Thread(#[from] ThreadError),
}

/// The ports of the process, bound but not served yet.
struct Ports {
    probes: BoundPort,
    certificate: Option<Certificate>,
    admin: Option<BoundPort>,
}

struct BoundPort {
    listener: std::net::TcpListener,
    address: SocketAddr,
}

/// Binds an address. `[::]` means all addresses, so it falls back to those of IPv4 on a kernel
/// without IPv6.
fn bind_any<T>(address: &str, bind: impl Fn(&str) -> io::Result<T>) -> io::Result<T> {
    bind(address).or_else(|e| {
        // The error of an unsupported address family has no kind of its own.
        let is_port_problem =
            matches!(e.kind(), ErrorKind::AddrInUse | ErrorKind::PermissionDenied);
        match address.strip_prefix("[::]:") {
            Some(port) if !is_port_problem => {
                tracing::warn!(error = %e, "IPv6 is not available, listening on IPv4 only");
                bind(&format!("0.0.0.0:{port}"))
            }
            _ => Err(e),
        }
    })
}

fn listen(address: &str, what: &str) -> Result<BoundPort, ServeError> {
    let error = |e| ServeError::Address(address.into(), e);
    let listener =
        bind_any(address, |address| std::net::TcpListener::bind(address)).map_err(error)?;
    listener.set_nonblocking(true).map_err(error)?;
    let address = listener.local_addr().map_err(error)?;
    tracing::info!(%address, "serving {what}");
    Ok(BoundPort { listener, address })
}

impl Ports {
    fn bind(config: &OperatorConfig) -> Result<Self, ServeError> {
        let probes = listen(&config.listen, "metrics and probes")?;
        let admin = match config.admin_listen.as_str() {
            "" => None,
            address => Some(listen(address, "the status page")?),
        };
        Ok(Self {
            probes,
            certificate: config.tls.clone().map(Certificate::new),
            admin,
        })
    }

    /// Serves the ports on a separate thread, so that neither computations of the main loop nor
    /// decoding of watch events delay a probe.
    fn serve(
        self,
        context: &RunContext,
    ) -> Result<OwnThread<Result<Infallible, ServeError>>, ServeError> {
        let page = context.observer.page.clone();
        let status = context.observer.status.clone();
        let config = context.config.clone();
        let work = async move {
            let error = |e| ServeError::Address(config.listen.clone(), e);
            let followed = self.certificate.map(Certificate::followed);
            let (tls, follow) = followed.transpose().map_err(error)?.unzip();
            let app = probes(page, status.clone());
            let listener = TcpListener::from_std(self.probes.listener).map_err(error)?;
            let metrics = serve(listener, app, tls, PortLimits::default());
            let questions = async {
                let Some(port) = self.admin else {
                    return std::future::pending().await;
                };
                let listener = TcpListener::from_std(port.listener)
                    .map_err(|e| ServeError::Address(config.admin_listen.clone(), e))?;
                let app = admin(status, !port.address.ip().is_loopback());
                Ok(serve(listener, app, None, PortLimits::default()).await)
            };
            let certificates = async {
                match follow {
                    Some(follow) => follow.await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                never = metrics => Ok(never),
                failed = questions => failed,
                never = certificates => Ok(never),
            }
        };
        Ok(spawn_with_runtime("ports", || work)?)
    }
}

/// Runs `work` on its `subject` on a separate thread, and serves the ports until the work ends.
/// When `stop` completes, no new action is started, and the running action is finished or, after
/// ten seconds, abandoned. Abandoning is as safe as a crash, because the Lease is then left to
/// expire. Returns the subject, or `None` if the work did not end even after it was abandoned.
///
/// # Errors
/// Fails if an address cannot be listened on or a thread panicked.
pub async fn while_served<T: Send + 'static>(
    mut context: RunContext,
    mut subject: T,
    stop: impl Future<Output = ()>,
    work: impl AsyncFnOnce(&mut T, &mut RunContext) + Send + 'static,
) -> Result<Option<T>, ServeError> {
    let ports = Ports::bind(&context.config)?.serve(&context)?;
    let status = context.observer.status.clone();
    let wake = context.stop.clone();
    let leadership = context.leadership.clone();
    let abandon = Arc::<Notify>::default();
    let abandoned = abandon.clone();
    let mut done = spawn_on_runtime("loop", move || async move {
        tokio::select! {
            () = work(&mut subject, &mut context) => leadership.work_ended(),
            () = abandoned.notified() => {}
        }
        subject
    })?;
    let stop_gracefully = async {
        tokio::select! {
            done = &mut done => return Ok(Some(done?)),
            () = stop => {}
        }
        tracing::info!("shutting down, waiting for the running action");
        status.stop();
        wake.notify_one();
        if let Ok(done) = timeout(GRACEFUL_STOP, &mut done).await {
            return Ok(Some(done?));
        }
        tracing::warn!("running action did not finish in time, abandoning it");
        abandon.notify_one();
        timeout(ABANDONED_STOP, &mut done)
            .await
            .ok()
            .transpose()
            .map_err(ServeError::from)
    };
    tokio::select! {
        failed = ports => match failed? {
            Ok(never) => match never {},
            Err(e) => Err(e),
        },
        done = stop_gracefully => done,
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures::future::Either;
    use ipam::{Clock as _, SystemClock};
    use tokio::sync::mpsc;

    use super::*;
    use crate::clocks::RealClocks;
    use crate::config::file::FollowedConfig;
    use crate::leadership::Leadership;

    #[test]
    fn all_addresses_are_those_of_ipv4_on_a_kernel_without_ipv6() {
        // EAFNOSUPPORT of Linux.
        let unsupported = || io::Error::from_raw_os_error(97);
        let bound = |address, error: fn() -> io::Error| {
            let bind = |address: &str| {
                if address.starts_with('[') {
                    Err(error())
                } else {
                    Ok(address.to_owned())
                }
            };
            bind_any(address, bind).ok()
        };
        assert_eq!(bound("[::]:9094", unsupported), Some("0.0.0.0:9094".into()));
        assert_eq!(bound("[::1]:9095", unsupported), None);
        assert_eq!(bound("[::]:9094", || ErrorKind::AddrInUse.into()), None);
    }

    /// The Lease may be released once the work is reported as ended, so abandoned work must not be
    /// reported as ended.
    #[tokio::test(start_paused = true)]
    async fn abandoned_work_is_not_reported_as_ended() {
        for ends in [true, false] {
            let (configured, mut config) =
                FollowedConfig::first(Default::default(), None, SystemClock.now())
                    .expect("the defaults are valid");
            (config.listen, config.admin_listen) = ("127.0.0.1:0".into(), String::new());
            let (clocks, (events, _)) = (RealClocks::starting_at(None), mpsc::channel(1));
            let leadership = Leadership::alone(clocks);
            let context = RunContext::new(
                clocks,
                (configured, config),
                leadership.clone(),
                events,
                true,
                Box::new(|_| {}),
            );
            let stop = if ends {
                Either::Left(pending())
            } else {
                Either::Right(ready(()))
            };
            let work = async move |(): &mut (), _: &mut RunContext| {
                if !ends {
                    pending::<()>().await;
                }
            };
            assert!(while_served(context, (), stop, work).await.is_ok());
            assert_eq!(leadership.has_work_ended(), ends);
        }
    }
}
