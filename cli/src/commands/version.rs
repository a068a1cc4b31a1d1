//! The command `version`: shows the versions of all programs involved.

use std::collections::BTreeSet;

use clap::Args;
use ipam::error::chain;
use ipam_datastore::live::admin::{OPERATOR, operator_pods};
use ipam_datastore::live::lookup::server_version;
use ipam_datastore::wire::ClusterDetails;
use schemars::JsonSchema;
use serde::Serialize;

use crate::Error;
use crate::args::ClusterArgs;
use crate::commands::lock::information;
use crate::output::{CommandResult, Item, OutputArgs, Screen, TextTable, folded, text as column};
use crate::snapshot::ClusterClient;

/// Arguments of `version`.
#[derive(Debug, Args)]
pub struct VersionArgs {
    /// Show only the version of this program, without connecting to a cluster.
    #[arg(long)]
    pub client: bool,

    /// The cluster to connect to.
    #[command(flatten)]
    pub cluster: ClusterArgs,

    /// Output options.
    #[command(flatten)]
    pub output: OutputArgs,
}

/// Version of a program.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Version {
    /// `ipamctl`, `ipam-operator`, `Calico`, `API server` or `API group`.
    pub component: &'static str,
    /// Version, or the reason why it is unknown.
    pub version: String,
}

impl Item for Version {
    const KIND: &'static str = "Version";

    fn name(&self) -> String {
        format!("{}/{}", self.component, self.version)
    }
}

fn text(versions: &[Version], screen: &Screen) -> String {
    let mut table = TextTable::new([column("COMPONENT", 0), folded("VERSION", 0)]);
    for row in versions {
        table.row([row.component.into(), row.version.clone()]);
    }
    table.render(screen)
}

/// Runs the command. Versions that cannot be read are shown as unknown: the command does not fail
/// because of the cluster.
///
/// # Errors
/// The versions cannot be written as JSON or YAML.
pub fn run(args: &VersionArgs) -> Result<CommandResult, Error> {
    let mut versions = vec![Version {
        component: "ipamctl",
        version: env!("CARGO_PKG_VERSION").into(),
    }];
    if !args.client {
        versions.extend(match ClusterClient::connect(&args.cluster) {
            Ok(cluster) => of_cluster(&cluster),
            Err(e) => vec![Version {
                component: "API server",
                version: unknown(&e),
            }],
        });
    }
    let text = args
        .output
        .render(&versions, |screen| text(&versions, screen))?;
    Ok(CommandResult::done(text))
}

fn unknown(e: &dyn std::error::Error) -> String {
    format!("unknown: {}", chain(e))
}

fn of_cluster(cluster: &ClusterClient) -> Vec<Version> {
    let store = &cluster.store;
    let operator = match cluster.wait(operator_pods(store, None, OPERATOR)) {
        Ok(pods) if pods.is_empty() => "not installed".into(),
        Ok(pods) => {
            let images: BTreeSet<String> = pods.into_iter().flat_map(|pod| pod.images).collect();
            images.into_iter().collect::<Vec<_>>().join(", ")
        }
        Err(e) => unknown(&e),
    };
    let calico = match information(cluster) {
        Ok(row) => Some(ClusterDetails::of(&row).calico_version)
            .filter(|version| !version.is_empty())
            .unwrap_or_else(|| "unknown".into()),
        Err(e) => unknown(&e),
    };
    let server = cluster.wait(server_version(store.connection()));
    let versions = [
        ("ipam-operator", operator),
        ("Calico", calico),
        ("API server", server.unwrap_or_else(|e| unknown(&e))),
        ("API group", store.group().to_string()),
    ];
    versions
        .map(|(component, version)| Version { component, version })
        .into()
}
