//! Requests for lists and watches, which may ask for an encoding and be read as they arrive.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use http::{Method, StatusCode, header};
use http_body_util::BodyExt as _;
use kube::client::Body;
use tokio::time::timeout;

use super::{Connection, LIST_TIMEOUT};
use crate::liveness::Dependency;
use crate::response::{ApiResponse, Purpose};

/// Path and query of a request, and its `Accept` header.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Target<'a> {
    pub path: &'a str,
    /// `None` accepts JSON.
    pub accept: Option<&'static str>,
    /// Where the time for the body of the response is noted.
    pub transfer: Option<&'a Transfer>,
}

/// Time between the headers of a response and its end. Unlike the time of the whole request, it
/// leaves out the work of the server, and so shows the speed of the link.
#[derive(Debug, Default)]
pub(crate) struct Transfer(Mutex<Duration>);

impl Transfer {
    pub(super) fn set(&self, time: Duration) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = time;
    }

    pub fn time(self) -> Duration {
        self.0.into_inner().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<'a> From<&'a str> for Target<'a> {
    fn from(path: &'a str) -> Self {
        Self {
            path,
            accept: None,
            transfer: None,
        }
    }
}

impl Connection {
    /// Records that the lists of a kind are to be read in pages for some time.
    pub(crate) fn page_for(&self, kind: &'static str, time: Duration) {
        let mut until = (self.paged_until.lock()).unwrap_or_else(PoisonError::into_inner);
        until.insert(kind, self.clock.elapsed().saturating_add(time));
    }

    /// Returns whether the lists of a kind are to be read in pages.
    pub(crate) fn is_paged(&self, kind: &'static str) -> bool {
        let until = (self.paged_until.lock()).unwrap_or_else(PoisonError::into_inner);
        until
            .get(kind)
            .is_some_and(|end| self.clock.elapsed() < *end)
    }

    /// Reads a page of a list, with the retries of [`Self::read`].
    pub(crate) async fn read_page(&self, kind: &'static str, target: Target<'_>) -> ApiResponse {
        self.read_for(Dependency::List(kind), Purpose::List, kind, target)
            .await
    }

    /// Sends a list request once, and returns its body as soon as the headers are received.
    pub(crate) async fn open_list(
        &self,
        kind: &'static str,
        target: Target<'_>,
    ) -> Result<Body, ApiResponse> {
        self.count(Purpose::List, kind);
        let mut body = None;
        let send = async {
            match timeout(LIST_TIMEOUT, self.open(target)).await {
                Ok(Ok(accepted)) => body = Some(accepted),
                Ok(Err(refusal)) => return refusal,
                Err(late) => return ApiResponse::Nothing(late.to_string()),
            }
            ApiResponse::Http(StatusCode::OK, Vec::new())
        };
        let dependency = Dependency::List(kind);
        let answer = self.timed(dependency, Purpose::List, kind, send).await;
        body.ok_or(answer)
    }

    /// Sends a GET request once, without a deadline, and returns its body as soon as the headers
    /// are received.
    pub(crate) async fn open(&self, target: Target<'_>) -> Result<Body, ApiResponse> {
        let answer = Box::pin(self.begin(Method::GET, target, Vec::new())).await?;
        let (head, body) = answer.into_parts();
        if head.status.is_success() {
            return Ok(body);
        }
        let body = body.collect().await.map(|body| body.to_bytes().into());
        let after = head.headers.get(header::RETRY_AFTER);
        Err(ApiResponse::from_http(
            head.status,
            after,
            body.unwrap_or_default(),
        ))
    }
}
