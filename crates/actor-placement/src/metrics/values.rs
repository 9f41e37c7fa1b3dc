//! Converts counts and texts into values of gauges and labels.

pub fn gauge(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

/// Escapes a client's text for use as a Prometheus label value, because the encoder writes values verbatim.
pub fn escape(label: &str) -> String {
    label.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}
