//! The option by which a user states who assigns the addresses of pods.

use std::path::Path;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use ipam::audit::Assigner;
use ipam_diagnosis::Target;
use ipam_dump::config_file;
use ipam_inspect::installed::ConfiguredValues;

/// What the user states about the source of the addresses.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct AssignerArgs {
    /// The IPAM plugin that assigns pod addresses, either Calico IPAM or another plugin such as
    /// host-local. Default: the operator's `datastore.assignedBy` setting, or else detected.
    #[arg(long, value_name = "IPAM", value_parser = assigners())]
    pub assigned_by: Option<Assigner>,
}

fn assigners() -> impl TypedValueParser<Value = Assigner> {
    let names = [Assigner::Calico, Assigner::Other].map(Assigner::name);
    PossibleValuesParser::new(names).try_map(|name| Assigner::named(&name).ok_or("unknown"))
}

/// Returns what a configuration file of the operator states.
pub(crate) fn stated_in(config: &Path) -> Option<Assigner> {
    // `OptOutArgs::apply` refuses a file that cannot be read.
    let file = config_file::parse(&config_file::read(config).ok()?).ok()?;
    ConfiguredValues::of_file(file).assigned_by()
}

impl AssignerArgs {
    /// Returns what the option states, or else the operator's configuration in the file `config`.
    pub(crate) fn stated(self, config: Option<&Path>) -> Option<Assigner> {
        self.assigned_by.or_else(|| stated_in(config?))
    }

    /// Adds the statement to the options of suggested commands, of which not all read `--config`.
    pub(crate) fn pass_on(self, target: Target) -> Target {
        Target {
            assigned_by: self.stated(target.config.as_deref().map(Path::new)),
            ..target
        }
    }
}
