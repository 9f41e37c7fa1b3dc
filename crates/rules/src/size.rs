//! Decides from an object's JSON text, before parsing it, whether it is small enough for a service to check. This
//! bounds the memory that one object can cost.

use serde_json::Value;

/// Max number of JSON values in an object. Each takes up to 300 bytes once it is parsed. For comparison, a Deployment
/// with 500 environment variables has about 5,000.
const MAX_VALUES: usize = 10_000;
const MAX_BYTES: usize = 512 << 10;

/// Whether this JSON text is within the limits up to which the services check an object. `kubectl dapr analyze` also
/// checks larger ones.
pub fn is_checkable(json: &str) -> bool {
    json.len() <= MAX_BYTES && count_values(json) <= MAX_VALUES
}

/// Parses an object for checking. Returns null if the text is missing, exceeds the limits, or is not valid JSON.
pub fn parse_checkable(json: Option<&str>) -> Value {
    json.filter(|json| is_checkable(json)).and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
}

/// Estimates the number of values in a JSON text without parsing it, by counting the opening brackets and commas
/// outside of strings. Each empty list or object adds one too many.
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
