//! Reloads the configuration file. A change is applied as a whole or not at all.
//!
//! The file is polled, because file watches miss changes behind the symbolic links of a mounted
//! `ConfigMap`.

use std::path::{Path, PathBuf};

use ipam_accounting::Time;
use ipam_dump::config_file;
use ipam_inspect::opt_outs::OptOutSettings;

use super::{ConfigError, OperatorConfig, Overrides, Remark, Values};

/// Why writes are suspended if a file that may have new opt-outs cannot be parsed.
const UNREADABLE: &str = "the opt-outs of the file cannot be read";

/// Outcome of checking the configuration file for changes.
#[derive(Debug)]
pub enum Reload {
    /// The file is unchanged.
    Same,
    /// The file was applied. Contains the new configuration, the keys that changed, and the keys
    /// whose change needs a restart.
    Taken(Box<OperatorConfig>, Vec<&'static str>, Vec<&'static str>),
    /// The file is invalid, for the given reason; the previous values stay in force.
    Rejected(String),
}

/// The configuration together with its sources, for reloading.
#[derive(Debug)]
pub struct FollowedConfig {
    given: Overrides,
    path: Option<PathBuf>,
    text: Option<String>,
    /// The values in force.
    pub values: Values,
    /// Whether the file could not be read at the last check.
    missing: bool,
    /// Why the file was rejected at the last check; `None` if it was valid.
    pub rejected: Option<String>,
    /// Why the rejected file may protect more than the values in force.
    unapplied: Option<String>,
    /// Time at which values were last applied.
    pub taken: Time,
}

fn read(path: &Path) -> Result<String, ConfigError> {
    config_file::read(path).map_err(|e| ConfigError(vec![format!("{}: {e}", path.display())]))
}

fn gather(
    given: &Overrides,
    path: Option<&Path>,
    text: Option<&str>,
    now: Time,
) -> Result<(Values, OperatorConfig), ConfigError> {
    let name = path.map(|p| p.display().to_string()).unwrap_or_default();
    let values = Values::gather(given, text.map(|t| (name.as_str(), t)))?;
    let config = OperatorConfig::of(&values, now)?;
    Ok((values, config))
}

impl FollowedConfig {
    /// Reads all sources for the first time.
    ///
    /// # Errors
    /// Fails if the file cannot be read or a source is invalid.
    pub fn first(
        given: Overrides,
        path: Option<PathBuf>,
        now: Time,
    ) -> Result<(Self, OperatorConfig), ConfigError> {
        let text = path.as_deref().map(read).transpose()?;
        let (values, config) = gather(&given, path.as_deref(), text.as_deref(), now)?;
        let followed = Self {
            given,
            path,
            text,
            values,
            missing: false,
            rejected: None,
            unapplied: None,
            taken: now,
        };
        Ok((followed, config))
    }

    /// Checks the file for changes and applies them.
    pub fn look(&mut self, now: Time) -> Reload {
        let Some(path) = self.path.clone() else {
            return Reload::Same;
        };
        let text = match read(&path) {
            // A mounted file may be absent for a moment while it is replaced.
            Err(_) if !self.missing => {
                self.missing = true;
                return Reload::Same;
            }
            Err(e) => {
                // Forget the text, so that the next readable version is evaluated even if it is
                // unchanged.
                self.text = None;
                if path.exists() {
                    self.unapplied = Some(UNREADABLE.into());
                }
                return self.reject(e.to_string());
            }
            Ok(text) => text,
        };
        self.missing = false;
        if Some(&text) == self.text.as_ref() {
            return Reload::Same;
        }
        self.text = Some(text.clone());
        self.unapplied = self.unapplied_in(&text);
        match self.apply(&path, &text, now) {
            Ok(taken) => taken,
            Err(e) => self.reject(e.to_string()),
        }
    }

    /// Puts the values of a file in force. Changes nothing if the file is invalid.
    fn apply(&mut self, path: &Path, text: &str, now: Time) -> Result<Reload, ConfigError> {
        let (mut values, _) = gather(&self.given, Some(path), Some(text), now)?;
        let restart = values.keep_until_restart(&self.values);
        let config = OperatorConfig::of(&values, now)?;
        let changed = values.changed_from(&self.values);
        self.values = values;
        self.rejected = None;
        self.taken = now;
        self.unapplied = None;
        Ok(Reload::Taken(Box::new(config), changed, restart))
    }

    /// Returns whether the file has changed, so that the next [`look`](Self::look) would apply it or
    /// suspend all writes.
    pub fn has_changed(&self, now: Time) -> bool {
        let Some(path) = &self.path else { return false };
        let Ok(text) = read(path) else {
            return self.unapplied.is_none() && path.exists();
        };
        Some(&text) != self.text.as_ref()
            && (gather(&self.given, Some(path), Some(&text), now).is_ok()
                || self.unapplied_in(&text).is_some())
    }

    /// Returns why nothing may be written although the operator runs: the file has opt-outs that
    /// are not in force, because of a mistake in them or because the file was rejected.
    pub fn suspension(&self) -> Option<String> {
        let mistakes = &self.values.opt_outs.mistakes;
        let of_values = (!mistakes.is_empty()).then(|| mistakes.join("; "));
        self.unapplied.clone().or(of_values)
    }

    /// Returns the keys whose values in the file are not in force before a restart.
    pub(crate) fn awaiting_restart(&self) -> Vec<&'static str> {
        let notes = self.values.notes.iter();
        let waiting = notes.filter(|(_, note)| matches!(note, Remark::NeedsRestart));
        waiting.map(|(key, _)| *key).collect()
    }

    /// Returns whether all writes are suspended, for any reason.
    pub(crate) fn is_paused(&self) -> bool {
        self.values.get("paused").0 == true || self.suspension().is_some()
    }

    /// Returns which protection would be lost if a text were rejected.
    fn unapplied_in(&self, text: &str) -> Option<String> {
        let Ok(file) = config_file::parse(text) else {
            return OptOutSettings::are_mentioned(text).then(|| UNREADABLE.into());
        };
        let new = OptOutSettings::of(&file);
        let added = new.beyond(&self.values.opt_outs).map(|(kind, entry)| {
            let key = kind.key();
            format!("{key}: \"{entry}\" is not in force, because the file is invalid")
        });
        let all: Vec<String> = new.mistakes.iter().cloned().chain(added).collect();
        (!all.is_empty()).then(|| all.join("; "))
    }

    fn reject(&mut self, why: String) -> Reload {
        if self.rejected.as_ref() == Some(&why) {
            return Reload::Same;
        }
        self.rejected = Some(why.clone());
        Reload::Rejected(why)
    }
}
