//! Runs jobs on clusters of all shapes and two sizes, each in a process of its own.

use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};

use futures::{StreamExt as _, stream};
use ipam_million::server::{GivenObjects, Server};
use ipam_tests::say;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::cluster::{Cluster, Shape};
use crate::cost::{Costs, OUTPUT, REQUESTS};
use crate::{commands, operator};

/// The variable that tells a process its job and its cluster.
const JOB: &str = "GROWTH_JOB";
/// File in the folder of a job with its result.
const COSTS: &str = "costs.json";
/// Number of jobs that run together, at both sizes. Most of them wait.
const AT_ONCE: usize = 8;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Job {
    /// Commands of `ipamctl`.
    Commands(Vec<String>),
    /// The passes and routes of the operator.
    Operator,
}

/// A cluster, with a folder that has its files and the folders of its jobs.
struct Site {
    cluster: Cluster,
    objects: GivenObjects,
    folder: TempDir,
}

fn dump(objects: &[Value]) -> String {
    json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string()
}

impl Site {
    fn new(shape: Shape, blocks: u32) -> Self {
        let cluster = Cluster { shape, blocks };
        let half = Cluster {
            shape,
            blocks: blocks / 2,
        };
        let objects = cluster.objects();
        let folder = tempfile::tempdir().expect("a folder");
        for (name, text) in [
            ("dump.json", dump(&objects)),
            ("half.json", dump(&half.objects())),
            ("operator.log", cluster.log()),
        ] {
            std::fs::write(folder.path().join(name), text).expect("written");
        }
        Self {
            cluster,
            objects: GivenObjects::new(objects),
            folder,
        }
    }

    /// Runs a job in a new process of this test, with a server of its own. Returns the end of its
    /// output if it fails.
    async fn run(&self, test: &str, job: &Job) -> Result<Costs, String> {
        let folder = tempfile::tempdir_in(&self.folder).expect("a folder");
        let file = |name| folder.path().join(name);
        let kubeconfig = file("kubeconfig");
        let requests = File::create(file(REQUESTS)).expect("a file");
        let objects = self.objects.clone();
        let mut process = process(test, folder.path());
        process.env(JOB, json!([job, self.cluster]).to_string());
        let served = move || {
            let server = Server::with_objects(objects, requests)?;
            std::fs::write(kubeconfig, server.kubeconfig())?;
            process.status()
        };
        let status = tokio::task::spawn_blocking(served).await.expect("ends");
        let read = |name| std::fs::read_to_string(file(name)).expect("readable");
        if status.expect("runs").success() {
            return Ok(serde_json::from_str(&read(COSTS)).expect("costs"));
        }
        let output = read(OUTPUT);
        let lines = Vec::from_iter(output.lines());
        Err(lines[lines.len().saturating_sub(16)..].join("\n"))
    }
}

/// Returns a call of one test of this program, without the settings of the user.
fn process(test: &str, folder: &Path) -> Command {
    let output = File::create(folder.join(OUTPUT)).expect("a file");
    let mut process = Command::new(std::env::current_exe().expect("a program"));
    process
        // With several threads, the harness would add a line about a slow test to the output.
        .args([
            test,
            "--exact",
            "--include-ignored",
            "--nocapture",
            "--test-threads=1",
        ])
        .current_dir(folder)
        .env_clear()
        .env("HOME", folder)
        .env("KUBECONFIG", folder.join("kubeconfig"))
        .stdin(Stdio::null())
        .stdout(output.try_clone().expect("a file"))
        .stderr(output);
    process
}

/// Does the job for which this process was started.
fn work(order: &str) {
    let (job, cluster): (Job, Cluster) = serde_json::from_str(order).expect("a job");
    let mut costs = Costs::default();
    match job {
        Job::Commands(lines) => {
            for line in lines {
                costs.measure(&line, || commands::run(&commands::expanded(&line, cluster)));
            }
        }
        Job::Operator => operator::run(cluster, &mut costs),
    }
    std::fs::write(COSTS, json!(costs).to_string()).expect("written");
}

/// Runs a job at both sizes, and prints its costs. Returns what is wrong with them.
async fn faults(test: &str, job: &Job, [small, large]: &[Site; 2]) -> Vec<String> {
    let shape = small.cluster.shape;
    let (small, large) = match futures::join!(small.run(test, job), large.run(test, job)) {
        (Ok(small), Ok(large)) => (small.0, large.0),
        (Err(output), _) | (_, Err(output)) => {
            return vec![format!("{shape:?}: failed:\n{output}")];
        }
    };
    let mut faults = Vec::new();
    for ((step, small), (_, large)) in small.into_iter().zip(large) {
        let line = format!("{shape:?}: {step}: {}", small.compared_with(large));
        say(&line);
        if !small.grows_linearly_to(large) {
            faults.push(line);
        }
    }
    faults
}

/// Asserts that the jobs grow linearly from clusters with this number of blocks to ten times as
/// many. In the process of a job, does only that job.
pub fn assert_linear(jobs: &[Job], blocks: u32) {
    if let Ok(order) = std::env::var(JOB) {
        return work(&order);
    }
    let thread = std::thread::current();
    let test = thread.name().expect("the name of the test");
    let blocks = std::env::var("GROWTH_BLOCKS").map_or(blocks, |n| n.parse().expect("a number"));
    let only = std::env::var("GROWTH_ONLY").unwrap_or_default();
    let sites = Shape::ALL.map(|shape| [Site::new(shape, blocks), Site::new(shape, 10 * blocks)]);
    let mut runs = Vec::new();
    for job in jobs {
        for sizes in &sites {
            if format!("{:?} {job:?}", sizes[0].cluster.shape).contains(&only) {
                runs.push(faults(test, job, sizes));
            }
        }
    }
    assert!(!runs.is_empty(), "no job contains {only}");
    let all = stream::iter(runs).buffer_unordered(AT_ONCE).concat();
    let faults: Vec<String> = Runtime::new().expect("a runtime").block_on(all);
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
}
