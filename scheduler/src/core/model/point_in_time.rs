//! Parses a job's `due_time` and `ttl`, each of which is a timestamp or a duration.

use jiff::civil::Date;
use jiff::fmt::temporal::{Pieces, SpanParser};
use jiff::tz::Offset;
use jiff::{SignedDuration, Span, Timestamp};
use literals::duration::GoDuration;

/// Why a text is not a point in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::core) enum NotAPoint {
    /// The text is not an RFC 3339 time, a Go duration or an ISO 8601 duration, or its result is out of range.
    Unknown,
    /// An ISO 8601 duration with a number of repeats.
    Repeats,
}

/// Reads an RFC 3339 time, a Go duration or an ISO 8601 duration; the latter two count from `base`.
pub(in crate::core) fn parse(text: &str, base: Timestamp) -> Result<Timestamp, NotAPoint> {
    if let Some(time) = absolute(text) {
        return Ok(time);
    }
    if let Ok(distance) = text.parse::<GoDuration>() {
        return base.checked_add(SignedDuration::from_nanos(distance.as_nanos())).map_err(|_| NotAPoint::Unknown);
    }
    if text.strip_prefix('R').is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit())) {
        return Err(NotAPoint::Repeats);
    }
    let distance = SpanParser::new().parse_span(text).map_err(|_| NotAPoint::Unknown)?;
    add(base, distance).ok_or(NotAPoint::Unknown)
}

/// Parses an RFC 3339 time. A time beyond the range of `Timestamp` becomes its maximum, because people write such dates
/// for "never".
fn absolute(text: &str) -> Option<Timestamp> {
    let pieces = Pieces::parse(text).ok()?;
    let (time, offset) = (pieces.time()?, pieces.to_numeric_offset()?);
    Some(offset.to_timestamp(pieces.date().to_datetime(time)).unwrap_or(Timestamp::MAX))
}

/// Adds an ISO 8601 duration as Go does: months first, and surplus days overflow into the next month. So a month after
/// 31 January is 3 March, or 2 March in a leap year.
fn add(base: Timestamp, distance: Span) -> Option<Timestamp> {
    let from = Offset::UTC.to_datetime(base);
    let years = i32::from(from.year()) + i32::from(distance.get_years());
    let months = years * 12 + i32::from(from.month()) - 1 + distance.get_months();
    let month = i8::try_from(months.rem_euclid(12)).ok()? + 1;
    let first = Date::new(i16::try_from(months.div_euclid(12)).ok()?, month, 1).ok()?;
    let days = i32::from(from.day()) - 1 + distance.get_weeks() * 7 + distance.get_days();
    let date = first.checked_add(Span::new().try_days(days).ok()?).ok()?;
    let time_of_day = distance.years(0).months(0).weeks(0).days(0);
    Offset::UTC.to_timestamp(date.to_datetime(from.time())).ok()?.checked_add(time_of_day).ok()
}
