//! Parsers for the text formats that Go, Kubernetes, Dapr and Prometheus use in flags, annotations, resources and
//! metrics: durations, quantities, names, booleans and samples. It also reads some fields of pods.
//!
//! ```
//! use literals::duration::GoDuration;
//!
//! assert_eq!("1m30s".parse::<GoDuration>().ok(), Some(GoDuration::from_secs(90)));
//! assert_eq!(literals::quantity::parse("2Ki").ok(), Some(2048.0));
//! assert!(literals::names::is_label("orders") && literals::is_truthy("on"));
//! ```

pub mod duration;
pub mod names;
pub mod pod;
pub mod prometheus;
pub mod quantity;
pub mod text_file;

/// Reads a boolean as Dapr does in annotations and environment variables. `y`, `yes`, `true`, `t`, `on` and `1` are
/// true, ignoring case and surrounding whitespace. Everything else is false.
pub fn is_truthy(text: &str) -> bool {
    matches!(text.trim().to_ascii_lowercase().as_str(), "y" | "yes" | "true" | "t" | "on" | "1")
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_the_six_yes_words_are_truthy() {
        for yes in ["y", "YES", " true ", "T", "On", "1"] {
            assert!(super::is_truthy(yes), "{yes:?}");
        }
        for no in ["", " ", "0", "no", "truee", "enabled", "2", "t rue"] {
            assert!(!super::is_truthy(no), "{no:?}");
        }
    }
}
