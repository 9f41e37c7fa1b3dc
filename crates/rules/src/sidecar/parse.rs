//! Parses the values of annotations and environment variables following the rules of upstream's Go injector.
//!
//! Invalid text gives `None` or false; the caller decides whether to warn.

use literals::is_truthy;
use serde_json::{Map, Value};

/// Like [`is_truthy`], but empty text counts as true.
pub fn is_truthy_or_empty(text: &str) -> bool {
    text.is_empty() || is_truthy(text)
}

/// Parses a decimal 64-bit integer without spaces.
pub fn parse_int(text: &str) -> Option<i64> {
    text.parse().ok()
}

/// Truncates to the low 32 bits, as upstream's injector does for the numbers that it stores as `int32`.
#[expect(clippy::cast_possible_truncation, reason = "upstream keeps the low 32 bits")]
pub fn low_bits(wide: i64) -> i32 {
    wide as i32
}

/// Removes surrounding quotes and spaces.
pub fn clean_address(text: &str) -> &str {
    text.trim_matches(['"', '\'']).trim()
}

/// Renames each field that matches a name in `known`, ignoring case, to that spelling. This imitates Go's JSON decoder,
/// which ignores the case of field names.
pub fn canonical_names(fields: Map<String, Value>, known: &[&str]) -> Map<String, Value> {
    let canonical = |name: String| {
        known.iter().find(|known| known.eq_ignore_ascii_case(&name)).map_or(name, |known| (*known).to_owned())
    };
    fields.into_iter().map(|(name, value)| (canonical(name), value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_empty_text_is_true_by_default() {
        assert!(is_truthy_or_empty(""));
        assert!(!is_truthy_or_empty(" "));
    }

    #[test]
    fn integers_are_strict() {
        assert_eq!(parse_int("-1"), Some(-1));
        assert_eq!(parse_int("+7"), Some(7));
        for bad in ["", " 1", "1 ", "0x10", "1_000", "9223372036854775808", "1.0"] {
            assert_eq!(parse_int(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn addresses_made_of_quotes_and_spaces_are_empty() {
        assert_eq!(clean_address("''"), "");
        assert_eq!(clean_address("\" \""), "");
        assert_eq!(clean_address("\"host:1\""), "host:1");
    }
}
