//! Estimates when each job was stored.
//!
//! daprd backdates the steps of a workflow to the workflow's start, so their due times do not show how long they have
//! waited. The store keeps no creation time, but each new job gets a higher version than all before. So it is enough to
//! sample the highest version now and then.

use jiff::Timestamp;

use crate::core::model::job::Version;

/// Controls how old samples are thinned out. The estimated time of a job is late by at most its age divided by this
/// number, plus the sampling interval. That does not hold for jobs that were stored before the first sample.
const PRECISION: i32 = 16;

/// Samples in ascending order. Each says that all jobs up to this version had been stored by this time. Old samples are
/// thinned out, so a year needs only a few hundred.
#[derive(Debug, Default)]
pub struct Arrivals(Vec<(Version, Timestamp)>);

impl Arrivals {
    /// Adds a sample: at `now`, the most recently stored job has version `last`.
    pub fn note(&mut self, last: Version, now: Timestamp) {
        // Samples from the future are invalid: the store was replaced, or the clock went back.
        self.0.retain(|(version, time)| *version <= last && *time <= now);
        if self.0.last().is_none_or(|(version, _)| *version < last) {
            self.0.push((last, now));
        }
        // Thin out old samples. The jobs of a dropped sample get the time of the next one.
        let mut at = 1;
        while let Some(&[(_, before), _, (_, next)]) = self.0.get(at - 1..at + 2) {
            if next.duration_since(before) < now.duration_since(next) / PRECISION {
                self.0.remove(at);
            } else {
                at += 1;
            }
        }
    }

    pub fn all(&self) -> &[(Version, Timestamp)] {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: u64) -> Timestamp {
        Timestamp::from_second(second.cast_signed()).unwrap()
    }

    #[test]
    fn few_notes_tell_the_age_of_every_job_of_a_day_and_never_overstate_it() {
        let (mut arrivals, end) = (Arrivals::default(), 86_400);
        for second in (0..=end).step_by(5) {
            arrivals.note(Version(second), at(second));
        }
        assert!(arrivals.all().len() < 300, "{}", arrivals.all().len());
        for second in (0..=end).step_by(7) {
            let (_, time) = arrivals.all().iter().find(|(version, _)| version.0 >= second).unwrap();
            assert!((at(second)..=at(second + 5 + (end - second) / 16)).contains(time), "{second}: {time}");
        }
    }

    #[test]
    fn an_idle_store_keeps_its_first_time_and_a_replaced_one_loses_it() {
        let mut arrivals = Arrivals::default();
        arrivals.note(Version(7), at(1));
        arrivals.note(Version(7), at(900));
        assert_eq!(arrivals.all(), [(Version(7), at(1))]);
        arrivals.note(Version(3), at(905));
        assert_eq!(arrivals.all(), [(Version(3), at(905))]);
    }
}
