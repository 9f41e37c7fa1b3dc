//! A no-op replacement for the crate `base2histogram`, with which `raft-log` measures its writes.
//!
//! The real crate allocates 26 MiB of tables at its first use, which is twice the memory of an idle scheduler, and
//! nothing in this project reads the measurements.

/// A histogram that discards all values.
#[derive(Debug, Default)]
pub struct Histogram;

/// The percentiles of a histogram, which are always zero here. The fields must exist because openraft refers to each by
/// name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "they are named after their percentiles")]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl Histogram {
    /// Ignores the value.
    pub fn record(&mut self, _value: u64) {}

    /// Returns all zeros.
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

impl std::fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("not recorded")
    }
}
