//! The tower stack beneath the watcher of kube-runtime, and what its layers exchange.
//!
//! | layer, from the top | job |
//! |---|---|
//! | `adapter` | answers the requests of the watcher, and passes the objects around it |
//! | `revisions` | notices a revision that goes backwards |
//! | `overlap` | watches the kind while a long list is read |
//! | `deadlines` | limits every wait, and reports signs of life |
//! | `source` | sends the requests, and decodes the responses as they arrive |

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::stream::BoxStream;
use tokio::sync::mpsc::UnboundedSender;
use tower::layer::layer_fn;
use tower::util::BoxCloneService;
use tower::{Layer, ServiceBuilder, service_fn};

use super::adapter::Step;
use super::{Timings, deadlines, overlap, revisions, source};
use crate::connection::Connection;
use crate::list::Part;
use crate::object::Shape;
use crate::watch::Event;

/// A request to the layers below.
#[derive(Debug)]
pub(super) enum Call {
    /// The first or the next part of a consistent list.
    List { first: bool },
    /// The current revision of the server, as the last part of a list without items.
    Revision,
    /// The events after a revision, for as many seconds.
    Watch { revision: String, seconds: u32 },
}

/// The response to a [`Call`].
pub(super) enum Reply {
    Part(Part),
    /// In place of a part: what has changed since the list began.
    Changes(Vec<Step>),
    /// Nothing may be read after a failure.
    Events(BoxStream<'static, Result<Event, Failure>>),
}

/// What a failure means for the watcher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The server does not serve the kind.
    NotServed,
    /// The revision or the continue token has expired.
    Expired,
    /// The server has an older revision than one seen before.
    WentBack,
    /// The server sent something that is not a valid event or object.
    Invalid,
    /// The server refused a watch, possibly because of its revision.
    Refused,
    /// The credentials were rejected.
    Unauthorized,
    /// The server is unreachable, busy or silent, which says nothing about the revision.
    Unavailable,
}

/// A failed list or watch. Its text omits `why`, because kube treats an error with certain words
/// as the ordinary end of a watch.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{cause:?}")]
pub(super) struct Failure {
    pub cause: Cause,
    pub why: String,
    /// Time after which the server asks for a retry.
    pub after: Duration,
}

impl Cause {
    pub fn because(self, why: impl Into<String>) -> Failure {
        Failure {
            cause: self,
            why: why.into(),
            after: Duration::ZERO,
        }
    }
}

/// What the layers know and the watcher of kube-runtime does not pass on.
#[derive(Debug)]
pub(super) enum Signal {
    /// A bookmark arrived, or the server ended a watch at the requested time.
    Alive,
    /// The server ended the short watch after a failure at the requested time.
    TrialPassed,
    /// The list that is being read has an older revision than one seen before.
    WentBack,
}

/// The watched kind, as all layers see it.
pub(super) struct Link {
    pub connection: Connection,
    pub kind: &'static str,
    pub path: String,
    pub shape: Shape,
    pub timings: Timings,
    pub signals: UnboundedSender<Signal>,
    /// Highest revision seen.
    pub highest: AtomicU64,
    /// Whether something has failed since the last sign of life of a watch.
    pub doubted: AtomicBool,
}

impl Link {
    pub fn signal(&self, signal: Signal) {
        // The receiver is dropped together with the layers.
        drop(self.signals.send(signal));
    }

    pub fn reached(&self, revision: &str) {
        let revision = revision.parse().unwrap_or(0);
        self.highest.fetch_max(revision, Ordering::Relaxed);
    }
}

/// The layers below a layer.
pub(super) type Stack = BoxCloneService<Call, Reply, Failure>;

/// The kind, and the state of one layer.
pub(super) struct Context<S> {
    pub link: Arc<Link>,
    state: Arc<Mutex<S>>,
}

impl<S> Clone for Context<S> {
    fn clone(&self) -> Self {
        Self {
            link: self.link.clone(),
            state: self.state.clone(),
        }
    }
}

impl<S> Context<S> {
    pub fn state(&self) -> MutexGuard<'_, S> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Makes a layer of a function.
fn layer<S, F>(
    link: &Arc<Link>,
    handle: fn(Context<S>, Stack, Call) -> F,
) -> impl Layer<Stack, Service = Stack> + use<S, F>
where
    S: Default + Send + 'static,
    F: Future<Output = Result<Reply, Failure>> + Send + 'static,
{
    let link = link.clone();
    let state = Arc::default();
    let context = Context { link, state };
    layer_fn(move |inner: Stack| {
        let context = context.clone();
        Stack::new(service_fn(move |call| {
            handle(context.clone(), inner.clone(), call)
        }))
    })
}

/// Returns the layers beneath the adapter, which serve the list and the watch of one kind.
pub(super) fn stack(link: &Arc<Link>) -> Stack {
    ServiceBuilder::new()
        .layer(layer(link, revisions::handle))
        .layer(layer(link, overlap::handle))
        .layer(layer(link, deadlines::handle))
        .service(source::service(link))
}
