//! Measures the operator on a test API server with a million addresses.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::ExitCode;

use clap::Parser;
// The readers are compared with the operator, so they have its allocator.
use ipam_jemalloc as _;
use ipam_million::reader;
use ipam_million::run::{Options, run};

#[derive(Parser)]
enum Command {
    /// Run the scenarios, and print a table of results, limits and goals.
    ///
    /// Exit status: 1 for a wrong result, otherwise 3 for a missed limit. A goal never fails.
    Run(Box<Options>),
    /// Read what the operator reads at its start from the server on this port of loopback.
    Read {
        port: u16,
        /// Also decode the fields that the operator uses.
        #[arg(long)]
        decode: bool,
    },
    /// Print the dump of a cluster with this many allocated addresses.
    Dump {
        addresses: u32,
        /// Print YAML instead of JSON.
        #[arg(long)]
        yaml: bool,
    },
}

fn main() -> std::io::Result<ExitCode> {
    match Command::parse() {
        Command::Run(options) => {
            let checks = run(&options);
            checks.print();
            Ok(ExitCode::from(checks.exit_status()))
        }
        Command::Dump { addresses, yaml } => {
            let mut out = std::io::BufWriter::new(std::io::stdout().lock());
            ipam_million::generator::write_dump(addresses, yaml, &mut out)?;
            Ok(ExitCode::SUCCESS)
        }
        Command::Read { port, decode } => {
            let read = reader::read(SocketAddr::from((Ipv4Addr::LOCALHOST, port)), decode)?;
            println!("{}", serde_json::to_string(&read)?);
            Ok(ExitCode::SUCCESS)
        }
    }
}
