//! Writes one line as text or as JSON.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde_json::Value;
use time::UtcDateTime;

use super::time_layout::TimeLayout;

/// The output format, and the fields that are the same in all lines.
pub(super) struct Format {
    pub(super) scope: &'static str,
    pub(super) instance: String,
    pub(super) json: bool,
    pub(super) time_layout: TimeLayout,
}

impl Format {
    pub(super) fn line(&self, level: &str, scope: &str, message: &str, mut fields: BTreeMap<String, Value>) -> String {
        for (name, value) in
            [("instance", self.instance.as_str()), ("scope", scope), ("type", "log"), ("ver", crate::VERSION)]
        {
            fields.insert(name.to_owned(), Value::from(value));
        }
        let time = self.time_layout.format(UtcDateTime::now());
        if self.json { json(&time, level, message, fields) } else { text(&time, level, message, &fields) }
    }

    /// Formats a warning about logging itself, such as lost lines.
    pub(super) fn warning<const N: usize>(&self, message: &str, fields: [(&str, Value); N]) -> String {
        self.line("warning", self.scope, message, fields.map(|(name, value)| (name.to_owned(), value)).into())
    }
}

fn json(time: &str, level: &str, message: &str, mut fields: BTreeMap<String, Value>) -> String {
    for (name, value) in [("time", time), ("level", level), ("msg", message)] {
        fields.insert(name.to_owned(), Value::from(value));
    }
    let mut line = serde_json::to_string(&fields).unwrap_or_default();
    line.push('\n');
    line
}

/// logrus' text format: time, level, message, then the fields sorted by name.
fn text(time: &str, level: &str, message: &str, fields: &BTreeMap<String, Value>) -> String {
    let mut line = if is_bare(time) { format!("time={time}") } else { format!("time={time:?}") };
    // Writing to a string cannot fail.
    let _ = write!(line, " level={level} msg={message:?}");
    for (name, value) in fields {
        let _ = match value {
            Value::String(value) if is_bare(value) => write!(line, " {name}={value}"),
            Value::String(value) => write!(line, " {name}={value:?}"),
            value => write!(line, " {name}={value}"),
        };
    }
    line.push('\n');
    line
}

/// Whether logrus writes the value without quotes.
fn is_bare(value: &str) -> bool {
    !value.is_empty() && value.chars().all(|c| c.is_ascii_alphanumeric() || "-._/@^+".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fields() -> BTreeMap<String, Value> {
        BTreeMap::from([
            ("scope".to_owned(), "dapr.sentry".into()),
            ("n".to_owned(), 3.into()),
            ("why".to_owned(), "a b".into()),
        ])
    }

    #[test]
    fn text_lines_are_those_of_logrus() {
        assert_eq!(
            text("2026-01-02T03:04:05.6Z", "info", "it \"runs\"", &fields()),
            "time=\"2026-01-02T03:04:05.6Z\" level=info msg=\"it \\\"runs\\\"\" n=3 scope=dapr.sentry why=\"a b\"\n"
        );
    }

    #[test]
    fn json_lines_are_one_object() {
        let line = json("2026-01-02T03:04:05.6Z", "info", "it runs\nstill", fields());
        assert_eq!(line.matches('\n').count(), 1);
        let object: Value = serde_json::from_str(&line).expect("a JSON object");
        assert_eq!(object["msg"], "it runs\nstill");
        assert_eq!(object["scope"], "dapr.sentry");
    }
}
