//! The command `version`: shows the versions of all programs involved, and what Calico can do.

use std::collections::BTreeSet;

use clap::Args;
use ipam::error::chain;
use ipam_client::admin::{OPERATOR, operator_pods};
use ipam_client::lookup::server_version;
use ipam_objects::capabilities::{Capabilities, Feature};
use ipam_objects::program;
use ipam_objects::wire::ClusterDetails;
use schemars::JsonSchema;
use serde::Serialize;

use crate::Error;
use crate::args::ClusterArgs;
use crate::datastore_lock::information;
use crate::output::{CommandResult, Item, OutputArgs, Screen, TextTable, folded, text as column};
use crate::snapshot::ClusterClient;

/// The component that lists the controllers that the version of Calico offers. The table omits it,
/// because readers take it for the controllers that are enabled.
const CONTROLLERS: &str = "IPAM controllers";

/// Arguments of `version`.
#[derive(Debug, Args)]
pub struct VersionArgs {
    /// Show only the ipamctl version, without connecting to a cluster.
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
pub(crate) struct Version {
    /// `ipamctl`, `ipam-operator`, `Calico`, `API server`, `API group`, `cluster type`, `IPAM
    /// controllers`, or a feature that only some versions of Calico have. `IPAM controllers` lists
    /// the controllers that this version of Calico offers, whether they are enabled or not.
    pub component: &'static str,
    /// Version, whether Calico has the feature, or the reason why that is unknown.
    pub version: String,
    /// Commit from which `ipamctl` was built, or `unknown`. Other components have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<&'static str>,
}

impl Version {
    fn new(component: &'static str, version: String) -> Self {
        Self {
            component,
            version,
            revision: None,
        }
    }
}

impl Item for Version {
    const KIND: &'static str = "Version";

    fn name(&self) -> String {
        format!("{}/{}", self.component, self.version)
    }
}

fn text(versions: &[Version], screen: &Screen) -> String {
    let mut table = TextTable::new([column("COMPONENT", 0), folded("VERSION", 0)]);
    for row in versions.iter().filter(|row| row.component != CONTROLLERS) {
        let version = match row.revision {
            Some(_) => program::version_and_revision(),
            None => &row.version,
        };
        table.row([row.component.into(), version.to_owned()]);
    }
    table.render(screen)
}

/// Runs the command. Versions that cannot be read are shown as unknown: the command does not fail
/// because of the cluster.
///
/// # Errors
/// The versions cannot be written as JSON or YAML.
pub(crate) fn run(args: &VersionArgs) -> Result<CommandResult, Error> {
    let mut versions = vec![Version {
        component: "ipamctl",
        version: program::VERSION.into(),
        revision: Some(program::revision()),
    }];
    if !args.client {
        versions.extend(match ClusterClient::connect(&args.cluster) {
            Ok(cluster) => cluster_versions(&cluster),
            Err(e) => vec![Version::new("API server", unknown(&e))],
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

fn cluster_versions(cluster: &ClusterClient) -> Vec<Version> {
    let store = &cluster.store;
    let operator = match cluster.wait(operator_pods(store, None, OPERATOR)) {
        // An operator that is installed but stopped has no pods either.
        Ok(pods) if pods.is_empty() => "no pods".into(),
        Ok(pods) => {
            let images: BTreeSet<String> = pods.into_iter().flat_map(|pod| pod.images).collect();
            images.into_iter().collect::<Vec<_>>().join(", ")
        }
        Err(e) => unknown(&e),
    };
    let details = information(cluster).map(|row| ClusterDetails::of(&row));
    let detail = |field: fn(&ClusterDetails) -> &String| match details.as_ref().map(field) {
        Ok(text) if text.is_empty() => "unknown".into(),
        Ok(text) => text.clone(),
        Err(e) => unknown(e),
    };
    let server = cluster.wait(server_version(store.connection()));
    let mut versions = vec![
        Version::new("ipam-operator", operator),
        Version::new("Calico", detail(|d| &d.calico_version)),
        Version::new("API server", server.unwrap_or_else(|e| unknown(&e))),
        Version::new("API group", store.group().to_string()),
        Version::new("cluster type", detail(|d| &d.cluster_type)),
    ];
    versions.extend(features(&cluster.capabilities()));
    versions
}

/// Returns what Calico can do.
fn features(calico: &Capabilities) -> Vec<Version> {
    let mut rows = Vec::new();
    for &feature in Feature::ALL.iter() {
        let answer = match (calico.known(feature), calico.requirement(feature)) {
            (None, _) => "unknown".into(),
            (_, None) => "yes".into(),
            (_, Some(needs)) => format!("no: {needs}"),
        };
        rows.push(Version::new(feature.name(), answer));
    }
    let controllers = match calico.known(Feature::LoadBalancerIpam) {
        Some(_) => calico.controllers().join(","),
        None => "unknown".into(),
    };
    rows.push(Version::new(CONTROLLERS, controllers));
    rows
}
