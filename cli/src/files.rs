//! The files that a command reads, and therefore must not write.

use std::path::PathBuf;

use crate::args::{ClusterArgs, InputArgs};

impl ClusterArgs {
    /// Returns the kubeconfig files that may be read.
    pub(crate) fn files(&self) -> Vec<PathBuf> {
        let named = std::env::var_os("KUBECONFIG").unwrap_or_default();
        let default = std::env::home_dir().map(|home| home.join(".kube/config"));
        let others = self.kubeconfig.clone().into_iter().chain(default);
        std::env::split_paths(&named).chain(others).collect()
    }
}

impl InputArgs {
    /// Returns the dumps and the kubeconfig files that may be read.
    pub(crate) fn files(&self) -> Vec<PathBuf> {
        [self.from.clone(), self.cluster.files()].concat()
    }
}
