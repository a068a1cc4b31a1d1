//! Errors that end a command.

/// Why a command could not run.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The input files cannot be used.
    #[error(transparent)]
    Dump(#[from] ipam_dump::DumpError),
    /// A signal has stopped a release.
    #[error("the command was interrupted")]
    Interrupted,
    /// The input files contain no IPAM objects.
    #[error(
        "the files contain no Calico IPAM objects. Create a dump with `ipamctl collect FILE`, or \
         include the output of `kubectl get -o yaml` for ippools, ipamblocks, ipamhandles, \
         blockaffinities, ipreservations, clusterinformations and ipamconfigs, each with the \
         suffix .crd.projectcalico.org. With native v3 CRDs, use the suffix .projectcalico.org, \
         and ipamconfigurations instead of ipamconfigs"
    )]
    NoIpam,
    /// The cluster has neither Calico's API nor its pods.
    #[error(
        "Calico is not installed in this cluster, so there are no addresses to check or release"
    )]
    NoCalico,
    /// Calico runs, and its objects are not in the Kubernetes API.
    #[error(
        "Calico runs in this cluster without its CRDs. If Calico uses the etcd datastore, which \
         ipamctl cannot read, use `calicoctl ipam check` instead. Otherwise, the CRDs were \
         deleted. Once they are back, run `ipamctl doctor` before you create a pool or restart \
         calico-node"
    )]
    OtherDatastore,
    /// There is no kubeconfig.
    #[error("no kubeconfig found. Specify one with --kubeconfig")]
    NoKubeconfig,
    /// There is no kubeconfig, and no file is named.
    #[error("no kubeconfig found. Specify one with --kubeconfig, or read a file with --from")]
    NoInput,
    /// The API server at this address does not respond as expected.
    #[error("API server {}: {}", .0, ipam_client::connection::reason(.1))]
    Server(String, ipam_client::ConnectError),
    /// The cluster cannot be reached.
    #[error(transparent)]
    Connect(#[from] ipam_client::ConnectError),
    /// The API server refused a request.
    #[error(transparent)]
    Store(#[from] ipam::StoreError),
    /// An IPAM operation failed.
    #[error(transparent)]
    Ipam(#[from] ipam::Error),
    /// The cluster has no `ClusterInformation`.
    #[error("the ClusterInformation object does not exist, so Calico is not set up completely")]
    NoClusterInformation,
    /// The async runtime cannot be started.
    #[error("failed to start the async runtime")]
    Runtime(#[source] std::io::Error),
    /// The argument is not an IP address.
    #[error(
        "invalid IP address specified: {0}. Specify a single address, such as 10.0.0.1 or fd00::1"
    )]
    Address(String),
    /// There is no object of this name.
    #[error("{0} was not found")]
    NotFound(String),
    /// No pod of the operator has these labels. The second text is the command `doctor`.
    #[error(
        "no pod with the labels {0} was found. The operator may be stopped or not installed. To \
         check the cluster, run `{1}`"
    )]
    NoOperator(String, String),
    /// A request is invalid, or a condition for it does not hold. Nothing was written.
    #[error("{0}")]
    Refused(String),
    /// A pool that the user has named cannot be used.
    #[error(transparent)]
    Pool(#[from] ipam_diagnosis::placement::UnfitPool),
    /// Standard input is not a terminal, so a question cannot be answered.
    #[error(
        "cannot ask for confirmation because standard input is not a terminal. Add --yes to \
         confirm"
    )]
    Unconfirmed,
    /// A report cannot be decoded.
    #[error("{0} is not a report from `ipamctl check` or `calicoctl ipam check`")]
    Report(String, #[source] serde_json::Error),
    /// A file cannot be read or written.
    #[error("{0}")]
    File(String, #[source] std::io::Error),
    /// The output cannot be written.
    #[error("failed to write the output")]
    Output(#[source] std::io::Error),
    /// The output cannot be written as JSON.
    #[error("failed to write the output as JSON")]
    Json(#[from] serde_json::Error),
    /// The output cannot be written as YAML.
    #[error("failed to write the output as YAML")]
    Yaml(#[from] yaml_serde::Error),
}
