//! A minimal parser for the lines of a `/metrics` page in the Prometheus text format.

/// One sample, parsed from a line such as `name{label="a b"} 3 1700000000`. The timestamp is ignored.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Sample<'a> {
    /// The metric's name together with its labels, exactly as written in the line.
    pub series: &'a str,
    /// The name of the metric.
    pub name: &'a str,
    /// The unparsed text between the braces. [`label`] reads one label from it.
    pub labels: &'a str,
    /// The value of the sample.
    pub value: f64,
}

impl<'a> Sample<'a> {
    /// Parses one line. Returns `None` for a comment, and for any other line that is not a sample.
    pub fn parse(line: &'a str) -> Option<Self> {
        let (name, rest) = line.split_at(line.find(['{', ' ']).filter(|_| !line.starts_with('#'))?);
        let (labels, rest) = match rest.strip_prefix('{') {
            Some(rest) => rest.rsplit_once('}')?,
            None => ("", rest),
        };
        let value = rest.split_whitespace().next()?.parse().ok()?;
        Some(Self { series: &line[..line.len() - rest.len()], name, labels, value })
    }
}

/// Finds the value of the label `name` in `labels`, the text between a sample's braces. Escape sequences are not
/// decoded.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_may_have_labels_and_a_time() {
        let labelled = Sample { series: r#"a{b="1 }"}"#, name: "a", labels: r#"b="1 }""#, value: 2.0 };
        assert_eq!(Sample::parse(r#"a{b="1 }"} 2e+00 1700000000"#), Some(labelled));
        assert_eq!(Sample::parse("a 3"), Some(Sample { series: "a", name: "a", labels: "", value: 3.0 }));
        assert_eq!(["# 3", "a", "a{b 3", "a three", ""].map(Sample::parse), [None; 5]);
    }

    #[test]
    fn a_label_is_not_found_in_the_value_of_another() {
        assert_eq!(label(r#"a="1,b=\"2",b="3""#, "b"), Some("3"));
    }
}
