//! A page in the text format of Prometheus.

#[derive(Clone, Debug, Default)]
pub struct Metrics(pub String);

/// The value of a label, in the text between the braces. Escapes stay as they are.
pub fn label<'a>(labels: &'a str, name: &str) -> Option<&'a str> {
    let mut rest = labels;
    loop {
        let (key, quoted) = rest.split_once("=\"")?;
        let mut is_escaped = false;
        let end = quoted.find(|c| {
            let is_end = c == '"' && !is_escaped;
            is_escaped = c == '\\' && !is_escaped;
            is_end
        })?;
        if key.trim_start_matches(',') == name {
            return Some(&quoted[..end]);
        }
        rest = &quoted[end + 1..];
    }
}

impl Metrics {
    /// The text between the braces, and the value, of each series.
    pub fn series<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a str, f64)> {
        self.0.lines().filter_map(move |line| {
            let rest = line.strip_prefix(name)?;
            let (labels, value) = match rest.strip_prefix('{') {
                Some(rest) => rest.rsplit_once('}')?,
                None => ("", rest.strip_prefix(' ')?),
            };
            Some((labels, value.split_whitespace().next()?.parse().ok()?))
        })
    }

    /// Whether the page names this metric, also if it has no series.
    pub fn declares(&self, name: &str) -> bool {
        self.0.lines().any(|line| line.strip_prefix("# TYPE ").and_then(|rest| rest.split(' ').next()) == Some(name))
    }

    /// `None` if there is no series of this name.
    pub fn sum(&self, name: &str) -> Option<f64> {
        self.series(name).map(|(_, value)| value).reduce(|a, b| a + b)
    }

    /// The values of a label, in those series that are above `limit`.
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
        assert_eq!(label(r#"a="1,b=\"2",b="3""#, "b"), Some("3"));
    }
}
