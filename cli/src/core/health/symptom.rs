//! Which requests of a sidecar fail, by its counters, and which lines of its log keep coming.

use jiff::{SignedDuration, Timestamp};

use crate::core::facts::log::Line;
use crate::core::output::mask::quote;
use crate::core::traffic::{Counts, Kind, Peer, Reading};

/// So many failures are no accident.
pub const FAILURES: u8 = 3;
/// Lines that are further apart belong to different failures, and one that is older to a past one.
pub const PAUSE: SignedDuration = SignedDuration::from_secs(75);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// All between the two scrapes, or all but the reads.
    All,
    /// Others have succeeded, or all were refused as in normal work.
    Some,
    /// None has ended between the scrapes, and none has ever succeeded.
    Ever,
    /// None has ended between the scrapes, and some have failed before. Only other evidence makes that worth telling.
    Past,
}

#[derive(Clone, Copy)]
pub struct Symptom<'a> {
    pub peer: &'a Peer,
    pub extent: Extent,
    /// Between the scrapes, or else since the start.
    pub counts: &'a Counts,
    pub has_ever_worked: bool,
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
                // Probes fail while a sidecar starts, and the successes of a pub/sub are counted by topic.
                None if peer.kind == Kind::Api || peer.kind == Kind::Publish && total.ambiguous > 0.0 => return None,
                None if !has_ever_worked && total.errors >= FAILURES.into() => Extent::Ever,
                None if total.errors > 0.0 => Extent::Past,
                _ => return None,
            };
            Some(Self { peer, extent, counts, has_ever_worked, seconds: reading.seconds })
        })
    }

    /// Whether the errors cannot belong to normal work.
    pub fn is_unambiguous(&self) -> bool {
        self.counts.errors > self.counts.ambiguous
    }

    /// Whether a minute of readings is a witness.
    pub fn is_watched(&self) -> bool {
        self.extent == Extent::All
            && self.seconds >= 60.0
            && self.counts.errors - self.counts.ambiguous >= FAILURES.into()
    }

    /// "3 of 4 in 2s, with 500".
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

/// Lines of one failure that lasts until now, the last one first.
pub struct Streak<'a>(pub Vec<&'a Line>);

impl<'a> Streak<'a> {
    /// `lines`: the last one first.
    pub fn of(lines: impl IntoIterator<Item = &'a Line>, now: Timestamp, pause: SignedDuration) -> Self {
        let mut later = now;
        let follows = |line: &&Line| {
            line.time.is_some_and(|time| std::mem::replace(&mut later, time).duration_since(time) < pause)
        };
        Self(lines.into_iter().take_while(follows).collect())
    }

    /// The same for those lines that are like the last one. A failure that goes on has logged that one lately.
    pub fn of_last(lines: impl Iterator<Item = &'a Line>, now: Timestamp) -> Self {
        let mut lines = lines.peekable();
        let last = lines.peek().filter(|it| it.time > now.checked_sub(PAUSE / 2).ok()).map(|line| line.wording());
        Self::of(lines.filter(|line| last == Some(line.wording())), now, PAUSE)
    }

    pub fn since(&self) -> Option<Timestamp> {
        self.0.last()?.time
    }

    pub fn repeats_for(&self, time: SignedDuration) -> bool {
        let length = || Some(self.0.first()?.time?.duration_since(self.since()?));
        self.0.len() >= FAILURES.into() && length().is_some_and(|length| length >= time)
    }

    pub fn has_any(&self, parts: &[&str]) -> bool {
        self.0.iter().any(|line| line.has_any(parts))
    }

    /// The last line, without an app's answer, which may be private.
    pub fn words(&self) -> Option<String> {
        let answers = ["body:", "error from actor service:"];
        let message = answers
            .iter()
            .fold(&*self.0.first()?.message, |text, mark| text.split_inclusive(mark).next().unwrap_or(text));
        Some(quote(message))
    }
}
