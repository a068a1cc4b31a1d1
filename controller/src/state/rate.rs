//! The token bucket that limits the rate of releases, and its settings.

use chrono::TimeDelta;
use ipam_accounting::Time;

/// Rate limit of releases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    /// Addresses per second; 0 means no limit.
    pub per_second: u64,
    /// Maximum number of addresses released at once.
    pub burst: u64,
    /// Maximum number of addresses per pass.
    pub per_pass: usize,
}

impl Default for Rate {
    /// 50 addresses per second, a burst of 500, and 10 000 per pass.
    fn default() -> Self {
        Self {
            per_second: 50,
            burst: 500,
            per_pass: 10_000,
        }
    }
}

impl Rate {
    /// Returns the tokens that must be available before any of `addresses` is released: enough for
    /// one second. Otherwise a mass release would need a block write and a recheck for every few
    /// addresses.
    pub(crate) fn batch(&self, addresses: usize) -> i64 {
        let tokens = (addresses as u64)
            .min(self.per_second)
            .min(self.burst)
            .max(1);
        tokens as i64 * TOKEN
    }
}

/// A token bucket. A handle takes all its tokens at once, so the level may become negative.
#[derive(Clone, Debug, Default)]
pub struct Bucket {
    level: Option<Level>,
}

/// The content of a bucket at one time.
#[derive(Clone, Copy, Debug)]
struct Level {
    /// Thousandths of tokens.
    amount: i64,
    at: Time,
}

/// Level of one token.
pub(crate) const TOKEN: i64 = 1000;

impl Bucket {
    /// Refills the bucket. Returns the level at `now`.
    pub(crate) fn refill(&mut self, rate: &Rate, now: Time) -> i64 {
        let full = rate.burst as i64 * TOKEN;
        let level = match self.level {
            None => full,
            Some(Level { amount, at }) => {
                let elapsed = (now - at).num_milliseconds().max(0);
                let added = elapsed.saturating_mul(rate.per_second as i64);
                amount.saturating_add(added).min(full)
            }
        };
        self.set(level, now);
        level
    }

    /// Sets the level.
    pub(crate) fn set(&mut self, level: i64, now: Time) {
        self.level = Some(Level {
            amount: level,
            at: now,
        });
    }

    /// Returns the time at which the level reaches `wanted`.
    pub(crate) fn time_of_level(&self, rate: &Rate, wanted: i64) -> Time {
        let Level { amount, at } = self.level.unwrap_or(Level {
            amount: 0,
            at: Time::MIN_UTC,
        });
        let missing = (wanted - amount).max(0) as u64;
        at + TimeDelta::milliseconds(missing.div_ceil(rate.per_second.max(1)) as i64)
    }
}
