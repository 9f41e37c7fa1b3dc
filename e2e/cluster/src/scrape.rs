//! Adds up the metrics of pods.

use std::collections::BTreeMap;

use literals::prometheus::Sample;

/// Sums over all pods: for each series with its labels, and for each metric name.
#[derive(Debug, Default, Clone)]
pub struct Scrape {
    sums: BTreeMap<String, f64>,
}

impl Scrape {
    /// Parses the metrics of one pod.
    pub fn of(text: &str) -> Self {
        let mut all = Self::default();
        for Sample { series, name, value, .. } in text.lines().filter_map(Sample::parse) {
            for key in (name != series).then_some(name).into_iter().chain([series]) {
                *all.sums.entry(key.to_owned()).or_insert(0.0) += value;
            }
        }
        all
    }

    /// Adds the metrics of another pod.
    #[must_use]
    pub fn with(mut self, other: Self) -> Self {
        for (name, value) in other.sums {
            *self.sums.entry(name).or_insert(0.0) += value;
        }
        self
    }

    /// Returns the sum of a counter or gauge, or the number of observations of a histogram.
    pub fn sum(&self, name: &str) -> Option<f64> {
        self.sums.get(name).or_else(|| self.sums.get(&format!("{name}_count"))).copied()
    }

    /// Returns the mean of a histogram.
    pub fn mean(&self, name: &str) -> Option<f64> {
        let count = self.sums.get(&format!("{name}_count")).filter(|count| **count > 0.0)?;
        Some(self.sums.get(&format!("{name}_sum"))? / count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_include_all_labels_and_pods() {
        let one = Scrape::of("# HELP a x\na{l=\"1 }\"} 2\na{l=\"2\"} 3 1700000000\nh_sum 10\nh_count 4\n");
        let scrape = one.with(Scrape::of("a 5\n"));
        assert_eq!(scrape.sum("a"), Some(10.0));
        assert_eq!(scrape.sum("a{l=\"2\"}"), Some(3.0));
        assert_eq!(scrape.sum("h"), Some(4.0));
        assert_eq!(scrape.mean("h"), Some(2.5));
        assert_eq!(scrape.sum("b"), None);
    }
}
