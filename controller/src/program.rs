//! The commands of the program.
//!
//! A future is compiled where it is polled, and `main.rs` is compiled again after every commit. So
//! everything that polls the main loop is here.

#![expect(
    clippy::disallowed_types,
    reason = "the errors of this file are only printed"
)]

use std::io::{ErrorKind, Write as _};
use std::process::ExitCode;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Context as _;
use chrono::SubsecRound as _;
use clap::Parser as _;
use ipam::{Clock as _, SystemClock};
use ipam_client::discovery::discover;
use ipam_client::{Access, Connection, DISCOVERY_INTERVAL, controllers_settings};
use ipam_dump::files::refuse_input;
use ipam_dump::save;
use ipam_inspect::hidden_pods;
use ipam_inspect::opt_outs::{ActiveOptOuts, OptOutEffects};
use ipam_objects::ApiGroup;
use ipam_objects::networks::networks_in_files;
use ipam_objects::text::escape_json;
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot};
use tracing_subscriber::fmt::format::FmtSpan;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{EnvFilter, fmt, reload};

use crate::args::{
    Cli, ClusterArgs, Command, ConfigArgs, ConfigFormat, HealthcheckArgs, RunArgs, TimelineFormat,
};
use crate::clocks::RealClocks;
use crate::config::file::FollowedConfig;
use crate::config::{LeaseSettings, OperatorConfig, show};
use crate::http::healthcheck::healthcheck;
use crate::http::serve::while_served;
use crate::leadership::{Leadership, holder_identity};
use crate::observe::dependencies::Dependencies;
use crate::observe::log::{EscapedFields, EscapedJson, escape_controls};
use crate::observe::sender::{Identity, send};
use crate::observe::tenancy_log::TenancyLog;
use crate::operator::cluster::{Cluster, Election, elect};
use crate::operator::context::{RunContext, SetLog};
use crate::operator::session::Session;
use crate::own_pod;
use crate::state::view::OwnPod;

/// Time for which the end of the process waits for the last lines of tenancies to be written.
const LAST_LINES: Duration = Duration::from_secs(2);

/// Users filter the log by the name of the program.
const LOG_TARGET: &str = "ipam_operator";

/// Runs the command line of this process.
pub fn run() -> ExitCode {
    let command = match Cli::try_parse() {
        Ok(cli) => cli.command,
        Err(e) => {
            drop(e.print());
            return if e.use_stderr() {
                ExitCode::FAILURE
            } else {
                ExitCode::SUCCESS
            };
        }
    };
    let done = match command {
        Command::Run(run) => operate(&run),
        Command::Config(show) => show_configuration(&show),
        Command::Healthcheck(args) => run_healthcheck(&args),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            let lines: Vec<_> = format!("{e:#}").lines().map(escape_controls).collect();
            tell(&format!("ipam-operator: {}", lines.join("\n")));
            ExitCode::FAILURE
        }
    }
}

/// Initialises logging. Returns a function that changes the log filter.
fn start_log(config: &OperatorConfig) -> anyhow::Result<SetLog> {
    let (filter, handle) = reload::Layer::new(EnvFilter::try_new(&config.log_level)?);
    let registry = tracing_subscriber::registry().with(filter);
    if config.log_json {
        registry
            .with(
                fmt::layer()
                    .json()
                    .with_span_events(FmtSpan::CLOSE)
                    .flatten_event(true)
                    .with_writer(|| EscapedJson(std::io::stderr())),
            )
            .init();
    } else {
        registry
            .with(
                fmt::layer()
                    .fmt_fields(EscapedFields)
                    .with_span_events(FmtSpan::CLOSE)
                    .with_writer(std::io::stderr),
            )
            .init();
    }
    Ok(Box::new(move |level| {
        if let Ok(filter) = EnvFilter::try_new(level) {
            drop(handle.reload(filter));
        }
    }))
}

/// Returns the number of worker threads, which read and decode the responses of the API server.
/// There are at least two, even on a single processor, so that one object that is slow to decode
/// does not delay every other response, and at most four.
fn worker_count() -> usize {
    std::thread::available_parallelism().map_or(2, |n| n.get().clamp(2, 4))
}

fn runtime() -> anyhow::Result<Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(worker_count())
        .enable_all()
        .build()
        .context("failed to start the async runtime")
}

/// Creates a runtime that is never dropped: a thread that was abandoned at shutdown may still be
/// using the runtime when `main` returns.
fn lasting_runtime() -> anyhow::Result<&'static Runtime> {
    Ok(Box::leak(Box::new(runtime()?)))
}

fn access(cluster: &ClusterArgs) -> Access {
    Access {
        kubeconfig: cluster.kubeconfig.clone(),
        context: cluster.context.clone(),
    }
}

fn run_healthcheck(args: &HealthcheckArgs) -> anyhow::Result<()> {
    print(&runtime()?.block_on(healthcheck(&args.url, args.insecure))?)
}

fn show_configuration(show: &ConfigArgs) -> anyhow::Result<()> {
    if show.schema {
        return print(&format!("{:#}\n", show::schema()));
    }
    let given = show.sources.given();
    given.unknown_variables().iter().for_each(|text| warn(text));
    let (configured, config) =
        FollowedConfig::first(given, show.sources.file(), SystemClock.now())?;
    require_safe(&configured)?;
    let names_cluster = show.cluster.kubeconfig.is_some() || show.cluster.context.is_some();
    let settings = if names_cluster {
        runtime()?.block_on(async {
            let connection = Connection::new(access(&show.cluster)).await?;
            let group = match config.api_group {
                Some(group) => group,
                None => discover(&connection).await?,
            };
            anyhow::Ok(controllers_settings(&connection, group).await?)
        })?
    } else {
        None
    };
    let lines = show::lines(&configured.values, settings);
    print(&match show.output {
        ConfigFormat::Table => show::table(&lines),
        ConfigFormat::Json => format!("{:#}\n", show::list(&lines)),
        ConfigFormat::Yaml => yaml_serde::to_string(&show::list(&lines))?,
    })
}

/// Writes a result to standard output. A reader such as `head` may have left already.
fn print(text: &str) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(e) if e.kind() == ErrorKind::BrokenPipe => Ok(()),
        done => done.context("failed to write to standard output"),
    }
}

/// Writes a line to standard error. Nothing can be done if that fails.
fn tell(line: &str) {
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// Prints a warning of a command that has no log.
fn warn(text: &str) {
    tell(&format!("warning: {}", escape_controls(text)));
}

/// Fails if an operator with this configuration would release nothing because of a mistake.
fn require_safe(configured: &FollowedConfig) -> anyhow::Result<()> {
    match configured.suspension() {
        Some(why) => anyhow::bail!("with this configuration, nothing is released: {why}"),
        None => Ok(()),
    }
}

/// The configuration with which a run starts.
struct Setup {
    config_file: FollowedConfig,
    config: OperatorConfig,
    set_log: SetLog,
}

fn operate(run: &RunArgs) -> anyhow::Result<()> {
    let (config_file, config) =
        FollowedConfig::first(run.sources.given(), run.sources.file(), SystemClock.now())?;
    let set_log = start_log(&config)?;
    for (key, note) in &config_file.values.notes {
        tracing::warn!(target: LOG_TARGET, key, %note, "configuration warning");
    }
    for note in run.sources.given().unknown_variables() {
        tracing::warn!(target: LOG_TARGET, %note, "configuration warning");
    }
    if run.fast_forward {
        require_safe(&config_file)?;
    }
    let setup = Setup {
        config_file,
        config,
        set_log,
    };
    if run.load.is_empty() {
        run_on_cluster(run, setup)
    } else {
        run_on_dumps(run, setup)
    }
}

fn run_on_cluster(run: &RunArgs, mut setup: Setup) -> anyhow::Result<()> {
    let identity = Identity::from_variables(|name| std::env::var(name).ok());
    if let Some(lease) = &mut setup.config.lease {
        complete_lease_namespace(lease, &identity)?;
    }
    lasting_runtime()?.block_on(async {
        let connection = Connection::new(access(&run.cluster)).await?;
        tracing::info!(
            target: LOG_TARGET,
            mode = %setup.config.mode.as_str(),
            server = %connection.endpoint().url,
            "starting"
        );
        let start = || TenancyLog::start(std::io::stderr(), setup.config.log_json);
        let started = setup.config.log_tenancies.then(start).transpose()?;
        let (tenancy_log, writer) = started.unzip();
        let done = operate_and_send_events(&connection, &identity, setup, tenancy_log).await;
        if let Some(writer) = writer {
            drop(tokio::time::timeout(LAST_LINES, writer).await);
        }
        done
    })
}

/// Puts the Lease into the namespace of the operator's pod, unless the configuration names one.
fn complete_lease_namespace(lease: &mut LeaseSettings, identity: &Identity) -> anyhow::Result<()> {
    if lease.namespace.is_empty() {
        lease.namespace.clone_from(&identity.namespace);
    }
    anyhow::ensure!(
        !lease.namespace.is_empty(),
        "leaderElection.leaseNamespace: must be set if the environment variable POD_NAMESPACE is not set. \
         The operator releases addresses by default. To only watch the cluster, without a Lease, \
         use --mode audit --leader-elect=false"
    );
    Ok(())
}

/// Runs leader election, the main loop and the sender of events, until the main loop ends.
async fn operate_and_send_events(
    connection: &Connection,
    identity: &Identity,
    setup: Setup,
    tenancy_log: Option<TenancyLog>,
) -> anyhow::Result<()> {
    let clocks = RealClocks::starting_at(None);
    let lease = setup.config.lease.clone();
    let leadership = match &lease {
        Some(lease) => Leadership::of(lease, clocks),
        None => Leadership::alone(clocks),
    };
    let stop = stop_request(connection, identity, leadership.clone())?;
    let (events, queue) = mpsc::channel(64);
    let group = Arc::new(Mutex::new(setup.config.api_group.unwrap_or(ApiGroup::V3)));
    let cluster = Cluster {
        connection: connection.clone(),
        discovery: DISCOVERY_INTERVAL,
        me: own_pod(identity),
        group: group.clone(),
    };
    let mut context = RunContext::new(
        clocks,
        (setup.config_file, setup.config),
        leadership.clone(),
        events,
        false,
        setup.set_log,
    );
    let observer = &mut context.observer;
    observer.tenancy_log = tenancy_log;
    observer.depend_on(Dependencies::of(connection));
    observer.status.cluster.set_endpoint(connection.endpoint());
    let unsent = observer.unsent.clone();

    let holder = holder_identity(&identity.name);
    let (end_election, ended) = oneshot::channel();
    let election = lease
        .clone()
        .map(|lease| elect(connection.clone(), lease, holder, leadership, ended))
        .transpose()?;
    // Sending ends with the main loop, which owns the sender of the channel. The Lease is
    // released only after that, so this future must not complete.
    let send_events = async {
        let lease_name = match &lease {
            Some(lease) => (lease.namespace.as_str(), lease.name.as_str()),
            None => ("", ""),
        };
        send(connection, &group, identity, lease_name, queue, &unsent).await;
        std::future::pending().await
    };
    tokio::select! {
        done = operate_then_end_election(context, cluster, stop, end_election, election) => done,
        never = send_events => never,
    }
}

fn own_pod(identity: &Identity) -> Option<OwnPod> {
    identity.is_pod().then(|| OwnPod {
        namespace: identity.namespace.clone(),
        name: identity.name.clone(),
    })
}

/// Returns a future that completes on a signal, or when the operator's pod is being deleted. In a
/// pod, the replica leads only after this future has found the contrary.
fn stop_request(
    connection: &Connection,
    identity: &Identity,
    leadership: Leadership,
) -> anyhow::Result<impl Future<Output = ()>> {
    let signal = stop_signal()?;
    if identity.is_pod() {
        leadership.require_admission();
    } else if std::env::var_os("KUBERNETES_SERVICE_HOST").is_some() {
        tracing::warn!(
            target: LOG_TARGET,
            "POD_NAME or POD_NAMESPACE is not set, so only a signal stops this replica, and a silent \
             kubelet sends none; set both as the chart does"
        );
    }
    Ok(async move {
        tokio::select! {
            () = signal => {}
            () = own_pod::deletion(connection, identity, &leadership), if identity.is_pod() => {}
        }
    })
}

/// Runs the main loop until `stop` completes. Fails if leader election ends before that.
async fn operate_then_end_election(
    context: RunContext,
    cluster: Cluster,
    stop: impl Future<Output = ()>,
    end_election: oneshot::Sender<()>,
    mut election: Option<Election>,
) -> anyhow::Result<()> {
    let work = while_served(context, cluster, stop, async |cluster, context| {
        // Without the box, the futures nest deeper than the compiler allows.
        Box::pin(cluster.operate(context)).await
    });
    let done = tokio::select! {
        done = work => done.map(drop),
        ended = election_ended(&mut election) => {
            ended?;
            anyhow::bail!("leader election ended unexpectedly");
        }
    };
    // The Lease is released last, after all writes have ended.
    drop(end_election);
    if election.is_some() {
        election_ended(&mut election).await?;
    }
    Ok(done?)
}

/// Waits until leader election ends. Never completes if leader election is disabled.
async fn election_ended(election: &mut Option<Election>) -> anyhow::Result<()> {
    match election {
        Some(election) => Ok(election.await??),
        None => std::future::pending().await,
    }
}

fn run_on_dumps(run: &RunArgs, mut setup: Setup) -> anyhow::Result<()> {
    setup.config.lease = None;
    if let Some(path) = &run.save {
        let mut inputs = run.load.clone();
        inputs.extend(run.sources.file());
        refuse_input(path, &inputs).with_context(|| path.display().to_string())?;
    }
    let mut session = Session::load(&run.load, &run.complete, &setup.config, &mut |_| {})?;
    for note in &session.dump.notes {
        tell(&format!("note: {}", escape_controls(note)));
    }
    anyhow::ensure!(
        !session.is_empty(),
        "the files contain no Kubernetes objects. Create a dump with `ipamctl collect FILE`"
    );
    session.review_findings(run.now.unwrap_or_else(|| SystemClock.now()))?;
    if networks_in_files(&session.dump.requests).may_lack_pods {
        tell(&format!("note: {}", hidden_pods::UNCONFIRMED));
    }
    if run.fast_forward {
        fast_forward_and_print(run, &setup.config, &mut session)?;
    } else {
        session = simulate_in_real_time(run, setup, session)?;
    }
    if let Some(path) = &run.save {
        save(&session.dump, path)?;
    }
    Ok(())
}

/// Returns the paths of the dumps as one text.
fn dump_names(run: &RunArgs) -> String {
    dump_files(run).join(", ")
}

/// Returns the paths of the dumps for a suggested command.
fn dump_files(run: &RunArgs) -> Vec<String> {
    let paths = run.load.iter().map(|path| path.display().to_string());
    paths.collect()
}

/// Simulates until nothing is due, and prints the timeline.
fn fast_forward_and_print(
    run: &RunArgs,
    config: &OperatorConfig,
    session: &mut Session,
) -> anyhow::Result<()> {
    // Stored timestamps have whole seconds.
    let start = run
        .now
        .unwrap_or_else(|| SystemClock.now().trunc_subsecs(0));
    let mut document = session.fast_forward(start);
    document.target.files = dump_files(run);
    let view = &session.operator.view;
    let opt_outs = ActiveOptOuts::new(&view.cache, &view.annotated, &config.opt_outs);
    let effects = OptOutEffects::judge(&view.review, &opt_outs);
    effects.warnings().for_each(warn);
    effects
        .notes()
        .for_each(|text| tell(&format!("note: {text}")));
    print(&match run.output {
        TimelineFormat::Text => document.text(&dump_names(run), start),
        TimelineFormat::Json => format!("{}\n", escape_json(&serde_json::to_string(&document)?)),
    })
}

/// Simulates and serves the ports until a signal arrives. Returns the session as it is then.
fn simulate_in_real_time(run: &RunArgs, setup: Setup, session: Session) -> anyhow::Result<Session> {
    let source = dump_names(run);
    tell(&format!(
        "Simulation on {source}: no cluster is changed. Press Ctrl-C to stop."
    ));
    lasting_runtime()?.block_on(async {
        let clocks = RealClocks::starting_at(run.now);
        let (events, _queue) = mpsc::channel(1);
        let mut context = RunContext::new(
            clocks,
            (setup.config_file, setup.config),
            Leadership::alone(clocks),
            events,
            true,
            setup.set_log,
        );
        context.observer.status.cluster.source = source;
        context.observer.status.cluster.files = dump_files(run);
        let ended = while_served(
            context,
            session,
            stop_signal()?,
            async |session, context| session.real_time(context).await,
        )
        .await?;
        ended.context("the simulation did not stop in time, and nothing was saved")
    })
}

/// Returns a future that completes on SIGTERM or SIGINT.
fn stop_signal() -> anyhow::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate()).context("failed to listen for signals")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("failed to listen for signals")?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}
