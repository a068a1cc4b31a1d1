//! What a step costs, as the process of a job measures it.

use std::io::Write as _;

use ipam_tests::large::process::cpu_seconds;
use ipam_tests::speed;
use serde::{Deserialize, Serialize};

use crate::ALLOCATOR;

/// File in the folder of a job with its standard output and standard error.
pub const OUTPUT: &str = "output";
/// File in the folder of a job to which the server adds a byte for each request.
pub const REQUESTS: &str = "requests";

/// The most that a count may grow for ten times the size.
const GROWTH: u64 = 15;
/// Fewer bytes say little: they may be those of one table, which doubles to 16 times its size.
const FEWEST_BYTES: u64 = 32 << 10;
/// The most for the CPU time, which also depends on the caches of the processor.
const CPU_GROWTH: u64 = 25;
/// Shorter times cannot be measured, because the kernel counts in ticks of 10 ms.
const SHORTEST_MS: u64 = 30;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Cost {
    output: u64,
    requests: u64,
    allocated: u64,
    cpu_ms: u64,
}

impl Cost {
    /// Returns what this process has cost since it began.
    fn so_far() -> Self {
        std::io::stdout().flush().expect("written");
        let length = |file| std::fs::metadata(file).expect("a file").len();
        Self {
            output: length(OUTPUT),
            requests: length(REQUESTS),
            allocated: ALLOCATOR.stats().bytes_allocated as u64,
            cpu_ms: (cpu_seconds("self").unwrap_or_default() * 1000.0).round() as u64,
        }
    }

    /// Returns whether `large`, the cost at ten times the size, is within the limits.
    pub fn grows_linearly_to(self, large: Self) -> bool {
        let is_in_time = large.cpu_ms <= CPU_GROWTH * self.cpu_ms.max(SHORTEST_MS);
        large.output <= GROWTH * self.output
            && large.requests <= GROWTH * self.requests
            && large.allocated <= GROWTH * self.allocated.max(FEWEST_BYTES)
            && (is_in_time || !speed::is_checked())
    }

    pub fn compared_with(self, large: Self) -> String {
        let both = |small: u64, large: u64| {
            let factor = large as f64 / small.max(1) as f64;
            format!("{small} to {large} ({factor:.1} x)")
        };
        format!(
            "output {}, requests {}, allocated {}, ms of CPU {}",
            both(self.output, large.output),
            both(self.requests, large.requests),
            both(self.allocated, large.allocated),
            both(self.cpu_ms, large.cpu_ms),
        )
    }
}

/// The steps of a job, each with its name.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Costs(pub Vec<(String, Cost)>);

impl Costs {
    /// Runs a step, and records its cost.
    pub fn measure<T>(&mut self, name: &str, step: impl FnOnce() -> T) -> T {
        let before = Cost::so_far();
        let result = step();
        let after = Cost::so_far();
        let cost = Cost {
            output: after.output - before.output,
            requests: after.requests - before.requests,
            allocated: after.allocated - before.allocated,
            cpu_ms: after.cpu_ms - before.cpu_ms,
        };
        self.0.push((name.into(), cost));
        result
    }
}
