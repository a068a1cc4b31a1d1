//! Reads the opt-outs of the operator's configuration, so that no command releases what the operator
//! must keep.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::Args;
use ipam_dump::config_file;
use ipam_inspect::installed::{InstalledOperators, installed_operators};
use ipam_inspect::opt_outs::{OptOutEffects, OptOutKind, OptOutSettings};
use ipam_inspect::remembered::remembered_pools;

use crate::Error;
use crate::assigner::stated_in;
use crate::output::note;
use crate::snapshot::{ClusterClient, Loaded};

/// Further sources of opt-outs.
#[derive(Clone, Debug, Default, Args)]
pub struct OptOutArgs {
    /// Operator configuration file to read opt-outs from. The opt-outs of an operator installed in
    /// the cluster also apply.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
}

/// What reading the configured opt-outs has revealed.
#[must_use]
pub(crate) struct OptOutProblems {
    notes: Vec<String>,
    warnings: Vec<String>,
    /// Why opt-outs of an installed operator may be missing.
    gaps: Vec<String>,
    /// Whether a request for the opt-outs of an installed operator has failed.
    has_failed_read: bool,
    /// Whether an operator without pods would not have been found.
    may_be_stopped: bool,
    /// Whether an operator may exist whose configuration could not be looked for.
    may_miss_operator: bool,
}

/// The opt-outs of `--config` and of the installed operators.
struct Configured {
    files: Vec<OptOutSettings>,
    /// Why opt-outs of an installed operator may be missing.
    gaps: Vec<String>,
    /// The installed operators; `None` if they were not looked for.
    installed: Option<InstalledOperators>,
}

impl Configured {
    fn pools(&self) -> BTreeSet<&str> {
        let entries = self.files.iter().flat_map(|f| f.entries(OptOutKind::Pool));
        entries.map(String::as_str).collect()
    }
}

impl OptOutArgs {
    /// Sets the configured opt-outs of the loaded objects: those of the file and of the cluster.
    /// Also takes over who assigns the addresses according to the file.
    ///
    /// # Errors
    /// The file cannot be read, or has a mistake.
    pub(crate) fn apply(&self, loaded: &mut Loaded) -> Result<OptOutProblems, Error> {
        // A narrow read finds only addresses in use, to which opt-outs make no difference.
        let is_whole = !loaded.is_narrow();
        let cluster = if is_whole {
            loaded.cluster.as_ref()
        } else {
            None
        };
        let configured = self.read(cluster)?;
        loaded.state_assigner(self.config.as_deref().and_then(stated_in));
        loaded.configured = OptOutSettings::opt_outs(&configured.files);
        loaded.opt_out_args = Some(self.clone());
        loaded.installed.clone_from(&configured.installed);
        let installed = configured.installed.as_ref();
        let may_be_stopped = installed.is_some_and(|found| found.configs.may_be_stopped);
        let corrections = configured.files.iter().flat_map(|file| &file.corrections);
        let corrections = corrections.map(|(kind, text)| format!("{}: {text}", kind.key()));
        let mut problems = OptOutProblems {
            notes: Vec::new(),
            warnings: corrections.collect(),
            gaps: configured.gaps.clone(),
            has_failed_read: installed
                .is_some_and(|found| found.configs.files.values().any(Result::is_err)),
            may_be_stopped,
            may_miss_operator: self.config.is_none()
                && (loaded.cluster.is_none() || may_be_stopped),
        };
        if is_whole {
            recall_pools(loaded, &configured, &mut problems);
            let effects = OptOutEffects::judge(&loaded.review, &loaded.active_opt_outs());
            problems
                .warnings
                .extend(effects.warnings().map(str::to_owned));
            problems.notes.extend(effects.notes().map(str::to_owned));
        } else {
            // Without all objects, only the stray keys can be judged.
            let stray = loaded.review.warnings(&OptOutSettings::opt_outs(&[]));
            problems.warnings.extend(stray.into_iter().map(|w| w.text));
        }
        loaded.configured_partly = !problems.gaps.is_empty();
        Ok(problems)
    }

    /// Returns whether a configuration is known to exclude a pool, and warns of those that cannot
    /// be read.
    ///
    /// # Errors
    /// The file cannot be read, or has a mistake.
    pub(crate) fn excludes_pool(&self, cluster: &ClusterClient, pool: &str) -> Result<bool, Error> {
        let configured = self.read(Some(cluster))?;
        for gap in &configured.gaps {
            note(format_args!("warning: {gap}"));
        }
        Ok(configured.pools().contains(pool))
    }

    fn read(&self, cluster: Option<&ClusterClient>) -> Result<Configured, Error> {
        let mut files = Vec::new();
        if let Some(path) = &self.config {
            files.push(read_file(path)?);
        }
        let installed = cluster.map(|cluster| cluster.wait(find_operators(cluster)));
        let mut gaps = Vec::new();
        for (place, text) in installed.iter().flat_map(|found| &found.configs.files) {
            match text.clone().and_then(|text| OptOutSettings::parse(&text)) {
                Ok(settings) => {
                    let mistakes = settings.mistakes.iter();
                    gaps.extend(mistakes.map(|why| format!("are invalid in {place} ({why})")));
                    files.push(settings);
                }
                Err(why) => gaps.push(format!("cannot be read from {place} ({why})")),
            }
        }
        let with_subject = |gap| format!("the installed operator's opt-outs {gap}");
        Ok(Configured {
            files,
            gaps: gaps.into_iter().map(with_subject).collect(),
            installed,
        })
    }
}

fn read_file(path: &Path) -> Result<OptOutSettings, Error> {
    let name = path.display().to_string();
    let text = config_file::read(path).map_err(|e| Error::File(name.clone(), e))?;
    let refused = |why: String| Error::Refused(format!("{name}: {why}"));
    let is_for_calicoctl = config_file::parse(&text)
        .is_ok_and(|file| file.get("kind").is_some_and(|k| k == "CalicoAPIConfig"));
    if is_for_calicoctl {
        let why = "this is a calicoctl configuration file, but --config expects the operator's \
                   configuration. Select the cluster with --kubeconfig and --context";
        return Err(refused(why.into()));
    }
    let settings = OptOutSettings::parse(&text).map_err(refused)?;
    if !settings.mistakes.is_empty() {
        return Err(refused(settings.mistakes.join("; ")));
    }
    Ok(settings)
}

/// Looks for the operators of a cluster.
pub(crate) async fn find_operators(cluster: &ClusterClient) -> InstalledOperators {
    // The chart sets these variables, and `kubectl exec` passes them on.
    let namespace = std::env::var("POD_NAMESPACE").ok();
    let name = std::env::var("POD_NAME").ok();
    let own = namespace.as_deref().zip(name.as_deref());
    installed_operators(&cluster.store, own).await
}

/// Gives the excluded pools that no longer exist the CIDRs that the operator remembers.
fn recall_pools(loaded: &mut Loaded, configured: &Configured, problems: &mut OptOutProblems) {
    let mut deleted = configured.pools();
    for (name, _) in loaded.active_opt_outs().configured_pools() {
        deleted.remove(name.as_str());
    }
    if deleted.is_empty() {
        return;
    }
    let names = Vec::from_iter(deleted.iter().copied()).join(", ");
    let (Some(cluster), Some(installed)) = (&loaded.cluster, &configured.installed) else {
        problems.notes.push(format!(
            "the operator remembers the CIDRs of deleted pools that have an opt-out ({names}), but \
             a dump does not include those CIDRs. If another pool now contains their addresses, \
             add that pool to optOut.pools"
        ));
        return;
    };
    let remembered = match cluster.wait(remembered_pools(&cluster.store, &installed.leases)) {
        Ok(remembered) => remembered,
        Err(e) => {
            problems.has_failed_read = true;
            problems.gaps.push(format!(
                "cannot list Leases ({e}), where the operator stores the CIDRs of deleted pools \
                 that have an opt-out ({names})"
            ));
            return;
        }
    };
    for (name, cidrs) in remembered {
        if !deleted.contains(name.as_str()) {
            continue;
        }
        match Vec::from_iter(cidrs).as_slice() {
            [cidr] => loaded.opt_outs.recall_pool(name, *cidr),
            several => problems.gaps.push(format!(
                "several Leases store different CIDRs for the opted-out pool {name} ({several:?}). \
                 Delete the Lease of any operator that no longer exists"
            )),
        }
    }
}

impl OptOutProblems {
    /// Prints all problems as warnings, for a command that writes nothing.
    pub(crate) fn warn(self) {
        for text in &self.notes {
            note(format_args!("note: {text}"));
        }
        for text in self.warnings.iter().chain(&self.gaps) {
            note(format_args!("warning: {text}"));
        }
    }

    /// Says if a report may list addresses as unused that an operator excludes.
    pub(crate) fn note_for_report(&self) {
        if self.may_miss_operator {
            note(
                "note: if the operator's configuration has opt-outs, specify it with --config. \
                 Otherwise, the report lists the leaks that they protect as unused",
            );
        }
    }

    /// Prints the warnings for a command that is going to write.
    ///
    /// # Errors
    /// Those of [`Self::require_complete`].
    pub(crate) fn accept(self, force: bool) -> Result<(), Error> {
        self.require_complete(force)?;
        if self.may_be_stopped {
            note(
                "note: you are not allowed to list Deployments, so ipamctl cannot find an operator \
                 that has no pods. If such an operator exists, specify its configuration with \
                 --config",
            );
        }
        self.warn();
        Ok(())
    }

    /// Requires that all opt-outs are known, and prints nothing.
    ///
    /// # Errors
    /// Opt-outs of an installed operator are invalid or cannot be read, and `force` is not set.
    pub(crate) fn require_complete(&self, force: bool) -> Result<(), Error> {
        if force || self.gaps.is_empty() {
            return Ok(());
        }
        let role = if self.has_failed_read {
            "If you lack a permission, ask for the roles ipamctl-read and ipamctl-operator \
             (see examples/ipamctl). "
        } else {
            ""
        };
        Err(Error::Refused(format!(
            "{}. {role}To continue with only the known opt-outs, including those from --config, \
             add --force, which can affect addresses that the operator protects",
            self.gaps.join("; ")
        )))
    }
}
