//! The command `collect`: writes the IPAM objects of a cluster to a file.

use std::io::{BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use ipam::{Clock as _, SystemClock};
use ipam_accounting::plural::quantity;
use ipam_dump::files::write_file;
use ipam_inspect::collect::{CollectedEvents, collected_events, read_for_dump};
use ipam_objects::label_filter::LabelFilter;
use ipam_objects::pseudonyms::Pseudonyms;
use serde_json::Value;

use crate::Error;
use crate::args::ClusterArgs;
use crate::output::{CommandResult, note};
use crate::progress::Progress;
use crate::snapshot::{ClusterClient, note_changed};

/// Arguments of `collect`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
The dump contains Calico's IPAM objects. For pods, nodes, namespaces and virtual machines, it \
contains only the fields that ipamctl reads: names, node, owners, addresses, phase, whether \
containers are running, whether a pod has a claim or a hostPath volume, and a few annotations. For \
Services and CNI configurations, it contains addresses and pool names. If a pool is disabled, the \
dump also contains the workload annotations that request pools or addresses. For pods that are \
waiting or stopping, it contains the Events FailedCreatePodSandBox, SandboxChanged and \
FailedKillPod with their error messages. It contains no Secrets, environment variables or commands.")]
pub struct CollectArgs {
    /// File to write. `-` writes to standard output.
    #[arg(value_name = "FILE")]
    pub file: PathBuf,

    /// Replace the names of nodes, namespaces, pods, workloads, Services and virtual machines with
    /// consistent pseudonyms. Labels are removed unless a pool selector, ipamctl or the operator
    /// uses them. Addresses and pool names are kept. Selectors that match part of a name stop
    /// matching. Events are omitted, because their messages contain names.
    #[arg(long)]
    pub pseudonymize: bool,

    /// The cluster to connect to.
    #[command(flatten)]
    pub cluster: ClusterArgs,
}

/// Runs the command.
///
/// # Errors
/// The cluster cannot be read, or the file cannot be written.
pub(crate) fn run(args: &CollectArgs) -> Result<CommandResult, Error> {
    let cluster = ClusterClient::connect(&args.cluster)?;
    let names = args.pseudonymize.then(Pseudonyms::default);
    if args.file == Path::new("-") {
        return match write(&cluster, names.as_ref(), std::io::stdout()) {
            Err(Error::File(_, e)) if e.kind() != ErrorKind::BrokenPipe => Err(Error::Output(e)),
            Ok(_) | Err(Error::File(..)) => Ok(CommandResult::default()),
            Err(e) => Err(e),
        };
    }
    let name = args.file.display().to_string();
    let failed = |e| Error::File(name.clone(), e);
    let written = write_file(&args.file, &args.cluster.files(), failed, |out| {
        write(&cluster, names.as_ref(), out).map_err(|e| match e {
            Error::File(_, e) => failed(e),
            e => e,
        })
    })?;
    Ok(CommandResult::done(format!(
        "{} written to {name}. Use --from to read the file.\n",
        quantity(written, "object", "objects")
    )))
}

/// Writes all objects as a JSON list with one object per line, and returns their number.
fn write(
    cluster: &ClusterClient,
    names: Option<&Pseudonyms>,
    out: impl Write + Send,
) -> Result<u64, Error> {
    let progress = Progress::new("objects read");
    let count = &mut || progress.add();
    let read = read_for_dump(&cluster.store, SystemClock.now(), names, count);
    let read = cluster.wait(read)?;
    drop(progress);
    let effect = ". The dump omits the affected allocations and pods, even if they are in use";
    note_changed(read.changed(), effect);
    if let Some(caveat) = read.caveat() {
        note(format_args!("note: {caveat}"));
    }
    note_missing_events(collected_events(&read));
    let mut out = BufWriter::new(out);
    let mut done = Ok(());
    let mut written = 0;
    let progress = Progress::new("objects written");
    let failed = |e| Error::File(String::new(), e);
    out.write_all(b"{\"apiVersion\":\"v1\",\"kind\":\"List\",\"items\":[")
        .map_err(failed)?;
    let mut labels = names.map(|_| LabelFilter::default());
    let each = &mut |mut object: Value| {
        if let Some(labels) = &mut labels {
            labels.apply(&mut object);
        }
        if done.is_ok() {
            let comma = if written == 0 { "\n" } else { ",\n" };
            done = write!(out, "{comma}{object}");
            written += 1;
            progress.set(written);
        }
    };
    let metadata = read.objects(names, each)?;
    done.and_then(|()| writeln!(out, "\n],\"metadata\":{metadata}}}"))
        .and_then(|()| out.flush())
        .map_err(failed)?;
    drop(progress);
    if let Some(labels) = &labels {
        note_remaining_labels(labels);
    }
    Ok(written)
}

/// Says if the dump lacks Events that its diagnosis needs.
fn note_missing_events(events: &CollectedEvents) {
    let reason = match events {
        CollectedEvents::NotNeeded | CollectedEvents::Read(_) => return,
        CollectedEvents::Skipped => {
            "--pseudonymize omits Events, because their messages contain names".to_owned()
        }
        CollectedEvents::Unreadable(error) => format!("Events cannot be read: {error}"),
    };
    note(format_args!(
        "note: the dump may not show why pods are waiting or stopping. {reason}"
    ));
}

/// Lists the labels whose values the user should review before sharing the dump.
fn note_remaining_labels(labels: &LabelFilter) {
    let keys: Vec<&str> = labels.remaining().iter().map(String::as_str).collect();
    if keys.is_empty() {
        note("note: the dump has no node or namespace labels");
    } else {
        note(format_args!(
            "note: the dump includes the node and namespace labels that a pool selector, ipamctl \
             or the operator uses ({}). Review their values before you share the dump",
            keys.join(", ")
        ));
    }
}
