//! The rate, errors and latency of the requests between an app and one peer, over the last quarter of an hour.
//! A *reading* is one periodic scrape of the sidecars' metrics by the web UI.

use jiff::{SignedDuration, Timestamp};

use super::output::view::{Cell, Tone};
use super::output::words::span;

/// How long the web UI keeps past readings.
pub const REMEMBERED: SignedDuration = SignedDuration::from_mins(15);
/// For how long after their last failure requests count as failing, if no success follows.
const CURRENT: SignedDuration = SignedDuration::from_mins(1);

/// The requests between two readings.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Point {
    pub from: Timestamp,
    pub to: Timestamp,
    /// Requests per second.
    pub rate: f64,
    /// The fraction of the requests that ended in an error. `None` without requests.
    pub errors: Option<f64>,
    pub p95_ms: Option<f64>,
}

/// A run of points with errors. Points without requests do not interrupt it.
#[derive(Clone, Copy, Debug)]
pub struct Errors {
    /// An estimate of the first error's time.
    pub began: Timestamp,
    /// The time of the first reading with errors.
    noticed: Timestamp,
    /// Whether the errors were already there at the first reading, so that the run may be older than `began`.
    pub may_be_older: bool,
    /// The time of the last reading with new errors.
    pub last: Timestamp,
    /// Whether a point with requests and without errors has followed.
    pub has_ended: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Trend {
    /// The points, oldest first.
    pub points: Vec<Point>,
    /// The latest run of errors, which may have begun before the oldest point.
    pub errors: Option<Errors>,
}

impl Point {
    /// Combines two points of the same interval: adds their rates, and takes the higher latency.
    pub fn with(self, other: Self) -> Self {
        let (rate, failed) = (self.rate + other.rate, |it: Self| it.rate * it.errors.unwrap_or_default());
        let p95_ms = self.p95_ms.into_iter().chain(other.p95_ms).reduce(f64::max);
        Self { rate, errors: (rate > 0.0).then(|| (failed(self) + failed(other)) / rate), p95_ms, ..self }
    }

    /// Table cells for the request rate, the error ratio and the p95 latency.
    pub fn cells(self) -> [Cell; 3] {
        let errors =
            |part| Cell::toned(format!("{:.1}%", 100.0 * part), if part > 0.0 { Tone::Bad } else { Tone::Plain });
        let latency = Cell::or_none(self.p95_ms.map(|time: f64| format!("{}ms", time.ceil())));
        [format!("{:.1}/s", self.rate).into(), self.errors.map_or_else(Cell::none, errors), latency]
    }
}

impl Errors {
    /// Whether the errors are ongoing: no error-free point has followed, and the last error is newer than `CURRENT`.
    pub fn goes_on(self, now: Timestamp) -> bool {
        !self.has_ended && now.duration_since(self.last) < CURRENT
    }

    /// A table cell that tells when the errors began. It names only the times of readings, because counters do not tell
    /// when between two readings an error occurred.
    pub fn cell(self, now: Timestamp) -> Cell {
        let [noticed, last] = [self.noticed, self.last].map(|time| time.strftime("%H:%M:%S"));
        if !self.goes_on(now) {
            return Cell::toned(format!("before {noticed}, last counted {last}"), Tone::Muted);
        }
        Cell::toned(format!("before {noticed} (over {})", span(self.last.duration_since(self.noticed))), Tone::Bad)
    }
}

impl Trend {
    /// Adds the newest point. `may_be_older` says that it is the first one of the observation, and that the counters
    /// already had errors before it.
    pub fn push(&mut self, point: Point, may_be_older: bool) {
        match (&mut self.errors, point.errors.map(|part| part > 0.0)) {
            (Some(run), Some(true)) if !run.has_ended => run.last = point.to,
            (run, Some(true)) => {
                // If some requests have succeeded, the errors may have begun at any time until the point's end.
                let (began, last) = (if point.errors < Some(1.0) { point.to } else { point.from }, point.to);
                *run = Some(Errors { began, noticed: last, may_be_older, last, has_ended: false });
            }
            (Some(run), Some(false)) => run.has_ended = true,
            _ => {}
        }
        self.points.push(point);
    }

    /// The last point, if it belongs to the reading made at `time`.
    pub fn at(&self, time: Timestamp) -> Option<Point> {
        self.points.last().copied().filter(|point| point.to == time)
    }

    /// Drops what is older than `REMEMBERED`, and returns whether any requests are left.
    pub fn forget(&mut self, now: Timestamp) -> bool {
        self.points.retain(|point| now.duration_since(point.to) < REMEMBERED);
        self.errors.take_if(|run| now.duration_since(run.last) >= REMEMBERED);
        self.points.iter().any(|point| point.rate > 0.0)
    }
}
