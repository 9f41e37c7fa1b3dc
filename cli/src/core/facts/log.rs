//! Parses and searches a container's log, in Dapr's text or JSON format. The lines may contain credentials, so they
//! must be shown through [`Line::quote`], which masks them.

use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use crate::core::output::mask;

/// The message that marks the start of a run. daprd logs it whenever its runtime starts, including after a reload
/// within the same process.
const START: &str = "kubernetes mode configured";
/// The words that mark a line as a failure even if its log level does not.
const FAILURE: [&str; 7] = ["error", "errors", "fail", "fails", "failed", "failing", "failure"];

#[derive(Clone, Debug, Default)]
pub struct Log {
    lines: Vec<Line>,
    /// Of a long log, only the beginning and the end are read. This is the index of the first line after the skipped
    /// part, or 0 if nothing was skipped.
    gap: usize,
}

#[derive(Clone, Debug)]
pub struct Line {
    pub time: Option<Timestamp>,
    level: String,
    /// Whether the message has a word of `FAILURE`. At the level `info`, no word counts.
    mentions_failure: bool,
    /// The name of the Component that wrote the line, from the field `component`.
    pub component: Option<String>,
    /// The field `msg`, followed by the field `error` if there is one. For a line in another format, it is the whole
    /// line.
    pub message: String,
}

/// Unescapes a string that Go has quoted. `quoted` starts after the opening quote, and is read up to the closing one.
fn unquote(quoted: &str) -> Option<String> {
    let (mut text, mut rest) = (String::new(), quoted.chars());
    loop {
        text.push(match rest.next()? {
            '"' => return Some(text),
            '\\' => match rest.next()? {
                'n' | 'r' | 't' | 'a' | 'b' | 'f' | 'v' => ' ',
                escape @ ('x' | 'u' | 'U') => {
                    let digits: String = rest.by_ref().take(2 << "xuU".find(escape)?).collect();
                    char::from_u32(u32::from_str_radix(&digits, 16).ok()?)?
                }
                other => other,
            },
            other => other,
        });
    }
}

/// Whether a text has one of these phrases as whole words. The phrases are in lower case, and the text may join its
/// words in camel case, so `BlobNotFound` has the phrase "not found".
pub fn has_phrase(text: &str, phrases: &[&str]) -> bool {
    let (mut words, mut last) = (String::from(" "), ' ');
    for c in text.chars().chain([' ']) {
        if last.is_alphanumeric() && (!c.is_alphanumeric() || last.is_lowercase() && c.is_uppercase()) {
            words.push(' ');
        }
        words.extend(c.is_alphanumeric().then(|| c.to_ascii_lowercase()));
        last = c;
    }
    phrases.iter().any(|phrase| words.contains(&format!(" {phrase} ")))
}

impl Line {
    /// Parses one line, including the timestamp that the kubelet puts in front of it.
    fn read(line: &str) -> Self {
        let timed = line.split_once(' ').and_then(|(time, rest)| Some((time.parse().ok()?, rest)));
        let (time, line) = timed.map_or((None, line), |(time, rest)| (Some(time), rest));
        let json = serde_json::from_str::<Value>(line).ok();
        let field = |name: &str| {
            if let Some(json) = &json {
                return json[name].as_str().map(String::from);
            }
            let value = line.split_once(&format!(" {name}="))?.1;
            value.strip_prefix('"').map_or_else(|| value.split(' ').next().map(String::from), unquote)
        };
        let parts: Vec<String> = ["msg", "error"].into_iter().filter_map(field).collect();
        let message = if parts.is_empty() { line.to_owned() } else { parts.join(": ") };
        let component = field("component").and_then(|title| title.split(' ').next().map(String::from));
        let level = field("level").unwrap_or_default();
        let mentions_failure = level != "info" && has_phrase(&message, &FAILURE);
        Self { time, level, mentions_failure, component, message }
    }

    /// Whether the line reports a failure: it has at least the level `warning`, or it has the level `debug` or none and
    /// mentions an error or failure. Libraries write lines without a level, and daprd logs the errors of most requests
    /// at `debug`.
    pub fn tells_of_failure(&self) -> bool {
        match &*self.level {
            "error" | "warning" | "fatal" => true,
            "" | "debug" => self.mentions_failure,
            _ => false,
        }
    }

    /// The purely alphabetic words of the message. That leaves out IDs and numbers, so repetitions of an error have the
    /// same ones.
    pub fn plain_words(&self) -> impl Iterator<Item = &str> {
        self.message.split(' ').filter(|word| word.trim_end_matches(':').chars().all(char::is_alphabetic))
    }

    /// The first ten plain words, which say what has failed, but often not why.
    pub fn wording(&self) -> Vec<&str> {
        self.plain_words().take(10).collect()
    }

    /// Whether the line has the level `error`, or has a word of `FAILURE` at any level other than `info` and `debug`.
    pub fn is_error(&self) -> bool {
        !self.is_debug() && (self.level == "error" || self.mentions_failure)
    }

    pub fn is_debug(&self) -> bool {
        self.level == "debug"
    }

    pub fn has_any(&self, parts: &[&str]) -> bool {
        parts.iter().any(|part| self.has(part))
    }

    /// Whether the message contains `name` as a whole word.
    pub fn names(&self, name: &str) -> bool {
        let goes_on = |c: char| c.is_alphanumeric() || "-_".contains(c);
        let is_whole =
            |at: usize| !self.message[..at].ends_with(goes_on) && !self.message[at + name.len()..].starts_with(goes_on);
        !name.is_empty() && self.message.match_indices(name).any(|(at, _)| is_whole(at))
    }

    pub fn has(&self, part: &str) -> bool {
        self.message.contains(part)
    }

    /// The message with its credentials masked, and shortened for display.
    pub fn quote(&self) -> String {
        mask::quote(&self.message)
    }

    /// Like `quote`, but only the text after the last occurrence of `part`. If `part` does not occur, it is the whole
    /// message.
    pub fn quote_after(&self, part: &str) -> String {
        mask::quote(self.message.rsplit(part).next().unwrap_or_default())
    }
}

impl Log {
    /// Parses a log. If `beginning` is not the whole log, `end` has its last lines. Lines from before the last start of
    /// daprd's runtime are dropped.
    pub fn read(beginning: &str, end: Option<&str>) -> Self {
        let read = |text: &str| text.lines().filter(|line| !line.trim().is_empty()).map(Line::read).collect::<Vec<_>>();
        let (mut lines, mut gap) = (read(beginning), 0);
        if let Some(end) = end {
            // Drop the last line of the beginning. The byte limit may have cut it, even within a credential, which
            // masking might then miss.
            lines.pop();
            let end = read(end);
            let first = end.first().and_then(|line| line.time);
            let overlap = lines.iter().position(|line| first.is_some() && line.time >= first);
            lines.truncate(overlap.unwrap_or(lines.len()));
            gap = if overlap.is_some() { 0 } else { lines.len() };
            lines.extend(end);
        }
        let start = lines.iter().rposition(|line| line.message == START).unwrap_or_default();
        Self { lines: lines.split_off(start), gap: gap.saturating_sub(start) }
    }

    /// Whether lines were skipped, and the part after them has failures but spans less than `time`. Earlier lines are
    /// then needed to tell how long the failures have lasted.
    pub fn fails_for_less_than(&self, time: SignedDuration) -> bool {
        let end = &self.lines[self.gap..];
        let length = || Some(end.last()?.time?.duration_since(end.first()?.time?));
        self.gap > 0 && length().is_some_and(|length| length < time) && end.iter().any(Line::tells_of_failure)
    }

    /// Inserts further lines from the skipped middle of the log. The last line of `part` is dropped, because it may be
    /// cut off.
    pub fn fill(&mut self, part: &str) {
        let Some([before, after, ..]) = self.gap.checked_sub(1).map(|at| &self.lines[at..]) else { return };
        let mut lines: Vec<_> = part.lines().map(Line::read).collect();
        lines.pop();
        lines.retain(|line| before.time < line.time && line.time < after.time);
        let at = self.gap;
        self.gap += lines.len();
        self.lines.splice(at..at, lines);
    }

    /// The lines that report failures, newest first.
    pub fn failures(&self) -> impl Iterator<Item = &Line> {
        self.lines.iter().rev().filter(|line| line.tells_of_failure())
    }

    /// The lines that contain any of the substrings `parts`, newest first.
    pub fn with<'a>(&'a self, parts: &[&str]) -> impl Iterator<Item = &'a Line> {
        self.lines.iter().rev().filter(|line| line.has_any(parts))
    }

    pub fn last(&self, parts: &[&str]) -> Option<&Line> {
        self.with(parts).next()
    }

    /// Finds a problem that is still unresolved: the last line that contains one of `faults`, unless a later line
    /// contains one of `cures`. Only lines after the skipped part count, because that part could hide a cure.
    pub fn standing(&self, faults: &[&str], cures: &[&str]) -> Option<&Line> {
        let last = self.lines[self.gap..].iter().rfind(|line| line.has_any(faults) || line.has_any(cures));
        last.filter(|line| line.has_any(faults))
    }

    /// The line with the most severe failure: the last fatal line, or else the last panic, or else the last error.
    pub fn failure(&self) -> Option<&Line> {
        let crash = || self.lines.iter().rfind(|line| line.message.starts_with("panic: "));
        let of = |level: &str| self.lines.iter().rfind(|line| line.level == level);
        of("fatal").or_else(crash).or_else(|| of("error"))
    }

    /// The line that most likely explains an exit: the most severe failure, or else the last line.
    pub fn last_words(&self) -> Option<&Line> {
        self.failure().or(self.lines.last())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn last_words(log: &str) -> Option<String> {
        Log::read(log, None).last_words().map(Line::quote)
    }

    #[test]
    fn the_last_words_are_those_of_the_failure_in_both_formats() {
        let plain = "time=\"t\" level=fatal msg=\"no \\\"store\\\"\" error=\"refused\" a=b\nlevel=info msg=\"bye\"\n";
        assert_eq!(last_words(plain).unwrap(), "no \"store\": refused");
        assert_eq!(last_words("2026-01-01T12:00:00.1Z {\"level\":\"fatal\",\"msg\":\"a\\nb\"}\n").unwrap(), "a b");
        assert_eq!(last_words("one\npanic: password=two\n\ngoroutine 1\n").unwrap(), "panic: password=***");
        assert_eq!(last_words("\n"), None);
        assert_eq!(last_words(r#"time="t" level=fatal msg="a\x1b\u00e9\\""#).unwrap(), "a\u{1b}é\\");
    }

    #[test]
    fn only_whole_words_tell_of_a_failure() {
        let is_error = |message: &str| Line::read(&format!("t level=warning msg=\"{message}\"")).is_error();
        assert!(["Failed to dial", "got InvalidTokenError.", "ERROR: x"].into_iter().all(is_error));
        assert!(!["the broker is available", "mirror details sent by mail", "failover"].into_iter().any(is_error));
    }

    #[test]
    fn a_flood_of_failures_is_completed_with_earlier_lines() {
        let lines = |minutes: &[u8]| {
            minutes.iter().map(|at| format!("2026-01-01T12:0{at}:00Z error {at}\n")).collect::<Vec<_>>().concat()
        };
        let mut log = Log::read(&lines(&[0, 1]), Some(&lines(&[8, 9])));
        assert_eq!([1, 2].map(|minutes| log.fails_for_less_than(SignedDuration::from_mins(minutes))), [false, true]);
        log.fill(&lines(&[0, 7, 8, 9]));
        assert_eq!(log.failures().map(|line| &line.message[6..]).collect::<String>(), "9870");
    }

    #[test]
    fn a_fault_stands_only_if_no_cure_can_have_followed() {
        let stands = |beginning, end| Log::read(beginning, end).standing(&["ill"], &["well"]).is_some();
        assert!(stands("well\nill\nother", None) && stands("well\ncut", Some("ill")));
        assert!(!stands("ill\nwell", None) && !stands("ill\ncut", Some("other")));
        assert!(!stands("ill\nkubernetes mode configured", None));
        assert!(stands("2026-01-01T12:00:00Z ill\n2026-01-01T12:00:01Z a\ncut", Some("2026-01-01T12:00:01Z a")));
    }
}
