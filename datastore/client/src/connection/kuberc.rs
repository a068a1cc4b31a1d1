//! Obeys the policy for credential plugins in kubectl's preferences, the file `kuberc`.
//!
//! The file is read before each run of a plugin, and at no other time. As for kubectl, a file that
//! `KUBERC` names must be usable, while an unusable `~/.kube/kuberc` only causes a warning.

use std::io::ErrorKind;
use std::path::{Component, Path, PathBuf};

use serde::Deserialize;
use serde_json::Value;

const LOG_TARGET: &str = "ipam_datastore::live::connection";

/// The start of the `apiVersion` of a `Preference`.
const API_GROUP: &str = "kubectl.config.k8s.io/";
const VERSION_WITHOUT_POLICY: &str = "v1alpha1";
const KNOWN_VERSIONS: [&str; 3] = [VERSION_WITHOUT_POLICY, "v1beta1", "v1"];

/// Why a plugin may not run. Each message follows the path of the file.
#[derive(Debug, thiserror::Error)]
enum Reason {
    #[error("cannot be read: {0}")]
    Read(std::io::Error),
    #[error("contains no valid Preference")]
    NoPreference,
    #[error("has the unknown credentialPluginPolicy {0:?}")]
    UnknownPolicy(String),
    #[error("has a credentialPluginAllowlist without the credentialPluginPolicy Allowlist")]
    UnusedList,
    #[error("has an invalid entry {0} in its credentialPluginAllowlist")]
    InvalidEntry(usize),
    #[error("has the credentialPluginPolicy DenyAll")]
    DenyAll,
    #[error("does not have it in its credentialPluginAllowlist")]
    NotListed,
}

/// The refusal of a plugin by a `kuberc`.
#[derive(Debug, thiserror::Error)]
#[error("{} {reason}", file.display())]
pub(super) struct Forbidden {
    file: PathBuf,
    reason: Reason,
}

#[derive(Default, Deserialize)]
struct Preference {
    #[serde(rename = "credentialPluginPolicy")]
    policy: Option<String>,
    #[serde(rename = "credentialPluginAllowlist")]
    allowlist: Option<Vec<Entry>>,
}

#[derive(Deserialize)]
struct Entry {
    command: Option<String>,
    /// The earlier spelling of `command`.
    name: Option<String>,
}

/// Returns the program to run for the command of a plugin, if the policy permits it.
pub(super) fn permitted(command: &str) -> Result<PathBuf, Forbidden> {
    let named = std::env::var_os("KUBERC").filter(|path| !path.is_empty());
    let feature = std::env::var("KUBECTL_KUBERC").unwrap_or_default();
    if feature.eq_ignore_ascii_case("false") || named.as_ref().is_some_and(|path| path == "off") {
        return Ok(command.into());
    }
    let (file, preference) = if let Some(file) = named.map(PathBuf::from) {
        let preference = read(&file);
        (file, preference)
    } else if let Some(home) = std::env::home_dir() {
        let file = home.join(".kube/kuberc");
        let preference = read_if_usable(&file);
        (file, Ok(preference))
    } else {
        return Ok(command.into());
    };
    preference
        .and_then(|preference| preference.permitted(command))
        .map_err(|reason| Forbidden { file, reason })
}

fn read_if_usable(file: &Path) -> Preference {
    read(file).unwrap_or_else(|reason| {
        if !matches!(&reason, Reason::Read(e) if e.kind() == ErrorKind::NotFound) {
            tracing::warn!(
                target: LOG_TARGET,
                file = %file.display(),
                error = %reason,
                "ignoring the kuberc"
            );
        }
        Preference::default()
    })
}

fn read(file: &Path) -> Result<Preference, Reason> {
    let text = std::fs::read_to_string(file).map_err(Reason::Read)?;
    if text.trim().is_empty() {
        return Ok(Preference::default());
    }
    parse(&text).ok_or(Reason::NoPreference)
}

/// Returns the first valid `Preference` of a known version. If no document has a known version, the
/// others are read like `v1`, so that a later kubectl cannot turn the policy off by converting the
/// file.
fn parse(text: &str) -> Option<Preference> {
    // The documents are parsed one by one, because an invalid one must not hide the next.
    let (known, unknown): (Vec<_>, Vec<_>) = text
        .split("\n---")
        .filter_map(Document::parse)
        .partition(|document| KNOWN_VERSIONS.contains(&document.version.as_str()));
    let documents = if known.is_empty() { unknown } else { known };
    documents.into_iter().find_map(Document::into_preference)
}

/// A document of the kind `Preference` in kubectl's API group.
struct Document {
    version: String,
    content: Value,
}

impl Document {
    fn parse(text: &str) -> Option<Self> {
        // Unlike a struct, a value accepts a repeated key, of which the last one counts.
        let content: Value = yaml_serde::from_str(text).ok()?;
        let version = content["apiVersion"]
            .as_str()?
            .strip_prefix(API_GROUP)?
            .to_owned();
        (content["kind"] == "Preference").then_some(Self { version, content })
    }

    fn into_preference(self) -> Option<Preference> {
        if self.version == VERSION_WITHOUT_POLICY {
            return Some(Preference::default());
        }
        serde_json::from_value(self.content).ok()
    }
}

impl Preference {
    fn permitted(self, command: &str) -> Result<PathBuf, Reason> {
        match self.policy.as_deref().unwrap_or_default() {
            "Allowlist" => listed(&self.allowlist.unwrap_or_default(), command),
            "DenyAll" => Err(Reason::DenyAll),
            "" | "AllowAll" if self.allowlist.is_some() => Err(Reason::UnusedList),
            "" | "AllowAll" => Ok(command.into()),
            other => Err(Reason::UnknownPolicy(other.into())),
        }
    }
}

impl Entry {
    /// Returns the command, unless it is missing, contradictory or not in its shortest form.
    fn command(&self) -> Option<&Path> {
        let spellings = self.command.iter().chain(&self.name);
        let mut spellings = spellings.filter(|text| !text.is_empty());
        let text = spellings.next()?;
        let path = Path::new(text);
        let is_valid =
            spellings.all(|other| other == text) && shortest(path).as_os_str() == path.as_os_str();
        is_valid.then_some(path)
    }
}

/// Returns the path of a command that an entry names. The caller runs this path, so that a `PATH`
/// among the variables of the plugin cannot select another program.
fn listed(entries: &[Entry], command: &str) -> Result<PathBuf, Reason> {
    let mut allowed = Vec::new();
    for (index, entry) in entries.iter().enumerate() {
        let command = entry.command().ok_or(Reason::InvalidEntry(index + 1))?;
        allowed.push(command);
    }
    let command = Path::new(command);
    let program = if is_bare_name(command) {
        locate(command)
    } else {
        let absolute = std::path::absolute(command).ok();
        absolute.map(|path| shortest(&path))
    };
    let program = program.ok_or(Reason::NotListed)?;
    let names_program = |entry: &Path| locate(entry).as_ref() == Some(&program);
    if allowed.into_iter().any(names_program) {
        Ok(program)
    } else {
        Err(Reason::NotListed)
    }
}

fn is_bare_name(command: &Path) -> bool {
    command.file_name() == Some(command.as_os_str())
}

/// Looks for a bare name in `PATH`, and returns any other command as it is.
fn locate(command: &Path) -> Option<PathBuf> {
    if !is_bare_name(command) {
        return Some(command.into());
    }
    let folders = std::env::var_os("PATH")?;
    std::env::split_paths(&folders)
        .map(|folder| shortest(&folder.join(command)))
        .find(|path| path.is_absolute() && is_executable(path))
}

#[cfg(unix)]
fn is_executable(path: &Path) -> bool {
    use std::os::unix::fs::PermissionsExt as _;

    let metadata = path.metadata();
    metadata.is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
}

#[cfg(not(unix))]
fn is_executable(path: &Path) -> bool {
    path.is_file()
}

/// Removes `.`, `..` and repeated separators from a path, without following links.
fn shortest(path: &Path) -> PathBuf {
    let mut short = PathBuf::new();
    for component in path.components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir if short.file_name().is_some() => {
                short.pop();
            }
            other => short.push(other),
        }
    }
    short
}
