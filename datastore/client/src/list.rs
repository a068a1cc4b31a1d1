//! One list of a kind, read in the way that costs the API server least.
//!
//! Pods and nodes are read as protobuf, and everything else as JSON. The lists of the watches, of
//! audits and of `ipamctl` are consistent reads.
//!
//! # Pages or one response
//!
//! Every list begins with a page, which is all that most kinds have. Further pages often come from
//! etcd, at several times the CPU time of the server's watch cache. So if at least 1 000 items or
//! more than 1 MB remain, the page may be dropped, and the list read as one response:
//!
//! | Kubernetes | the list is read | reason |
//! |---|---|---|
//! | up to 1.30 | in pages | it comes from etcd in any case |
//! | 1.31, 1.32 | in one response up to 100 MiB | the cache serves it, but builds it in memory |
//! | from 1.33 | in one response | the server streams it from the cache |
//!
//! The server ends every response after a minute, so a slow link stays with pages. A link counts
//! as slow if the body of the first page takes a second, or if it takes 0.2 s and predicts more
//! than 45 s for the list.
//!
//! If the one response is refused or breaks off, the list is read in pages. After a timeout, a
//! server error or a broken connection, that kind is read in pages for an hour.
//!
//! # Limits
//!
//! The server has to read the one response from etcd as a whole if it has no watch cache, or if
//! etcd is older than 3.4.31 or has a version from 3.5.0 to 3.5.12. It also does so if its cache
//! lags by more than 3 s, so the dearest read happens when the server is already behind.
//!
//! A list may take longer than the server keeps changes. `feed::overlap` handles that for watches.

use std::time::Duration;

use http_body_util::BodyExt as _;
use ipam::StoreError;
use ipam::error::chain;
use kube::client::Body;
use serde_json::Value;
use tokio::time::timeout;

use crate::connection::{Connection, Target, Transfer};
use crate::item::Item;
use crate::malformed::Malformed;
use crate::object::{Shape, escaped};
use crate::page::{Page, PageParser};
use crate::protobuf::Schema;
use crate::response::{ApiResponse, Purpose, unreadable};

const LOG_TARGET: &str = "ipam_datastore::live::list";

/// Number of items after the first page from which one response is cheaper than pages.
const MANY: u64 = 1000;
/// Size in bytes of the items after the first page above which one response is cheaper than pages.
/// A few hundred blocks are as large as thousands of handles.
const MAX_PAGED_SIZE: u64 = 1_000_000;
/// First version of Kubernetes that serves a consistent list from its cache.
const CACHES_LISTS: (u32, u32) = (1, 31);
/// First version that encodes a list item by item. Older ones build the response in memory.
const STREAMS_LISTS: (u32, u32) = (1, 33);
/// Size in bytes of the largest response that a server is asked to build in memory.
const LARGEST_BUILT: u64 = 100 << 20;
/// Time for the body of a page from which the page is too dear to be dropped.
const DEAR_PAGE: Duration = Duration::from_secs(1);
/// Time for the body of a page from which it says more about the link than about chance.
const TELLING_PAGE: Duration = Duration::from_millis(200);
/// Longest time that one response is expected to take. The server allows a minute.
const LONGEST_RESPONSE: Duration = Duration::from_secs(45);
/// Number of bytes of a long response that are parsed together.
const PART: usize = 256 << 10;
/// Maximum time for the next part of a long response.
const PART_TIMEOUT: Duration = Duration::from_secs(60);
/// Longest pause that a busy server may ask for without failing the list.
const LONGEST_PAUSE: Duration = Duration::from_secs(10);
/// Time for which a kind is read in pages after its one response has failed. For example, the server
/// ends a response that takes more than a minute, and would do so again.
const PAGED: Duration = Duration::from_secs(3600);

/// What is listed.
#[derive(Clone, Copy, Debug)]
pub struct ListRequest<'a> {
    /// The kind, for errors and counters.
    pub kind: &'static str,
    /// The API path of the list.
    pub path: &'a str,
    /// Further parameters, each with a leading `&`.
    pub selector: &'a str,
    /// Size of a page of a consistent list. `None` accepts outdated objects from the server's
    /// cache, in a single response.
    pub limit: Option<usize>,
    /// With [`Shape::Core`], items may lack the fields that are not read.
    pub shape: Shape,
}

impl<'a> ListRequest<'a> {
    /// Returns a request for objects with all their fields.
    pub(crate) fn whole_objects(
        kind: &'static str,
        path: &'a str,
        selector: &'a str,
        limit: Option<usize>,
    ) -> Self {
        Self {
            kind,
            path,
            selector,
            limit,
            shape: Shape::Row,
        }
    }
}

/// Returns the revision that a consistent list of a kind has now.
pub(crate) async fn current_revision(
    connection: &Connection,
    kind: &'static str,
    path: &str,
) -> Result<String, StoreError> {
    let path = format!("{path}?limit=1");
    let answer = connection.read(Purpose::List, kind, &path).await;
    let mut parser = PageParser::new(None);
    parser.receive(&answer.into_result(Purpose::List, kind)?);
    let page = parser.finish().map_err(|e| unreadable(kind, &e))?;
    Ok(page.end.resource_version)
}

/// Some items of a list.
pub(crate) struct Part {
    pub items: Vec<Item>,
    /// Revision of the list, in its last part.
    pub revision: Option<String>,
    /// Revision of the response that has these items, if the server has named it so far.
    pub snapshot: Option<String>,
}

impl Part {
    /// Returns a last part without items.
    pub fn end(revision: String) -> Self {
        Self {
            items: Vec::new(),
            snapshot: Some(revision.clone()),
            revision: Some(revision),
        }
    }
}

/// Why a response with all items cannot be read to its end.
#[derive(Debug, thiserror::Error)]
enum BrokenResponse {
    #[error("the response has stalled")]
    Stalled,
    #[error("{}", chain(.0))]
    Connection(kube::Error),
    #[error(transparent)]
    Malformed(#[from] Malformed),
}

enum Position {
    Start,
    /// Before the page of this continue token.
    Page(String),
    /// Within a response with all items.
    Within(Body, Box<PageParser>),
}

/// Reads a list part by part. After the last part or an error, it starts again.
pub(crate) struct ListReader {
    connection: Connection,
    kind: &'static str,
    path: String,
    selector: String,
    limit: Option<usize>,
    schema: Option<Schema>,
    position: Position,
    /// Size of the last page in bytes.
    page_size: u64,
    /// Time that the body of the last page took.
    page_transfer: Duration,
    /// Whether the list is read as JSON, because a page of protobuf was invalid.
    json: bool,
    /// Whether the list continues at a later revision if its continue token has expired.
    outlives_tokens: bool,
}

impl ListReader {
    pub fn new(connection: &Connection, request: ListRequest<'_>) -> Self {
        Self {
            connection: connection.clone(),
            kind: request.kind,
            path: request.path.into(),
            selector: request.selector.into(),
            limit: request.limit,
            schema: Schema::at(request.path, request.shape),
            position: Position::Start,
            page_size: 0,
            page_transfer: Duration::ZERO,
            json: false,
            outlives_tokens: false,
        }
    }

    /// Lets a list continue after its continue token has expired, if the server offers that. The
    /// remaining pages then show a later moment, and the caller must make up for the difference.
    pub fn outliving_tokens(self) -> Self {
        Self {
            outlives_tokens: true,
            ..self
        }
    }

    /// Abandons the current list.
    pub fn restart(&mut self) {
        self.position = Position::Start;
    }

    /// Returns the next part.
    ///
    /// # Errors
    /// [`StoreError::Conflict`] if it is worth starting again at once: the continue token has
    /// expired, or the list will be read in another way.
    pub async fn next(&mut self) -> Result<Part, StoreError> {
        let part = match std::mem::replace(&mut self.position, Position::Start) {
            Position::Start => self.first().await,
            Position::Page(token) => {
                let page = self.page(&continuation(&token)).await?;
                Ok(self.part(page))
            }
            Position::Within(body, parser) => self.within(body, parser).await,
        }?;
        self.json &= part.revision.is_none();
        Ok(part)
    }

    fn schema(&self) -> Option<Schema> {
        if self.json { None } else { self.schema }
    }

    fn target<'a>(&self, path: &'a str) -> Target<'a> {
        let accept = Schema::accept(self.schema());
        Target {
            path,
            accept,
            transfer: None,
        }
    }

    async fn first(&mut self) -> Result<Part, StoreError> {
        let page = self.page("").await?;
        let remaining = page.end.remaining_item_count.unwrap_or_default();
        let size = (self.page_size / page.items.len().max(1) as u64).saturating_mul(remaining);
        let needed = if size <= LARGEST_BUILT {
            CACHES_LISTS
        } else {
            STREAMS_LISTS
        };
        let remaining_pages = remaining / page.items.len().max(1) as u64;
        let is_long = (remaining >= MANY || size > MAX_PAGED_SIZE)
            && !self.connection.is_paged(self.kind)
            && !is_link_slow(self.page_transfer, remaining_pages);
        if is_long && version(self.connection.clone()).await >= Some(needed) {
            let path = format!("{}?{}", self.path, self.selector.trim_start_matches('&'));
            let connection = self.connection.clone();
            let target = self.target(&path);
            match connection.open_list(self.kind, target).await {
                Ok(body) => {
                    drop(page);
                    let parser = PageParser::new(self.schema());
                    return self.within(body, parser.into()).await;
                }
                // A busy server rejects large requests first, so the pages are continued.
                Err(refusal) => {
                    if refusal.code().is_none_or(|code| code.is_server_error()) {
                        self.fall_back_to_pages(&refusal.describe());
                    }
                    match refusal.pause().unwrap_or_default() {
                        pause if pause > LONGEST_PAUSE => {
                            refusal.into_result(Purpose::List, self.kind)?;
                        }
                        #[expect(
                            clippy::disallowed_methods,
                            reason = "the server has asked for this pause"
                        )]
                        pause => tokio::time::sleep(pause).await,
                    }
                }
            }
        }
        Ok(self.part(page))
    }

    async fn request_page(&mut self, token: &str) -> ApiResponse {
        let path = &self.path;
        let selector = &self.selector;
        let path = match self.limit {
            Some(limit) => format!("{path}?limit={limit}{selector}{token}"),
            None if token.is_empty() => format!("{path}?resourceVersion=0{selector}"),
            None => format!("{path}?{selector}{token}"),
        };
        let connection = self.connection.clone();
        let transfer = Transfer::default();
        let target = Target {
            transfer: Some(&transfer),
            ..self.target(&path)
        };
        let answer = connection.read_page(self.kind, target).await;
        self.page_transfer = transfer.time();
        answer
    }

    async fn page(&mut self, token: &str) -> Result<Page, StoreError> {
        let mut answer = self.request_page(token).await;
        if self.outlives_tokens
            && let Some(token) = answer.later_token()
        {
            tracing::info!(target: LOG_TARGET, kind = self.kind, "list continues at a later revision");
            answer = self.request_page(&continuation(&token)).await;
        }
        let mut parser = PageParser::new(self.schema());
        self.page_size = parser.receive(&answer.into_result(Purpose::List, self.kind)?) as u64;
        parser.finish().map_err(|why| match self.schema() {
            Some(_) => self.fall_back_to_json(&why.to_string()),
            None => unreadable(self.kind, &why),
        })
    }

    fn part(&mut self, Page { items, end }: Page) -> Part {
        let revision = end.next.is_none().then(|| end.resource_version.clone());
        self.position = end.next.map_or(Position::Start, Position::Page);
        Part {
            items,
            revision,
            snapshot: Some(end.resource_version),
        }
    }

    async fn within(
        &mut self,
        mut body: Body,
        mut parser: Box<PageParser>,
    ) -> Result<Part, StoreError> {
        let received = timeout(PART_TIMEOUT, receive(&mut body, &mut parser)).await;
        let has_ended = received.unwrap_or(Err(BrokenResponse::Stalled));
        let part = has_ended.and_then(|has_ended| {
            if has_ended {
                return Ok(self.part(parser.finish()?));
            }
            let items = parser.items()?;
            let snapshot = parser.revision().map(Into::into);
            self.position = Position::Within(body, parser);
            Ok(Part {
                items,
                revision: None,
                snapshot,
            })
        });
        part.map_err(|why| {
            self.fall_back_to_pages(&why.to_string());
            StoreError::Conflict
        })
    }

    fn fall_back_to_pages(&self, error: &str) {
        tracing::warn!(target: LOG_TARGET, kind = self.kind, error, "list failed, retrying in pages");
        self.connection.page_for(self.kind, PAGED);
    }

    fn fall_back_to_json(&mut self, error: &str) -> StoreError {
        tracing::warn!(target: LOG_TARGET, kind = self.kind, error, "list failed, retrying as JSON");
        self.json = true;
        StoreError::Conflict
    }
}

/// Returns the parameter that asks for the page of a continue token.
fn continuation(token: &str) -> String {
    format!("&continue={}", escaped(token))
}

/// Returns whether the link is too slow for one response, by the time that the first page took.
fn is_link_slow(first_page: Duration, remaining_pages: u64) -> bool {
    let pages = u32::try_from(remaining_pages.saturating_add(1)).unwrap_or(u32::MAX);
    let whole = first_page.saturating_mul(pages);
    first_page >= DEAR_PAGE || first_page >= TELLING_PAGE && whole > LONGEST_RESPONSE
}

/// Receives the bytes of a part. Returns whether the response has ended.
async fn receive(body: &mut Body, parser: &mut PageParser) -> Result<bool, BrokenResponse> {
    // An incomplete item is parsed again, so the amount doubles if it is long.
    let enough = PART.max(2 * parser.receive(&[]));
    while let Some(frame) = body.frame().await {
        let data = frame.map_err(BrokenResponse::Connection)?.into_data();
        if parser.receive(&data.unwrap_or_default()) >= enough {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the major and minor version as which the server behaves.
async fn version(connection: Connection) -> Option<(u32, u32)> {
    let answer = connection.read(Purpose::Get, "Version", "/version").await;
    let body = answer.into_result(Purpose::Get, "Version");
    let version: Value = serde_json::from_slice(&body.unwrap_or_default()).unwrap_or_default();
    // Some providers append a plus sign.
    let number = |key: &str| version[key].as_str()?.trim_end_matches('+').parse().ok();
    let emulated = number("emulationMajor").zip(number("emulationMinor"));
    emulated.or(number("major").zip(number("minor")))
}

#[cfg(test)]
mod tests;
