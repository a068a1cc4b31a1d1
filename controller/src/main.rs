//! The `ipam-operator` binary.

#![expect(
    clippy::disallowed_types,
    reason = "the errors of this file are only printed"
)]

use std::process::ExitCode;
use std::sync::{Arc, Mutex};

use anyhow::Context as _;
use chrono::SubsecRound as _;
use clap::Parser as _;
use ipam::{Clock as _, SystemClock};
use ipam_allocator as _;
use ipam_client::discovery::discover;
use ipam_client::{Access, Connection, DISCOVERY_INTERVAL, controllers_settings};
use ipam_dump::files::refuse_input;
use ipam_dump::save;
use ipam_inspect::opt_outs::{ActiveOptOuts, OptOutEffects};
use ipam_objects::ApiGroup;
use ipam_objects::text::escape_json;
use ipam_operator::args::{
    Cli, ClusterArgs, Command, ConfigArgs, ConfigFormat, HealthcheckArgs, RunArgs, TimelineFormat,
};
use ipam_operator::clocks::RealClocks;
use ipam_operator::config::file::FollowedConfig;
use ipam_operator::config::{OperatorConfig, show};
use ipam_operator::http::healthcheck::healthcheck;
use ipam_operator::http::serve::while_served;
use ipam_operator::leadership::{Leadership, holder_identity};
use ipam_operator::observe::dependencies::Dependencies;
use ipam_operator::observe::log::{EscapedFields, EscapedJson, escape_controls};
use ipam_operator::observe::sender::{Identity, send};
use ipam_operator::operator::cluster::{Cluster, Election, elect};
use ipam_operator::operator::context::{RunContext, SetLog};
use ipam_operator::operator::session::Session;
use ipam_operator::state::view::OwnPod;
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot};
use tracing_subscriber::fmt::format::FmtSpan;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{EnvFilter, fmt, reload};

fn main() -> ExitCode {
    ipam_objects::program::set_revision(ipam_revision::revision!());
    let what = match Cli::try_parse() {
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
    let done = match what {
        Command::Run(run) => operate(&run),
        Command::Config(show) => configuration(&show),
        Command::Healthcheck(args) => run_healthcheck(&args),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            let lines: Vec<_> = format!("{e:#}").lines().map(escape_controls).collect();
            eprintln!("ipam-operator: {}", lines.join("\n"));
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
fn workers() -> usize {
    std::thread::available_parallelism().map_or(2, |n| n.get().clamp(2, 4))
}

fn runtime() -> anyhow::Result<Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(workers())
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
    print!(
        "{}",
        runtime()?.block_on(healthcheck(&args.url, args.insecure))?
    );
    Ok(())
}

fn configuration(show: &ConfigArgs) -> anyhow::Result<()> {
    if show.schema {
        println!("{:#}", show::schema());
        return Ok(());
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
    match show.output {
        ConfigFormat::Table => print!("{}", show::table(&lines)),
        ConfigFormat::Json => println!("{:#}", show::list(&lines)),
        ConfigFormat::Yaml => print!("{}", yaml_serde::to_string(&show::list(&lines))?),
    }
    Ok(())
}

/// Prints a warning of a command that has no log.
fn warn(text: &str) {
    eprintln!("warning: {}", escape_controls(text));
}

/// Fails if an operator with this configuration would release nothing because of a mistake.
fn require_safe(configured: &FollowedConfig) -> anyhow::Result<()> {
    match configured.suspension() {
        Some(why) => anyhow::bail!("with this configuration, nothing is released: {why}"),
        None => Ok(()),
    }
}

fn operate(run: &RunArgs) -> anyhow::Result<()> {
    let (configured, config) =
        FollowedConfig::first(run.sources.given(), run.sources.file(), SystemClock.now())?;
    let set_log = start_log(&config)?;
    for (key, note) in &configured.values.notes {
        tracing::warn!(key, %note, "configuration warning");
    }
    for note in run.sources.given().unknown_variables() {
        tracing::warn!(%note, "configuration warning");
    }
    if run.fast_forward {
        require_safe(&configured)?;
    }
    if run.load.is_empty() {
        on_a_cluster(run, configured, config, set_log)
    } else {
        on_dumps(run, configured, config, set_log)
    }
}

fn on_a_cluster(
    run: &RunArgs,
    configured: FollowedConfig,
    mut config: OperatorConfig,
    set_log: SetLog,
) -> anyhow::Result<()> {
    let identity = Identity::from_variables(|name| std::env::var(name).ok());
    if let Some(lease) = &mut config.lease
        && lease.namespace.is_empty()
    {
        lease.namespace.clone_from(&identity.namespace);
        anyhow::ensure!(
            !lease.namespace.is_empty(),
            "leaderElection.leaseNamespace: must be set if the environment variable POD_NAMESPACE is not set; \
             to run a single replica without a Lease, use --leader-elect=false"
        );
    }
    lasting_runtime()?.block_on(async {
        let connection = Connection::new(access(&run.cluster)).await?;
        let clocks = RealClocks::starting_at(None);
        let lease = config.lease.clone();
        let leadership = lease.as_ref().map_or_else(
            || Leadership::alone(clocks),
            |lease| Leadership::of(lease, clocks),
        );
        let (events, queue) = mpsc::channel(64);
        let me = identity.is_pod().then(|| OwnPod {
            namespace: identity.namespace.clone(),
            name: identity.name.clone(),
        });
        let group = Arc::new(Mutex::new(config.api_group.unwrap_or(ApiGroup::V3)));
        let cluster = Cluster {
            connection: connection.clone(),
            discovery: DISCOVERY_INTERVAL,
            me,
            group: group.clone(),
        };
        let mut context = RunContext::new(
            clocks,
            (configured, config),
            leadership.clone(),
            events,
            false,
            set_log,
        );
        context.observer.depend_on(Dependencies::of(&connection));
        let status = &mut context.observer.status;
        status.cluster.set_endpoint(connection.endpoint());
        let unsent = context.observer.unsent.clone();
        let names = lease
            .as_ref()
            .map_or(("", ""), |l| (l.namespace.as_str(), l.name.as_str()));
        let holder = holder_identity(&identity.name);
        let (end_election, ended) = oneshot::channel();
        let elector = lease
            .clone()
            .map(|lease| elect(connection.clone(), lease, holder, leadership, ended))
            .transpose()?;
        let work = async {
            let mut elector = elector;
            let work = while_served(context, cluster, stopped()?, async |cluster, context| {
                cluster.operate(context).await
            });
            let done = tokio::select! {
                done = work => done.map(drop),
                ended = elected(&mut elector) =>
                    return ended.and_then(|()| anyhow::bail!("leader election ended unexpectedly")),
            };
            // The Lease is released last, after all writes have ended.
            drop(end_election);
            if elector.is_some() {
                elected(&mut elector).await?;
            }
            anyhow::Ok(done?)
        };
        // Sending ends with the main loop, which owns the sender of the channel. The Lease is
        // released only after that, so this future must not complete.
        let events = async {
            send(&connection, &group, &identity, names, queue, &unsent).await;
            std::future::pending().await
        };
        tokio::select! {
            done = work => done,
            never = events => never,
        }
    })
}

/// Waits until leader election ends. Never completes if leader election is disabled.
async fn elected(elector: &mut Option<Election>) -> anyhow::Result<()> {
    match elector {
        Some(elector) => Ok(elector.await??),
        None => std::future::pending().await,
    }
}

fn on_dumps(
    run: &RunArgs,
    configured: FollowedConfig,
    mut config: OperatorConfig,
    set_log: SetLog,
) -> anyhow::Result<()> {
    config.lease = None;
    if let Some(path) = &run.save {
        let inputs = [run.load.clone(), Vec::from_iter(run.sources.file())].concat();
        refuse_input(path, &inputs).with_context(|| path.display().to_string())?;
    }
    let mut session = Session::load(&run.load, &run.complete, &config, &mut |_| {})?;
    session
        .dump
        .notes
        .iter()
        .for_each(|note| eprintln!("note: {}", escape_controls(note)));
    let source = run
        .load
        .iter()
        .map(|f| f.display().to_string())
        .collect::<Vec<_>>()
        .join(", ");
    if run.fast_forward {
        // Stored timestamps have whole seconds.
        let start = run
            .now
            .unwrap_or_else(|| SystemClock.now().trunc_subsecs(0));
        let document = session.fast_forward(start);
        let view = &session.operator.view;
        let opt_outs = ActiveOptOuts::new(&view.cache, &view.annotated, &config.opt_outs);
        let effects = OptOutEffects::judge(&view.review, &opt_outs);
        effects.warnings().for_each(warn);
        effects.notes().for_each(|text| eprintln!("note: {text}"));
        match run.output {
            TimelineFormat::Text => print!("{}", document.text(&source, start)),
            TimelineFormat::Json => println!("{}", escape_json(&serde_json::to_string(&document)?)),
        }
    } else {
        eprintln!("Simulation on {source}: no cluster is changed. Press Ctrl-C to stop.");
        let ended = lasting_runtime()?.block_on(async {
            let clocks = RealClocks::starting_at(run.now);
            let (events, _queue) = mpsc::channel(1);
            let mut context = RunContext::new(
                clocks,
                (configured, config),
                Leadership::alone(clocks),
                events,
                true,
                set_log,
            );
            context.observer.status.cluster.source = source;
            anyhow::Ok(
                while_served(context, session, stopped()?, async |session, context| {
                    session.real_time(context).await
                })
                .await?,
            )
        })?;
        session = ended.context("the simulation did not stop in time, and nothing was saved")?;
    }
    if let Some(path) = &run.save {
        save(&session.dump, path)?;
    }
    Ok(())
}

/// Returns a future that completes on SIGTERM or SIGINT.
fn stopped() -> anyhow::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate()).context("failed to listen for signals")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("failed to listen for signals")?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}
