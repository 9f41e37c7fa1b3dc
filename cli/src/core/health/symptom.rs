//! Two kinds of evidence for failing requests. A `Symptom` comes from a sidecar's counters, which are scraped again if
//! they show failures, to see what fails now. A `Streak` is a run of log lines about one ongoing failure.

use jiff::{SignedDuration, Timestamp};

use crate::core::facts::log::Line;
use crate::core::output::mask::quote;
use crate::core::traffic::{Counts, Kind, Peer, Reading};

/// The min number of failures that is not dismissed as chance.
pub const FAILURES: u8 = 3;
/// The usual max gap between two log lines of the same failure, and between its last line and now. A longer gap ends a
/// `Streak`.
pub const PAUSE: SignedDuration = SignedDuration::from_secs(75);

/// How many of the requests to a peer fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// All requests between the scrapes failed, or all except the reads of state.
    All,
    /// Between the scrapes, only some requests failed, or all got a refusal that can be normal, such as a 404.
    Some,
    /// No request ended between the scrapes. Before that, at least `FAILURES` failed, and none ever succeeded.
    Ever,
    /// No request ended between the scrapes, but some failed earlier. This is reported only if other evidence supports
    /// it.
    Past,
}

/// The failing requests of one sidecar to one peer, such as a Component or another app.
#[derive(Clone, Copy)]
pub struct Symptom<'a> {
    pub peer: &'a Peer,
    pub extent: Extent,
    /// The counts between the scrapes, or since the sidecar's start if no request ended between them.
    pub counts: &'a Counts,
    pub has_ever_worked: bool,
    /// The time between the first and the last scrape.
    pub seconds: f64,
}

impl<'a> Symptom<'a> {
    pub fn all(reading: &'a Reading) -> impl Iterator<Item = Self> {
        let earlier = reading.total.iter().filter(|(peer, _)| !reading.recent.contains_key(peer));
        reading.recent.iter().chain(earlier).filter_map(move |(peer, counts)| {
            let total = reading.total.get(peer).unwrap_or(counts);
            let recent = reading.recent.get(peer).filter(|it| it.successes + it.failures() > 0.0);
            let (counts, has_ever_worked) = (recent.unwrap_or(total), total.successes > 0.0);
            let extent = match recent {
                Some(it) if it.only_fails() => Extent::All,
                Some(it) if it.errors > 0.0 || it.successes == 0.0 && peer.kind != Kind::Serve => Extent::Some,
                // Ignore old failures that prove nothing. Requests without a recorded path include probes, which fail
                // while a sidecar starts. Ambiguous failures of publishing have no topic, while the successes are
                // counted by topic.
                None if peer.kind == Kind::Api || peer.kind == Kind::Publish && total.ambiguous > 0.0 => return None,
                None if !has_ever_worked && total.errors >= FAILURES.into() => Extent::Ever,
                None if total.errors > 0.0 => Extent::Past,
                _ => return None,
            };
            Some(Self { peer, extent, counts, has_ever_worked, seconds: reading.seconds })
        })
    }

    /// Whether at least one error is certainly a real one, rather than a possibly normal answer such as a missing
    /// optional secret.
    pub fn is_unambiguous(&self) -> bool {
        self.counts.errors > self.counts.ambiguous
    }

    /// Whether the counters alone confirm a fault: the scrapes span at least a minute, in which requests only failed,
    /// with at least `FAILURES` unambiguous errors.
    pub fn is_watched(&self) -> bool {
        self.extent == Extent::All
            && self.seconds >= 60.0
            && self.counts.errors - self.counts.ambiguous >= FAILURES.into()
    }

    /// The counts for a message. "3 of 4 in 2s, with 500" means that 3 of 4 requests failed within 2 s, mostly with the
    /// status 500.
    pub fn figures(&self) -> String {
        let Counts { successes, errors, refusals, .. } = self.counts;
        let time = match self.extent {
            Extent::All | Extent::Some => format!("in {:.0}s", self.seconds),
            Extent::Ever | Extent::Past => "since the sidecar started".into(),
        };
        let status = self.counts.status().map(|status| format!(", with {status}")).unwrap_or_default();
        let failed = if *errors > 0.0 { errors } else { refusals };
        format!("{failed} of {} {time}{status}", successes + errors + refusals)
    }
}

/// The log lines of one failure that is still going on, newest first.
pub struct Streak<'a>(pub Vec<&'a Line>);

impl<'a> Streak<'a> {
    /// Takes `lines`, which must be ordered newest first, until there is a gap of `pause` or more. The gap between
    /// `now` and the newest line counts too.
    pub fn of(lines: impl IntoIterator<Item = &'a Line>, now: Timestamp, pause: SignedDuration) -> Self {
        let mut later = now;
        let follows = |line: &&Line| {
            line.time.is_some_and(|time| std::mem::replace(&mut later, time).duration_since(time) < pause)
        };
        Self(lines.into_iter().take_while(follows).collect())
    }

    /// Like `of`, but only for the lines that have the same wording as the newest one. The streak is empty if that line
    /// is older than half of `PAUSE`, because an ongoing failure would have been logged since.
    pub fn of_last(lines: impl Iterator<Item = &'a Line>, now: Timestamp) -> Self {
        let mut lines = lines.peekable();
        let last = lines.peek().filter(|it| it.time > now.checked_sub(PAUSE / 2).ok()).map(|line| line.wording());
        Self::of(lines.filter(|line| last == Some(line.wording())), now, PAUSE)
    }

    pub fn since(&self) -> Option<Timestamp> {
        self.0.last()?.time
    }

    /// Whether the streak has at least `FAILURES` lines, and spans at least `time`.
    pub fn repeats_for(&self, time: SignedDuration) -> bool {
        let length = || Some(self.0.first()?.time?.duration_since(self.since()?));
        self.0.len() >= FAILURES.into() && length().is_some_and(|length| length >= time)
    }

    pub fn has_any(&self, parts: &[&str]) -> bool {
        self.0.iter().any(|line| line.has_any(parts))
    }

    /// The text of the newest line for a message. Credentials are masked, and the text after a known marker of an app's
    /// response, such as `body:`, is cut off, because it may be private.
    pub fn words(&self) -> Option<String> {
        let answers = ["body:", "error from actor service:"];
        let message = answers
            .iter()
            .fold(&*self.0.first()?.message, |text, mark| text.split_inclusive(mark).next().unwrap_or(text));
        Some(quote(message))
    }
}
