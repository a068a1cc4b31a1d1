//! Fuzz targets: random changes of valid inputs, and what must hold for each of them.
//!
//! The inputs are those of `tests/data/fuzz.yaml` and the objects of `examples/leaky-cluster.yaml`.
//! The ordinary tests run each target for a moment, and the program `fuzz` for as long as wanted.
//!
//! The fuzzer changes the fields of valid objects, without coverage guidance. Random bytes would
//! mostly end in the JSON parser, and the check that a damaged object causes no release must know
//! the damage. Only the splitters see the bytes first, and have a coverage-guided target in
//! `tests/splitters`.

mod cluster;
mod mutate;
pub mod objects;
mod protobuf;
mod requests;
mod texts;

use std::collections::BTreeMap;
use std::ops::Range;
use std::panic::catch_unwind;
use std::sync::LazyLock;

use fastrand::Rng;
use ipam_accounting::Time;
use ipam_objects::facts::pruned;
use ipam_objects::opt_out::DO_NOT_RELEASE;
use serde_json::Value;
use tokio::runtime::Builder;

use crate::repo;

/// An input of a target.
pub struct Input<'a> {
    /// The value of the corpus.
    pub intact: &'a Value,
    /// The same value with changes.
    pub changed: Value,
    /// Whether the only change gives a part a type that this part can never have. Such a value does
    /// not describe another state of the cluster.
    pub mangled: bool,
}

impl Input<'_> {
    /// Returns a text. A value of another type is returned as JSON, which is also valid YAML.
    pub fn text(&self) -> String {
        let text = self.changed.as_str().map(str::to_owned);
        text.unwrap_or_else(|| self.changed.to_string())
    }
}

/// A parser or a part of the operator, with the conditions that must hold for every input.
pub struct Target {
    /// Name of the target, and of its list in the corpus.
    pub name: &'static str,
    /// Checks an input, and panics if a condition is violated.
    pub check: fn(&Input<'_>),
    /// Number of executions in the ordinary tests. The program `fuzz` uses the same proportions.
    pub share: u64,
}

const fn target(name: &'static str, check: fn(&Input<'_>), share: u64) -> Target {
    Target { name, check, share }
}

/// All targets but that for reports, which is in `tests/tests/common`.
pub const TARGETS: [Target; 9] = [
    target("object", objects::check, 4000),
    target("cluster", cluster::check, 100),
    target("protobuf", protobuf::check, 1000),
    target("selector", texts::selector, 2000),
    target("name", texts::name, 2000),
    target("dump", texts::dump, 200),
    target("config", texts::config, 400),
    target("lease", requests::lease, 2000),
    target("request", requests::request, 200),
];

impl Target {
    /// Checks the unchanged inputs, and panics at a violation.
    pub fn check_corpus(&self) {
        for intact in corpus(self.name) {
            (self.check)(&Input {
                intact,
                changed: intact.clone(),
                mangled: false,
            });
        }
    }

    /// Checks the inputs that these seeds generate, and returns the number of violations. Prints
    /// the input of each violation.
    pub fn run(&self, seeds: Range<u64>) -> usize {
        let violates = |seed: &u64| {
            let input = self.input(*seed);
            let violated = catch_unwind(|| (self.check)(&input)).is_err();
            if violated {
                eprintln!("{} --from {seed}: {}", self.name, input.changed);
            }
            violated
        };
        seeds.filter(violates).count()
    }

    fn input(&self, seed: u64) -> Input<'static> {
        let mut random = Rng::with_seed(seed);
        let intact = random.choice(corpus(self.name)).expect("an input");
        let mut changed = intact.clone();
        let mangled = !intact.is_string() && random.bool();
        if mangled {
            mutate::mangle(&mut changed, &mut random);
        } else {
            (0..random.u8(1..4)).for_each(|_| mutate::mutate(&mut changed, &mut random));
        }
        Input {
            intact,
            changed,
            mangled,
        }
    }
}

/// Returns the valid inputs of a target.
pub fn corpus(target: &str) -> &'static [Value] {
    &CORPUS[target]
}

static CORPUS: LazyLock<BTreeMap<String, Vec<Value>>> = LazyLock::new(|| {
    let read = |path: &str| std::fs::read_to_string(repo(path)).expect("found");
    let mut corpus: BTreeMap<String, Vec<Value>> =
        yaml_serde::from_str(&read("tests/data/fuzz.yaml")).expect("lists");
    let example: Value = yaml_serde::from_str(&read("examples/leaky-cluster.yaml")).expect("YAML");
    let objects = corpus.get_mut("object").expect("a list");
    let is_settings = |object: &&Value| object["kind"] == "KubeControllersConfiguration";
    let mut cluster: Vec<Value> = objects.iter().filter(is_settings).cloned().collect();
    let mut kinds = BTreeMap::<String, u32>::new();
    for object in example["items"].as_array().expect("a list") {
        let count = kinds.entry(object["kind"].to_string()).or_default();
        *count += 1;
        // Some kinds have many objects, which differ little.
        if *count <= 12 {
            objects.push(object.clone());
            cluster.push(as_used(object));
        }
    }
    corpus.insert("cluster".into(), cluster);
    corpus
});

/// Returns an object of the cluster without the fields that are not read. Some addresses of a node,
/// a namespace and a pool are leaked, and must not be released because of an annotation.
fn as_used(object: &Value) -> Value {
    let is_core = object["apiVersion"] == "v1";
    let mut object = if is_core {
        pruned(object)
    } else {
        object.clone()
    };
    if ["node-b", "batch", "tunnels"]
        .iter()
        .any(|name| object["metadata"]["name"] == *name)
    {
        object["metadata"]["annotations"][DO_NOT_RELEASE] = "true".into();
    }
    object
}

/// Returns the time of the example cluster.
fn start() -> Time {
    "2026-11-29T20:35:20Z".parse().expect("a time")
}

/// Runs a future. Time is paused: it advances only while no task can continue.
fn wait<T>(work: impl Future<Output = T>) -> T {
    let mut runtime = Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build();
    runtime.expect("a runtime").block_on(work)
}
