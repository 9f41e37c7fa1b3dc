//! The log of a container, in Dapr's formats text and JSON. Its lines may have credentials until [`Line::quote`].

use jiff::Timestamp;
use serde_json::Value;

use super::mask;

/// daprd logs this whenever its runtime starts, also after a reload within the same process.
const START: &str = "kubernetes mode configured";

#[derive(Clone, Debug, Default)]
pub struct Log {
    lines: Vec<Line>,
    /// The position before which lines were left out; 0 if none were.
    gap: usize,
}

#[derive(Clone, Debug)]
pub struct Line {
    pub time: Option<Timestamp>,
    level: String,
    /// With the field `error`. The whole line if it has another format.
    pub message: String,
}

impl Line {
    /// The kubelet puts the time first.
    fn read(line: &str) -> Self {
        let timed = line.split_once(' ').and_then(|(time, rest)| Some((time.parse().ok()?, rest)));
        let (time, line) = timed.map_or((None, line), |(time, rest)| (Some(time), rest));
        let json = serde_json::from_str::<Value>(line).ok();
        let field = |name: &str| {
            if let Some(json) = &json {
                return json[name].as_str().map(String::from);
            }
            let value = line.split_once(&format!(" {name}="))?.1;
            let quoted = || serde_json::Deserializer::from_str(value).into_iter::<String>().next()?.ok();
            if value.starts_with('"') { quoted() } else { value.split(' ').next().map(String::from) }
        };
        let parts: Vec<String> = ["msg", "error"].into_iter().filter_map(field).collect();
        let message = if parts.is_empty() { line.to_owned() } else { parts.join(": ") };
        Self { time, level: field("level").unwrap_or_default(), message }
    }

    pub fn has(&self, part: &str) -> bool {
        self.message.contains(part)
    }

    pub fn quote(&self) -> String {
        mask::quote(&self.message)
    }

    /// What follows the last `part`, or else the whole message.
    pub fn quote_after(&self, part: &str) -> String {
        mask::quote(self.message.rsplit(part).next().unwrap_or_default())
    }
}

impl Log {
    /// `end`: the last lines, if `beginning` is not the whole log. Only the last run of daprd is kept.
    pub fn read(beginning: &str, end: Option<&str>) -> Self {
        let read = |text: &str| text.lines().filter(|line| !line.trim().is_empty()).map(Line::read).collect::<Vec<_>>();
        let (mut lines, mut gap) = (read(beginning), 0);
        if let Some(end) = end {
            // It is cut, perhaps within a credential.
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

    /// The lines with one of the parts, the last one first.
    pub fn with<'a>(&'a self, parts: &[&str]) -> impl Iterator<Item = &'a Line> {
        self.lines.iter().rev().filter(|line| parts.iter().any(|part| line.has(part)))
    }

    pub fn last(&self, parts: &[&str]) -> Option<&Line> {
        self.with(parts).next()
    }

    /// The last line with one of `faults`, if certainly none with one of `cures` follows.
    pub fn standing(&self, faults: &[&str], cures: &[&str]) -> Option<&Line> {
        let has = |line: &Line, parts: &[&str]| parts.iter().any(|part| line.has(part));
        let last = self.lines[self.gap..].iter().rfind(|line| has(line, faults) || has(line, cures));
        last.filter(|line| has(line, faults))
    }

    /// The last line that tells of the worst failure.
    pub fn failure(&self) -> Option<&Line> {
        let crash = || self.lines.iter().rfind(|line| line.message.starts_with("panic: "));
        let of = |level: &str| self.lines.iter().rfind(|line| line.level == level);
        of("fatal").or_else(crash).or_else(|| of("error"))
    }

    /// The reason for an exit.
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
