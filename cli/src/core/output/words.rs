//! Formats numbers, times and lists for people, and escapes untrusted text. It also has helpers for reading JSON
//! fields.

use std::borrow::Cow;

use jiff::{SignedDuration, Timestamp};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
pub use rules::json::{items, text};
use serde_json::Value;

/// Max number of names that `some` spells out. Further ones are only counted.
const NAMED: usize = 3;

pub fn time(field: &Value) -> Option<Timestamp> {
    field.as_str()?.parse().ok()
}

/// Formats a number with its noun in the singular or plural: "1 pod", "2 pods".
pub fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Lists the first few names and counts the rest: "a, b, c and 4 more".
pub fn some<T: AsRef<str>>(names: impl IntoIterator<Item = T>) -> String {
    let mut names = names.into_iter();
    let first: Vec<String> = names.by_ref().take(NAMED).map(|name| name.as_ref().to_owned()).collect();
    match names.count() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

/// Formats the absolute length of a duration, rounded down, in the largest unit that fits at least twice. So 90 seconds
/// are "90s", and 150 seconds are "2m".
pub fn span(duration: SignedDuration) -> String {
    let seconds = duration.as_secs().unsigned_abs();
    let unit = [(86_400, "d"), (3_600, "h"), (60, "m")].into_iter().find(|(length, _)| seconds >= 2 * length);
    let (length, unit) = unit.unwrap_or((1, "s"));
    format!("{}{unit}", seconds / length)
}

/// Formats a time relative to `now`: "in 3d", "5m ago".
pub fn when(time: Timestamp, now: Timestamp) -> String {
    let span = span(time.duration_since(now));
    if time > now { format!("in {span}") } else { format!("{span} ago") }
}

pub fn size(bytes: f64) -> String {
    let unit = [(30, "GiB"), (20, "MiB"), (10, "KiB")].into_iter().find(|(power, _)| bytes >= 2_f64.powi(*power));
    unit.map_or_else(|| format!("{bytes} B"), |(power, unit)| format!("{:.1} {unit}", bytes / 2_f64.powi(power)))
}

/// Escapes control and bidirectional characters, so that text from the cluster cannot move a terminal's cursor, begin a
/// new line, or reverse the writing direction.
pub fn printable(text: &str) -> Cow<'_, str> {
    if !text.contains(rules::is_active) {
        return text.into();
    }
    text.chars().map(|c| if rules::is_active(c) { c.escape_default().to_string() } else { c.to_string() }).collect()
}

/// Like `printable`, but for serialized JSON. It uses `\u` escapes and keeps line breaks, so the JSON keeps its
/// meaning: apart from line breaks, such characters can occur only inside its strings.
pub fn printable_json(json: &str) -> String {
    let escape = |c: char| if c != '\n' && rules::is_active(c) { format!("\\u{:04x}", u32::from(c)) } else { c.into() };
    json.chars().map(escape).collect()
}

/// Parses the major and minor number from a version such as `v1.18.3-rc.1` or `1.34+`.
pub fn minor_version(version: &str) -> Option<(u32, u32)> {
    let (major, rest) = version.trim_start_matches('v').split_once('.')?;
    Some((major.parse().ok()?, rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()?))
}

/// Percent-encodes text for use as a path segment or a query value of a URL. The result needs no quoting in a shell.
pub fn escaped(text: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// Quotes text as a single word for a POSIX shell, if it needs quotes.
pub fn word(text: &str) -> String {
    let is_plain = !text.is_empty() && text.bytes().all(|c| c.is_ascii_alphanumeric() || b"-_./:".contains(&c));
    if is_plain { text.into() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_have_the_largest_unit_of_which_there_are_two() {
        let spans = [0, 119, 120, 7_199, 7_200, 172_799, -172_800].map(SignedDuration::from_secs).map(span);
        assert_eq!(spans, ["0s", "119s", "2m", "119m", "2h", "47h", "2d"]);
    }

    #[test]
    fn long_lists_are_counted() {
        assert_eq!(some(["a", "b", "c"]), "a, b, c");
        assert_eq!(some(["a", "b", "c", "d", "e"]), "a, b, c and 2 more");
    }

    #[test]
    fn control_characters_are_shown_and_letters_stay() {
        assert_eq!(printable_json("[\n\"é\u{9b}\u{202e}\"]"), "[\n\"é\\u009b\\u202e\"]");
        assert_eq!(printable("é\u{1b}[2J\n\u{202e}"), "é\\u{1b}[2J\\n\\u{202e}");
    }

    #[test]
    fn versions_of_vendors_are_read() {
        let versions = ["v1.34.1-gke.2", "1.30+", "1.18.3", "latest", "1."].map(minor_version);
        assert_eq!(versions, [Some((1, 34)), Some((1, 30)), Some((1, 18)), None, None]);
    }
}
