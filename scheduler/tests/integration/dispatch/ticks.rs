//! Times of deliveries.

use jiff::SignedDuration;
use scheduler::core::{Event, Outcome, Request, Schedule};

use super::model::{Model, actor, app, every, once, seconds};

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

/// Returns the number of deliveries at the end of an outage, and in the two seconds after it.
fn after_outage(target: &scheduler::core::Target, name: &str, schedule: &str, outage: i64) -> (usize, usize) {
    let mut model = Model::new();
    model.schedule(target, name, every(schedule));
    model.pass(seconds(outage));
    model.open(&[target]);
    let missed = model.delivered.len();
    model.pass(seconds(2));
    (missed, model.delivered.len() - missed)
}

#[test]
fn every_missed_tick_is_delivered() {
    for schedule in ["@every 1s", "* * * * * *"] {
        assert_eq!(after_outage(&app("a"), "job", schedule, 7200), (7200, 2), "{schedule}");
    }
}

#[test]
fn only_the_janitor_of_a_workflow_skips_missed_ticks() {
    let workflow = actor("dapr.internal.ns.a.workflow", "1");
    assert_eq!(after_outage(&workflow, "new-event-janitor", "@every 1s", 100), (100, 2));
    assert_eq!(after_outage(&workflow, "new-event-janitor", "@every 1s", 7200), (2, 2));
    assert_eq!(after_outage(&actor("Cart", "1"), "new-event-janitor", "@every 1s", 200), (200, 2));
}

#[test]
fn a_job_that_catches_up_takes_turns_with_the_others_at_a_limit() {
    let (mut model, cart) = (Model::silent(), actor("Cart", "1"));
    model.schedule(&cart, "behind", every("@every 1s"));
    model.pass(seconds(7 * 86400));
    model.schedule(&cart, "new", once("0s"));
    model.pass(seconds(1));
    model.open_limited(&[&cart], &[(&cart, None, 1)]);
    model.answer_nth(0, Outcome::Success);
    model.answer_nth(1, Outcome::Success);
    assert_eq!(model.names(), ["behind", "new", "behind"]);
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
    assert_eq!(times(Request { due_time: Some("-50500ms".into()), ..every("@every 1s") }, 0).len(), 51);
    assert_eq!(times(Request { due_time: Some("-500500ms".into()), ..every("@every 1s") }, 2), [0, 500, 1500]);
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
    let start = "2014-04-05T12:46:00Z".parse().unwrap();
    let ticks = schedule.ticks(start);
    let ticks: Vec<_> = ticks.take(4).map(|tick| tick.to_string()).collect();
    assert_eq!(ticks, ["2014-04-05T13:30:00Z", "2014-04-05T14:30:00Z", "2014-04-05T15:00:00Z", "2014-04-06T14:30:00Z"]);
}

#[test]
fn a_leap_day_is_found_across_a_century_without_one() {
    let schedule = Schedule::parse("0 0 0 29 2 *").unwrap();
    let last = "2096-02-29T00:00:00Z".parse().unwrap();
    assert_eq!(schedule.next(last), "2104-02-29T00:00:00Z".parse().ok());
}
