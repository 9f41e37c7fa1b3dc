//! Takes the place of `base2histogram`, with which `raft-log` measures its writes. That crate fills 26 MiB with tables
//! at its first use, twice the memory of an idle scheduler, and nothing here reads the measurements.

/// Records nothing.
#[derive(Debug, Default)]
pub struct Histogram;

/// All are zero. openraft names each field.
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

    /// The percentiles of no values.
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

impl std::fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("not recorded")
    }
}
