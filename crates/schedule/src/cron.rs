//! Computes the next time at which a cron expression matches the wall clock of its time zone. The six fields are
//! second, minute, hour, day of the month, month and weekday.

use jiff::Timestamp;
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::TimeZone;

use super::field::{Field, Range};
use crate::error::ScheduleError;

const MONTHS: [&str; 12] = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const WEEKDAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];

/// The valid values of second, minute, hour, day of the month, month and weekday.
const RANGES: [Range; 6] = [
    Range { first: 0, last: 59, names: &[] },
    Range { first: 0, last: 59, names: &[] },
    Range { first: 0, last: 23, names: &[] },
    Range { first: 1, last: 31, names: &[] },
    Range { first: 1, last: 12, names: &MONTHS },
    Range { first: 0, last: 6, names: &WEEKDAYS },
];

/// How many years ahead to search for a match. Every valid date occurs within this span; the longest gap is that of 29
/// February, from 2096 to 2104.
const YEARS: i16 = 8;

/// A cron schedule in a time zone.
#[derive(Clone, Debug)]
pub struct Cron {
    second: Field,
    minute: Field,
    hour: Field,
    day: Field,
    month: Field,
    weekday: Field,
    zone: TimeZone,
}

impl Cron {
    pub(super) fn parse(zone: TimeZone, text: &str) -> Result<Self, ScheduleError> {
        let fields: Vec<_> = text.split_whitespace().collect();
        let Ok(texts) = <[&str; 6]>::try_from(&fields[..]) else {
            return Err(ScheduleError::FieldCount { found: fields.len(), fields: fields.join(" ") });
        };
        let mut parsed = [Field::default(); 6];
        for ((field, text), range) in parsed.iter_mut().zip(texts).zip(&RANGES) {
            *field = Field::parse(text, range)?;
        }
        let [second, minute, hour, day, month, weekday] = parsed;
        Ok(Self { second, minute, hour, day, month, weekday, zone })
    }

    /// The first matching second after `last`. A time that a clock change skips does not match; one that it repeats
    /// matches twice. `None` if nothing matches within `YEARS`, as with 30 February.
    pub(super) fn next(&self, last: Timestamp) -> Option<Timestamp> {
        let second = last.as_nanosecond().div_euclid(1_000_000_000) + 1;
        let mut from = Timestamp::from_second(i64::try_from(second).ok()?).ok()?;
        let last_year = self.zone.to_offset(from).to_datetime(from).year().saturating_add(YEARS);
        // Between two clock changes the offset from UTC is constant.
        let mut changes = self.zone.following(from).map(|change| change.timestamp());
        loop {
            let offset = self.zone.to_offset(from);
            let local = self.next_local(offset.to_datetime(from), last_year)?;
            let found = offset.to_timestamp(local).ok()?;
            match changes.next() {
                Some(change) if change <= found => from = change,
                _ => return Some(found),
            }
        }
    }

    /// Returns the first matching local time at or after `from`, ignoring clock changes. Gives up after `last_year`.
    fn next_local(&self, from: DateTime, last_year: i16) -> Option<DateTime> {
        let (mut date, mut time) = (from.date(), from.time());
        while date.year() <= last_year {
            if !self.month.has(date.month()) {
                date = date.last_of_month();
            } else if self.has_day(date)
                && let Some(time) = self.next_time(time)
            {
                return Some(date.to_datetime(time));
            }
            date = date.tomorrow().ok()?;
            time = Time::midnight();
        }
        None
    }

    /// Whether `date` matches the day-of-month and weekday fields. If either field has the wildcard `*` or `?`, without
    /// a step above 1, both must match. Otherwise one match is enough.
    fn has_day(&self, date: Date) -> bool {
        let (day, weekday) = (self.day.has(date.day()), self.weekday.has(date.weekday().to_sunday_zero_offset()));
        if self.day.is_any || self.weekday.is_any { day && weekday } else { day || weekday }
    }

    fn next_time(&self, from: Time) -> Option<Time> {
        let (first_minute, first_second) = (self.minute.first_from(0)?, self.second.first_from(0)?);
        if self.hour.has(from.hour()) {
            if self.minute.has(from.minute())
                && let Some(second) = self.second.first_from(from.second())
            {
                return Time::new(from.hour(), from.minute(), second, 0).ok();
            }
            if let Some(minute) = self.minute.first_from(from.minute() + 1) {
                return Time::new(from.hour(), minute, first_second, 0).ok();
            }
        }
        Time::new(self.hour.first_from(from.hour() + 1)?, first_minute, first_second, 0).ok()
    }
}
