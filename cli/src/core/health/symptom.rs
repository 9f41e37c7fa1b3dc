//! Two kinds of evidence for failing requests. A `Symptom` comes from a sidecar's counters, which are scraped again if
//! they show failures, to see what fails now. A `Streak` is a run of log lines about one ongoing failure.

use jiff::{SignedDuration, Timestamp};

use crate::core::facts::log::Line;
use crate::core::output::mask::quote;
use crate::core::output::words::span;
use crate::core::traffic::{Counts, Kind, Peer, Reading};

/// The min number of failures that is not dismissed as chance.
pub const FAILURES: u8 = 3;
/// The min number of failures that is not dismissed as the retries of one message, job, reminder or activity.
const RETRIES: u8 = 10;
/// The min number of successes which shows that the requests normally succeed.
const HABIT: u8 = 10;
/// How long a failure must persist before it is reported from the log, or counts as persistent in the counters.
pub const REPEATS: SignedDuration = SignedDuration::from_secs(20);
/// The HTTP and gRPC statuses with which the other end rejects a request whatever it asks for. Unlike a 404 or a
/// conflict, they are not expected in normal operation.
const REJECTIONS: [&str; 10] =
    ["401", "403", "405", "413", "415", "431", "7", "16", "PermissionDenied", "Unauthenticated"];
/// The usual max gap between two log lines of the same failure, and between its last line and now. A longer gap ends a
/// `Streak`.
pub const PAUSE: SignedDuration = SignedDuration::from_secs(75);

/// How many of the requests to a peer fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// All requests between the scrapes failed, or all except the reads of state. Only here does a refusal, which is a
    /// possibly normal answer such as a 404, count as a failure.
    All,
    /// Between the scrapes, only some requests ended in an error.
    Some,
    /// No request ended between the scrapes. Before that, at least `FAILURES` ended in an error, and none ever succeeded.
    Ever,
    /// No request ended between the scrapes, but earlier ones ended in an error. This is reported only if other
    /// evidence supports it.
    Past,
}

/// The failing requests of one sidecar to one peer, such as a Component or another app.
#[derive(Clone, Copy)]
pub struct Symptom<'a> {
    pub peer: &'a Peer,
    pub extent: Extent,
    /// The counts between the scrapes, or since the sidecar's start if no request ended between them.
    pub counts: &'a Counts,
    /// The counts since the sidecar's start.
    total: &'a Counts,
    /// The time between the first and the last scrape.
    pub seconds: f64,
}

impl<'a> Symptom<'a> {
    pub fn all(reading: &'a Reading) -> impl Iterator<Item = Self> {
        let earlier = reading.total.iter().filter(|(peer, _)| !reading.recent.contains_key(peer));
        reading.recent.iter().chain(earlier).filter_map(move |(peer, counts)| {
            let total = reading.total.get(peer).unwrap_or(counts);
            let recent = reading.recent.get(peer).filter(|it| it.successes + it.failures() > 0.0);
            let extent = match recent {
                // Calls that this app has only answered with a 404 or the like are reported for the calling app.
                Some(it) if it.errors == 0.0 && peer.kind == Kind::Serve => return None,
                Some(it) if it.only_fails() => Extent::All,
                Some(it) if it.errors > 0.0 => Extent::Some,
                // Two kinds of old failures prove nothing. `Api` requests include probes, which fail while a sidecar
                // starts. Errors of publishing that may be normal refusals are counted without their topic, apart from
                // the successes, so publishing would seem never to have worked.
                None if peer.kind == Kind::Api || peer.kind == Kind::Publish && total.ambiguous > 0.0 => return None,
                None if total.only_fails() && total.errors >= FAILURES.into() => Extent::Ever,
                None if total.errors > 0.0 => Extent::Past,
                _ => return None,
            };
            Some(Self { peer, extent, counts: recent.unwrap_or(total), total, seconds: reading.seconds })
        })
    }

    /// Whether any request to the peer has succeeded since the sidecar started. See `Counts::proper_successes` for
    /// which successes count.
    pub fn has_worked(&self) -> bool {
        !self.total.only_fails()
    }

    pub fn has_failed_repeatedly(&self) -> bool {
        self.total.failures() >= FAILURES.into()
    }

    /// Whether the counters show real errors, rather than possibly normal answers such as a missing optional secret.
    pub fn is_unambiguous(&self) -> bool {
        let Counts { errors, ambiguous, refusals, .. } = self.counts;
        errors > ambiguous && errors >= refusals || self.counts.status().is_some_and(|it| REJECTIONS.contains(&it))
    }

    /// Whether requests that normally succeeded now end in errors, which suggests a real fault.
    pub fn has_changed(&self) -> bool {
        self.counts.errors > self.counts.refusals && self.total.proper_successes() >= HABIT.into()
    }

    /// Whether the counters show a persistent failure. They have no timestamps, so this is an estimate. It takes
    /// `FAILURES` failures, or `RETRIES` for deliveries that daprd retries, and one of these:
    ///
    /// - All requests fail now, not by chance, and at this rate the failures so far took at least `REPEATS`.
    /// - No request has ever succeeded, the sidecar's `age` is at least a minute, and there is a failure for each minute
    ///   of it, which excludes an old burst.
    pub fn has_lasted(&self, age: Option<SignedDuration>) -> bool {
        let is_retried = self.peer.kind.is_inbound() && !matches!(self.peer.kind, Kind::Serve | Kind::InputBinding);
        let (failures, minutes) = (self.total.failures(), age.map_or(0.0, |age| age.as_secs_f64() / 60.0));
        let goes_on = self.extent == Extent::All
            && !Reading::is_chance(self.counts, self.total, self.seconds)
            && failures / self.counts.failures() * self.seconds >= REPEATS.as_secs_f64();
        failures >= if is_retried { RETRIES } else { FAILURES }.into()
            && (goes_on || !self.has_worked() && (1.0..=failures).contains(&minutes))
    }

    /// Formats the failed share of the requests and the statuses of the failures, as in "3 of 4 in 2s, 9 of 70 since
    /// the sidecar started, with 500".
    pub fn figures(&self) -> String {
        let share = |it: &Counts| {
            let failed = if self.counts.errors > 0.0 { it.errors } else { it.refusals };
            format!("{failed} of {}", it.successes + it.failures())
        };
        let recent = match self.extent {
            Extent::All | Extent::Some => format!("{} in {:.0}s, ", share(self.counts), self.seconds),
            _ if self.seconds > 0.0 => format!("no request in the last {:.0}s, ", self.seconds),
            _ => String::new(),
        };
        format!("{recent}{} since the sidecar started{}", share(self.total), self.counts.with_statuses())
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
    /// is older than half of `pause`, because an ongoing failure would have been logged since.
    pub fn of_last(lines: impl Iterator<Item = &'a Line>, now: Timestamp, pause: SignedDuration) -> Self {
        let mut lines = lines.peekable();
        let last = lines.peek().filter(|it| it.time > now.checked_sub(pause / 2).ok()).map(|line| line.wording());
        Self::of(lines.filter(|line| last == Some(line.wording())), now, pause)
    }

    pub fn since(&self) -> Option<Timestamp> {
        self.0.last()?.time
    }

    /// The phrase " for at least 2m" if the newest line's error has repeated for at least `REPEATS`. Lines with another
    /// text do not count, because they may have had another cause.
    pub fn lasted(&self) -> Option<String> {
        let first = self.0.iter().take_while(|line| line.plain_words().eq(self.0[0].plain_words())).last()?;
        let time = self.0[0].time?.duration_since(first.time?);
        (time >= REPEATS).then(|| format!(" for at least {}", span(time)))
    }

    /// Whether the streak has at least `FAILURES` lines, and spans at least `time`.
    pub fn repeats_for(&self, time: SignedDuration) -> bool {
        let length = || Some(self.0.first()?.time?.duration_since(self.since()?));
        self.0.len() >= FAILURES.into() && length() >= Some(time)
    }

    pub fn has_any(&self, parts: &[&str]) -> bool {
        self.0.iter().any(|line| line.has_any(parts))
    }

    /// The HTTP status with which the app has answered, if the newest line has it.
    pub fn status(&self) -> Option<&'a str> {
        let status = self.0.first()?.message.rsplit_once("status code returned: ")?.1.get(..3);
        status.filter(|status| status.parse::<u16>().is_ok())
    }

    /// The text of the newest line for a message. Credentials are masked, and of an app's response only the status is
    /// kept, because the rest may be private.
    pub fn words(&self) -> Option<String> {
        let answers = ["body:", "error from actor service", "processing pub/sub event", "processing bulk"];
        let whole = &*self.0.first()?.message;
        let message = answers.iter().fold(whole, |text, mark| text.split_inclusive(mark).next().unwrap_or(text));
        let status = self.status().filter(|_| message != whole).map(|status| format!(", with {status}"));
        Some(quote(message) + &status.unwrap_or_default())
    }
}
