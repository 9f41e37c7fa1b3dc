//! Tells from the text of an object whether a service can afford to parse and check it.

use serde_json::Value;

/// Each takes up to 300 bytes when it is parsed. A Deployment with 500 environment variables has about 5,000.
const MAX_VALUES: usize = 10_000;
const MAX_BYTES: usize = 512 << 10;

/// Whether the services check an object with this JSON text. `kubectl dapr analyze` also checks larger ones.
pub fn is_checkable(json: &str) -> bool {
    json.len() <= MAX_BYTES && count_values(json) <= MAX_VALUES
}

/// Null if the text is missing, too large to be checked, or no JSON.
pub fn parse_checkable(json: Option<&str>) -> Value {
    json.filter(|json| is_checkable(json)).and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
}

/// A value follows each bracket and each comma outside of strings. Empty lists and objects count as one value more.
pub fn count_values(json: &str) -> usize {
    let (mut count, mut in_string, mut is_escaped) = (0, false, false);
    for byte in json.bytes() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => in_string = !in_string,
            b'{' | b'[' | b',' if !in_string => count += 1,
            _ => {}
        }
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_counted_without_those_in_strings() {
        assert_eq!(count_values(r#"{"a":[1,2,{"b":"x,\"{[\\"}],"c,":null}"#), 6);
        assert_eq!(count_values("5"), 0);
    }
}
