//! Queries on the response of a `/metrics` endpoint, in Prometheus' text format.

use literals::prometheus::{Sample, label};

#[derive(Clone, Debug, Default)]
pub struct Metrics(pub String);

impl Metrics {
    /// All series of the metric `name`, each as its raw label text (what is between the braces) and its value.
    pub fn series<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a str, f64)> {
        let samples = self.0.lines().filter(move |line| line.starts_with(name)).filter_map(Sample::parse);
        samples.filter(move |sample| sample.name == name).map(|sample| (sample.labels, sample.value))
    }

    /// Whether there is a `# TYPE` line for this metric. That holds even while the metric has no series.
    pub fn declares(&self, name: &str) -> bool {
        self.0.lines().any(|line| line.strip_prefix("# TYPE ").and_then(|rest| rest.split(' ').next()) == Some(name))
    }

    /// The sum over all series of the metric `name`. `None` if it has no series.
    pub fn sum(&self, name: &str) -> Option<f64> {
        self.series(name).map(|(_, value)| value).reduce(|a, b| a + b)
    }

    /// For each series of the metric `name` whose value exceeds `limit`, the value of its label `key`.
    pub fn above<'a>(&'a self, name: &'a str, key: &str, limit: f64) -> Vec<&'a str> {
        self.series(name).filter(|(_, value)| *value > limit).filter_map(|(labels, _)| label(labels, key)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_are_found_by_their_whole_name() {
        let page = "# TYPE a gauge\na{kind=\"x\",b=\"}\"} 1\na{kind=\"y\"} 2e+00 1700000000\na_total 40\nb 7\n";
        let metrics = Metrics(page.into());
        assert_eq!([metrics.sum("a"), metrics.sum("b"), metrics.sum("c")], [Some(3.0), Some(7.0), None]);
        assert_eq!(metrics.above("a", "kind", 1.0), ["y"]);
    }
}
