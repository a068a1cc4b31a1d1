//! Finds the files of the kubeconfig, and merges them as kubectl does.
//!
//! `Kubeconfig::read` of kube fails on a missing file in `KUBECONFIG`, and lets an empty
//! `current-context` hide that of a later file.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use kube::config::{Kubeconfig, KubeconfigError as KubeError};

use super::kubeconfig::KubeconfigError;
use super::{Access, ConnectError};

/// Where the kubeconfig is.
#[derive(Debug)]
pub(super) enum Source {
    /// A file that the caller has named.
    Named(PathBuf),
    /// The value of `KUBECONFIG`, a list of files.
    Variable(OsString),
    /// `~/.kube/config`; `None` without a home directory.
    Default(Option<PathBuf>),
}

impl Source {
    /// Returns the source for this process.
    pub fn find(access: &Access) -> Self {
        Self::choose(access, std::env::var_os("KUBECONFIG"), std::env::home_dir())
    }

    pub fn choose(access: &Access, variable: Option<OsString>, home: Option<PathBuf>) -> Self {
        if let Some(path) = &access.kubeconfig {
            return Self::Named(path.clone());
        }
        match variable.filter(|list| !list.is_empty()) {
            Some(list) => Self::Variable(list),
            None => Self::Default(home.map(|home| home.join(".kube/config"))),
        }
    }

    /// Returns the files in the order of their precedence. They may not exist.
    pub fn files(&self) -> Vec<PathBuf> {
        match self {
            Self::Named(path) => vec![path.clone()],
            Self::Variable(list) => std::env::split_paths(list)
                .filter(|path| !path.as_os_str().is_empty())
                .collect(),
            Self::Default(path) => path.iter().cloned().collect(),
        }
    }

    /// Reads the kubeconfig. Returns `None` if nothing is configured: no file is named, and the
    /// default one is missing or says nothing about a cluster.
    pub fn read(&self) -> Result<Option<Kubeconfig>, KubeconfigError> {
        match self {
            Self::Named(path) => read_file(path).map(Some),
            Self::Variable(list) => match merge_existing(&self.files())? {
                Some(merged) => Ok(Some(merged)),
                None => Err(KubeconfigError::NoListedFile(list.clone())),
            },
            // In a container, the home directory may be that of another user, and closed.
            Self::Default(Some(path)) if path.exists() => {
                Ok(Some(read_file(path)?).filter(mentions_cluster))
            }
            Self::Default(_) => Ok(None),
        }
    }
}

/// Returns the names of all contexts of the kubeconfig, sorted.
///
/// # Errors
/// The kubeconfig cannot be read.
pub fn context_names(access: &Access) -> Result<Vec<String>, ConnectError> {
    let file = Source::find(access).read();
    let file = file.map_err(|e| ConnectError::new(ipam::error::chain(&e)))?;
    let contexts = file.into_iter().flat_map(|file| file.contexts);
    let mut names = Vec::from_iter(contexts.map(|context| context.name));
    names.sort();
    names.dedup();
    Ok(names)
}

fn mentions_cluster(file: &Kubeconfig) -> bool {
    file.current_context.is_some() || !file.contexts.is_empty() || !file.clusters.is_empty()
}

/// Merges the files that exist; `None` if there is none. The first file that has an entry wins.
fn merge_existing(files: &[PathBuf]) -> Result<Option<Kubeconfig>, KubeconfigError> {
    let mut merged: Option<Kubeconfig> = None;
    for path in files {
        let next = match read_file(path) {
            Err(KubeconfigError::Read(_, e)) if e.kind() == ErrorKind::NotFound => continue,
            other => other?,
        };
        let both = merged.unwrap_or_default().merge(next);
        merged = Some(both.map_err(|e| KubeconfigError::Merge(path.clone(), e.into()))?);
    }
    Ok(merged)
}

fn read_file(path: &Path) -> Result<Kubeconfig, KubeconfigError> {
    let mut file = Kubeconfig::read_from(path).map_err(|error| match error {
        KubeError::ReadConfig(e, path) => KubeconfigError::Read(path, e),
        // The parser's own message quotes lines of the file, which may hold tokens.
        KubeError::Parse(e) => match e.location() {
            Some(at) => KubeconfigError::InvalidAt {
                path: path.into(),
                line: at.line(),
                column: at.column(),
            },
            None => KubeconfigError::Invalid(path.into()),
        },
        other => KubeconfigError::Merge(path.into(), other.into()),
    })?;
    check_names(path, "clusters", file.clusters.iter().map(|c| &c.name))?;
    check_names(path, "contexts", file.contexts.iter().map(|c| &c.name))?;
    check_names(path, "users", file.auth_infos.iter().map(|u| &u.name))?;
    // kubectl writes an empty name where there is no current context.
    file.current_context.take_if(|name| name.is_empty());
    remove_empty_paths(&mut file, path);
    Ok(file)
}

/// Refuses, as kubectl does, a name that occurs twice in a list of one file.
fn check_names<'a>(
    path: &Path,
    list: &'static str,
    mut names: impl Iterator<Item = &'a String>,
) -> Result<(), KubeconfigError> {
    let mut seen = BTreeSet::new();
    match names.find(|name| !seen.insert(*name)) {
        Some(name) => Err(KubeconfigError::RepeatedName {
            path: path.into(),
            list,
            name: name.clone(),
        }),
        None => Ok(()),
    }
}

/// Removes the paths that were empty in the kubeconfig at `path`, as kubectl ignores them.
fn remove_empty_paths(file: &mut Kubeconfig, path: &Path) {
    // kube has already resolved them against the folder of the file.
    let empty = path.parent().unwrap_or(Path::new("")).join("");
    let remove = |setting: &mut Option<String>| {
        setting.take_if(|value| empty.to_str() == Some(value.as_str()));
    };
    for cluster in file.clusters.iter_mut().filter_map(|c| c.cluster.as_mut()) {
        remove(&mut cluster.certificate_authority);
    }
    for user in file
        .auth_infos
        .iter_mut()
        .filter_map(|u| u.auth_info.as_mut())
    {
        remove(&mut user.client_certificate);
        remove(&mut user.client_key);
        remove(&mut user.token_file);
    }
}
