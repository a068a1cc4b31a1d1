//! Tests the readers as the processes that the measurement starts.

use std::process::Command;

use ipam_million::reader::Read;
use ipam_million::server::{Limits, Server};

fn read(server: &Server, flags: &[&str]) -> Read {
    let port = server.address().port().to_string();
    let mut command = Command::new(env!("CARGO_BIN_EXE_ipam-million"));
    let output = command
        .args(["read", &port])
        .args(flags)
        .output()
        .expect("runs");
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).expect("JSON")
}

#[test]
fn both_readers_get_the_same_bytes_and_one_finds_every_address() {
    let limits = Limits {
        churn: 0.0,
        ..Limits::REAL
    };
    let server = Server::start(2000, 7, limits).expect("a server");
    let plain = read(&server, &[]);
    let decoded = read(&server, &["--decode"]);
    assert_eq!(plain.bytes, decoded.bytes);
    assert_eq!((plain.reported, plain.allocated), (0, 0));
    assert_eq!((decoded.reported, decoded.allocated), (1993, 2000));
}
