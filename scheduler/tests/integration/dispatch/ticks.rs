//! Times of deliveries.

use jiff::SignedDuration;
use scheduler::core::{Event, Request, Schedule};

use super::model::{Model, app, every, once, seconds};

fn times(request: Request, during: i64) -> Vec<i128> {
    let mut model = Model::new();
    model.open(&[&app("a")]);
    model.schedule(&app("a"), "job", request);
    model.pass(seconds(during));
    model.times()
}

fn limited(schedule: &str, repeats: Option<u32>, ttl: Option<&str>) -> Request {
    Request { repeats, ttl: ttl.map(Into::into), ..every(schedule) }
}

#[test]
fn intervals_are_kept_from_a_millisecond_on() {
    assert_eq!(times(every("@every 1s"), 3), [1000, 2000, 3000]);
    assert_eq!(times(every("@every 1ms"), 1), (1..=1000).collect::<Vec<_>>());
}

#[test]
fn an_interval_of_zero_works_with_repeats() {
    assert_eq!(times(limited("@every 0s", Some(3), None), 1), [0, 0, 0]);
}

#[test]
fn a_due_time_of_zero_is_due_at_once() {
    for due_time in ["0s", "0m", "-1h", "2020-01-01T00:00:00Z"] {
        assert_eq!(times(once(due_time), 1), [0], "{due_time}");
    }
}

#[test]
fn a_ttl_of_three_intervals_gives_exactly_three_ticks() {
    assert_eq!(times(limited("@every 1s", None, Some("3s")), 10), [1000, 2000, 3000]);
}

#[test]
fn repeats_are_exact() {
    assert_eq!(times(limited("@every 1s", Some(2), None), 10), [1000, 2000]);
    assert_eq!(times(Request { due_time: Some("0s".into()), ..limited("@every 1s", Some(5), None) }, 10).len(), 5);
}

#[test]
fn the_first_tick_is_at_the_due_time() {
    let request = Request { due_time: Some("5s".into()), ..every("@every 2s") };
    assert_eq!(times(request, 10), [5000, 7000, 9000]);
}

#[test]
fn a_job_that_ends_before_its_first_tick_is_accepted_and_over() {
    assert!(times(limited("@hourly", None, Some("1s")), 4000).is_empty());
}

#[test]
fn an_overwritten_job_never_fires_and_the_new_one_counts_anew() {
    let mut model = Model::new();
    model.open(&[&app("a")]);
    model.schedule(&app("a"), "job", once("1h"));
    model.schedule(&app("a"), "job", once("1s"));
    model.pass(seconds(7200));
    assert_eq!(model.times(), [1000]);
    model.schedule(&app("a"), "job", limited("@every 1s", Some(3), None));
    model.pass(seconds(2));
    model.schedule(&app("a"), "job", limited("@every 1s", Some(3), None));
    model.pass(seconds(10));
    assert_eq!(model.delivered.len(), 1 + 2 + 3);
}

#[test]
fn a_few_missed_ticks_are_made_up_for_and_many_are_not() {
    let after_outage = |schedule, outage| {
        let mut model = Model::new();
        model.schedule(&app("a"), "job", every(schedule));
        model.pass(seconds(outage));
        model.open(&[&app("a")]);
        let missed = model.delivered.len();
        model.pass(seconds(2));
        (missed, model.delivered.len() - missed)
    };
    for schedule in ["@every 1s", "* * * * * *"] {
        assert_eq!(after_outage(schedule, 100), (100, 2), "{schedule}");
        assert_eq!(after_outage(schedule, 110), (1, 2), "{schedule}");
        assert_eq!(after_outage(schedule, 86400), (1, 2), "{schedule}");
    }
}

#[test]
fn jobs_follow_a_clock_that_is_set() {
    let leap = |seconds| {
        let mut model = Model::new();
        model.open(&[&app("a")]);
        model.schedule(&app("a"), "job", once("10s"));
        model.now += SignedDuration::from_secs(seconds);
        model.feed(Event::Tick);
        model
    };
    assert_eq!(leap(3600).names(), ["job"]);
    let mut model = leap(-3600);
    model.pass(seconds(3609));
    assert!(model.delivered.is_empty(), "it waits until the clock reaches its time again");
    model.pass(seconds(1));
    assert_eq!(model.names(), ["job"]);
}

#[test]
fn a_due_time_long_ago_does_not_replay_years() {
    for schedule in ["@every 1s", "* * * * * *", "@every 1ms"] {
        let request = Request { due_time: Some("2001-01-01T00:00:00Z".into()), ..every(schedule) };
        assert!(times(request, 1).len() <= 1 + 1001, "{schedule}");
    }
}

#[test]
fn a_schedule_that_never_matches_is_refused_at_once() {
    let now = Model::new().now;
    for schedule in ["0 0 0 30 2 *", ", * * * * *", "0 0 0 31 2,4,6,9,11 *"] {
        let refusal = every(schedule).plan(now).unwrap_err();
        assert_eq!(refusal.to_string(), format!("schedule never comes due: {schedule}"));
    }
}

#[test]
fn an_interval_of_zero_without_repeats_means_once() {
    for schedule in ["@every 0s", "@every -1s"] {
        for ttl in [None, Some("24h0m0s")] {
            let at_once = limited(schedule, None, ttl);
            assert_eq!(times(Request { due_time: Some("2s".into()), ..at_once.clone() }, 5), [2000], "{schedule}");
            assert_eq!(times(at_once, 5), [0], "{schedule}");
        }
    }
}

#[test]
fn a_repeated_hour_repeats_its_ticks_and_nothing_else() {
    // At 14:00 UTC the clocks of Chatham went from 3:45 back to 2:45. Upstream repeats 3:15 for ever.
    let schedule = Schedule::parse("TZ=Pacific/Chatham 0 15,45 3 * * *").unwrap();
    let start = "2014-04-05T12:46:00Z".parse().ok();
    let ticks = std::iter::successors(start, |last| schedule.next(*last, *last)).skip(1);
    let ticks: Vec<_> = ticks.take(4).map(|tick| tick.to_string()).collect();
    assert_eq!(ticks, ["2014-04-05T13:30:00Z", "2014-04-05T14:30:00Z", "2014-04-05T15:00:00Z", "2014-04-06T14:30:00Z"]);
}

#[test]
fn a_leap_day_is_found_across_a_century_without_one() {
    let schedule = Schedule::parse("0 0 0 29 2 *").unwrap();
    let last = "2096-02-29T00:00:00Z".parse().unwrap();
    assert_eq!(schedule.next(last, last), "2104-02-29T00:00:00Z".parse().ok());
}
