//! Runs the credential plugin of a kubeconfig (`exec`).

use std::io::IsTerminal as _;
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};

use ipam_objects::text::time;
use kube::config::{ExecConfig, ExecInteractiveMode};
use serde::Deserialize;
use serde_json::json;

use super::credentials::{Credential, CredentialError, Reuse};
use super::identity::Identity;
use super::kuberc::{self, Forbidden};

/// What a plugin did in place of printing a credential. Each message follows its name.
#[derive(Debug, thiserror::Error)]
pub(super) enum PluginError {
    #[error("may not run: {0}")]
    Forbidden(#[from] Forbidden),
    #[error("cannot be started: {0}")]
    Start(std::io::Error),
    #[error("cannot be started: {cause}. {hint}")]
    StartWithHint { cause: std::io::Error, hint: String },
    #[error("failed with {0}")]
    Failed(std::process::ExitStatus),
    #[error("printed no ExecCredential with a status")]
    NoStatus,
    #[error("printed an invalid expiry: {0}")]
    InvalidExpiry(String),
    #[error("printed neither a token nor a certificate with its key")]
    NoCredential,
}

/// The last credential of each plugin. A plugin may ask for a password, so all connections of the
/// process share its result.
static KNOWN: Mutex<Vec<(Plugin, Credential)>> = Mutex::new(Vec::new());

/// A credential plugin, and the server for which it is run.
#[derive(Clone)]
pub(super) struct Plugin {
    pub exec: ExecConfig,
    pub server: String,
}

#[derive(Deserialize)]
struct ExecCredential {
    status: Status,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    token: Option<String>,
    client_certificate_data: Option<String>,
    client_key_data: Option<String>,
    expiration_timestamp: Option<String>,
}

impl Plugin {
    /// Returns the credential of the plugin. Blocks the thread while the plugin runs.
    pub(super) fn credential(&self, reuse: Reuse) -> Result<Credential, CredentialError> {
        let known = || KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
        let same = |other: &Self| {
            let call = |p: &Self| json!([p.server, p.exec.command, p.exec.args, p.exec.env]);
            call(self) == call(other)
        };
        let last = known().iter().find(|(plugin, _)| same(plugin)).cloned();
        if let Some((_, last)) = last
            && reuse == Reuse::UntilExpiry
            && !last.expired()
        {
            return Ok(last);
        }
        let program = (self.exec.command.as_ref()).ok_or(CredentialError::NoCommand)?;
        let new = (self.run(program).and_then(|output| parse(&output))).map_err(|cause| {
            CredentialError::Plugin {
                program: program.clone(),
                cause,
            }
        })?;
        let mut known = known();
        known.retain(|(plugin, _)| !same(plugin));
        known.push((self.clone(), new.clone()));
        Ok(new)
    }

    fn run(&self, program: &str) -> Result<Vec<u8>, PluginError> {
        let exec = &self.exec;
        let interactive = exec.interactive_mode != Some(ExecInteractiveMode::Never)
            && std::io::stdin().is_terminal();
        let mut info = json!({ "apiVersion": exec.api_version, "kind": "ExecCredential",
            "spec": { "interactive": interactive } });
        if let Some(cluster) = &exec.cluster {
            info["spec"]["cluster"] = json!(cluster);
        }
        let variables = exec.env.iter().flatten();
        let mut command = Command::new(kuberc::permitted(program)?);
        command
            .args(exec.args.iter().flatten())
            .envs(variables.filter_map(|v| v.get("name").zip(v.get("value"))))
            .env("KUBERNETES_EXEC_INFO", info.to_string())
            .stderr(Stdio::inherit());
        if interactive {
            command.stdin(Stdio::inherit());
        }
        let output = command.output().map_err(|e| match &exec.install_hint {
            Some(hint) => PluginError::StartWithHint {
                cause: e,
                hint: hint.trim().into(),
            },
            None => PluginError::Start(e),
        })?;
        if !output.status.success() {
            return Err(PluginError::Failed(output.status));
        }
        Ok(output.stdout)
    }
}

/// Parses the output of a plugin. The error does not quote it, because it may be a secret.
fn parse(output: &[u8]) -> Result<Credential, PluginError> {
    let parsed = serde_json::from_slice(output).or_else(|_| yaml_serde::from_slice(output));
    let ExecCredential { status } = parsed.map_err(|_| PluginError::NoStatus)?;
    let given = |text: Option<String>| text.filter(|text| !text.is_empty());
    let expires = given(status.expiration_timestamp).map(|text| time(&text));
    let pair = given(status.client_certificate_data).zip(given(status.client_key_data));
    let credential = Credential {
        token: given(status.token),
        certificate: pair.map(|(certificate, key)| Identity {
            certificate: certificate.into(),
            key: key.into(),
        }),
        expires: (expires.transpose()).map_err(|e| PluginError::InvalidExpiry(e.to_string()))?,
    };
    if credential.token.is_none() && credential.certificate.is_none() {
        return Err(PluginError::NoCredential);
    }
    Ok(credential)
}
