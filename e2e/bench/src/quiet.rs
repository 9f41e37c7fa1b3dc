//! Tells how busy the machine was.

use std::fs;

use anyhow::{Context, Result};

const FILE: &str = "/proc/stat";

/// CPU time of all cores since the start of the machine, in clock ticks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ticks {
    used: u64,
    unused: u64,
    /// The part of `used` that the hypervisor gave to other machines.
    stolen: u64,
    /// The part of `used` that went to processes with a low priority, which yield it to others.
    nice: u64,
}

impl Ticks {
    pub fn now() -> Result<Self> {
        let stat = fs::read_to_string(FILE).with_context(|| format!("read {FILE}"))?;
        Self::parse(&stat).with_context(|| format!("parse {FILE}"))
    }

    /// The first line has the times of all cores: user, nice, system, idle, iowait, irq, softirq, steal.
    fn parse(stat: &str) -> Option<Self> {
        let times = stat.lines().next()?.strip_prefix("cpu ")?;
        let times: Vec<u64> = times.split_whitespace().take(8).map_while(|ticks| ticks.parse().ok()).collect();
        let unused = times.get(3)? + times.get(4)?;
        Some(Self { used: times.iter().sum::<u64>() - unused, unused, stolen: *times.get(7)?, nice: times[1] })
    }

    fn since(self, before: Self) -> Self {
        Self {
            used: self.used.saturating_sub(before.used),
            unused: self.unused.saturating_sub(before.unused),
            stolen: self.stolen.saturating_sub(before.stolen),
            nice: self.nice.saturating_sub(before.nice),
        }
    }

    /// The percentage of CPU time that a further process could have had.
    pub fn spare_percent_since(self, before: Self) -> u64 {
        let Self { used, unused, nice, .. } = self.since(before);
        (unused + nice) * 100 / (used + unused).max(1)
    }

    /// How busy the machine was, which may explain a missed bound.
    pub fn describe_since(self, before: Self) -> String {
        let Self { used, unused, stolen, .. } = self.since(before);
        let [idle, stolen] = [unused, stolen].map(|part| part * 100 / (used + unused).max(1));
        format!("CPU time: {idle} % idle, {stolen} % taken by the hypervisor")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_has_the_times_of_all_cores() {
        let stat = "cpu  10 1 5 100 20 2 3 4 7 0\ncpu0 5 0 2 50 10 1 1 2 3 0\n";
        assert_eq!(Ticks::parse(stat), Some(Ticks { used: 25, unused: 120, stolen: 4, nice: 1 }));
        assert!(Ticks::now().unwrap().unused > 0);
    }

    #[test]
    fn stolen_and_spare_time_are_shares_of_all_time() {
        let before = Ticks { used: 10, unused: 10, stolen: 5, nice: 2 };
        let after = Ticks { used: 190, unused: 30, stolen: 85, nice: 42 };
        assert_eq!(after.describe_since(before), "CPU time: 10 % idle, 40 % taken by the hypervisor");
        assert_eq!(after.spare_percent_since(before), 30);
    }
}
