//! The references for the start of the operator: readers of the kinds that it watches.
//!
//! Each kind has a task, and is read as one response in its cheapest encoding. The plain reader
//! discards the bytes. The other one decodes the fields that the operator uses, and discards those.

mod decode;

use std::io;
use std::net::SocketAddr;

use http::header::{ACCEPT, HOST};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use ipam_objects::ApiGroup;
use ipam_objects::resources::place;
use ipam_objects::update::ResourceKind;
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use self::decode::Decoder;
use crate::process::cpu_seconds;

/// What a reader has read.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Read {
    /// Size of the responses.
    pub bytes: usize,
    /// Number of addresses in the pods that were decoded.
    pub reported: usize,
    /// Number of addresses in the blocks that were decoded.
    pub allocated: usize,
    /// CPU seconds of the process.
    pub cpu: f64,
}

/// Reads all kinds from a server.
///
/// # Errors
/// A request failed, or an object cannot be decoded.
pub fn read(server: SocketAddr, decode: bool) -> io::Result<Read> {
    Runtime::new()?.block_on(async {
        let mut tasks = JoinSet::new();
        for kind in ResourceKind::ALL {
            if ![ResourceKind::Vm, ResourceKind::Vmi].contains(&kind) {
                tasks.spawn(read_kind(server, kind, decode));
            }
        }
        let mut sum = Read::default();
        for read in tasks.join_all().await {
            let read = read?;
            sum.bytes += read.bytes;
            sum.reported += read.reported;
            sum.allocated += read.allocated;
        }
        sum.cpu = cpu_seconds("self").unwrap_or_default();
        Ok(sum)
    })
}

async fn read_kind(server: SocketAddr, kind: ResourceKind, decode: bool) -> io::Result<Read> {
    let stream = TokioIo::new(TcpStream::connect(server).await?);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(stream)
        .await
        .map_err(io::Error::other)?;
    let mut connections = JoinSet::new();
    connections.spawn(connection);
    let request = http::Request::get(place(kind, ApiGroup::V1).1)
        .header(HOST, "localhost")
        .header(
            ACCEPT,
            "application/vnd.kubernetes.protobuf, application/json",
        )
        .body(String::new())
        .map_err(io::Error::other)?;
    let response = sender
        .send_request(request)
        .await
        .map_err(io::Error::other)?;
    if !response.status().is_success() {
        return Err(io::Error::other(format!("{kind}: {}", response.status())));
    }
    consume(response.into_body(), decode.then(|| Decoder::new(kind))).await
}

async fn consume(mut body: Incoming, mut decoder: Option<Decoder>) -> io::Result<Read> {
    let mut read = Read::default();
    while let Some(frame) = body.frame().await {
        let data = frame
            .map_err(io::Error::other)?
            .into_data()
            .unwrap_or_default();
        read.bytes += data.len();
        if let Some(decoder) = &mut decoder {
            decoder.receive(&data, &mut read)?;
        }
    }
    Ok(read)
}
