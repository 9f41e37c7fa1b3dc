//! Failures of the API server, one at a time. The clock is paused.

use std::time::Duration;

use informer::State;
use serde_json::json;
use testkit::api_server::{ApiServer, Asked, Fault, Verb};
use testkit::log::LogLines;
use tokio::time::Instant;

use crate::rig::{ROOT, Rig, seconds};

/// Injects a fault into watches.
const fn at_watches(fault: Fault) -> impl Fn(&Asked) -> Option<Fault> {
    move |asked| matches!(asked.verb, Verb::Watch).then_some(fault)
}

/// Injects a fault into lists and watches.
const fn at_both(fault: Fault) -> impl Fn(&Asked) -> Option<Fault> {
    move |asked| matches!(asked.verb, Verb::Watch | Verb::List).then_some(fault)
}

#[tokio::test(start_paused = true)]
async fn all_pages_of_the_list_and_then_all_changes_arrive() {
    let server = ApiServer::new();
    server.serve(ROOT, "components");
    for index in 0..1_200 {
        server.put("components", "fuse", &format!("c{index}"), &json!({"v": index}));
    }
    server.put("components", "fuse", "of-no-interest", &json!({}));
    let rig = Rig::on(server);
    seconds(1).await;
    assert_eq!((rig.seen.lock().objects.len(), rig.lists(), rig.counts.lists()), (1_200, 3, 1));
    for index in 0..1_200 {
        rig.server.delete("components", "fuse", &format!("c{index}"));
    }
    rig.put("of-no-interest", 1);
    rig.put("one", 1);
    rig.server.put("components", "fuse", "one", &json!({}));
    seconds(1).await;
    rig.assert_seen(&[("of-no-interest", 1)]);
    assert_eq!((rig.state(), rig.lists(), rig.watches()), (State::Watching, 3, 1));
}

#[tokio::test(start_paused = true)]
async fn watches_that_the_server_ends_normally_resume_without_a_list() {
    let rig = Rig::new();
    for minute in 0..60 {
        rig.put("a", minute);
        seconds(60).await;
        rig.assert_seen(&[("a", minute)]);
        assert!(rig.health.borrow().stale_for(Instant::now()) <= Duration::from_mins(1));
    }
    assert_eq!((rig.lists(), rig.watches(), rig.counts.failures()), (1, 13, 0));
}

#[tokio::test(start_paused = true)]
async fn a_watch_that_ends_at_once_is_listed_anew_with_growing_pauses() {
    let rig = Rig::new();
    rig.server.fail(at_watches(Fault::EndsAtOnce));
    for minute in 0..10 {
        rig.put("a", minute);
        seconds(60).await;
    }
    assert!((10..=26).contains(&rig.lists()), "{} lists in ten minutes", rig.lists());
    assert_eq!((rig.lists(), rig.state()), (rig.watches(), State::Failing));
    rig.assert_seen(&[("a", 9)]);
    rig.server.heal();
    seconds(75).await;
    assert_eq!(rig.state(), State::Watching);
}

#[tokio::test(start_paused = true)]
async fn a_server_that_stops_for_a_minute_costs_no_list_while_watched_and_few_at_the_start() {
    let rig = Rig::new();
    seconds(15).await;
    rig.server.stop();
    rig.put("a", 1);
    seconds(60).await;
    rig.assert_seen(&[]);
    rig.server.heal();
    seconds(1).await;
    rig.assert_seen(&[("a", 1)]);
    assert_eq!((rig.lists(), rig.watches()), (1, 1));

    let server = ApiServer::new();
    server.serve(ROOT, "components");
    server.stop();
    let rig = Rig::on(server);
    seconds(60).await;
    assert!(!rig.health.borrow().is_synced);
    rig.server.heal();
    seconds(10).await;
    assert!(rig.health.borrow().is_synced && rig.lists() <= 3, "{} lists", rig.lists());
}

#[tokio::test(start_paused = true)]
async fn after_a_restart_of_the_server_the_watch_resumes_at_the_last_version() {
    let rig = Rig::new();
    seconds(100).await;
    rig.server.fail(|_| Some(Fault::HangUp));
    rig.server.end_watches();
    seconds(60).await;
    assert_eq!(rig.state(), State::Failing);
    rig.put("a", 1);
    rig.server.heal();
    seconds(75).await;
    rig.assert_seen(&[("a", 1)]);
    assert_eq!((rig.state(), rig.lists()), (State::Watching, 1));
    assert!(rig.watches() <= 10, "{} watches", rig.watches());
}

#[tokio::test(start_paused = true)]
async fn a_version_that_was_compacted_costs_one_list() {
    let rig = Rig::new();
    seconds(100).await;
    rig.server.fail(|_| Some(Fault::HangUp));
    rig.server.end_watches();
    rig.put("a", 1);
    rig.put("b", 1);
    rig.server.delete("components", "fuse", "a");
    rig.server.compact();
    seconds(5).await;
    rig.server.heal();
    seconds(10).await;
    rig.assert_seen(&[("b", 1)]);
    assert_eq!(rig.lists(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_server_whose_versions_expire_at_once_is_listed_seldom() {
    let rig = Rig::new();
    rig.server.fail(at_watches(Fault::Status(410)));
    seconds(600).await;
    assert!(rig.lists() <= 27, "{} lists in ten minutes", rig.lists());
}

/// As the API server in upstream's tests writes an empty list.
#[tokio::test(start_paused = true)]
async fn a_list_whose_items_are_null_is_empty_also_without_a_version() {
    let rig = Rig::new();
    rig.server.fail(at_both(Fault::Proxy(200, r#"{"metadata": {}, "items": null}"#)));
    seconds(1).await;
    assert!(rig.health.borrow().is_synced);
    rig.assert_seen(&[]);
}

/// As the API server in upstream's tests does.
#[tokio::test(start_paused = true)]
async fn a_server_that_answers_a_watch_with_a_list_without_a_version_is_listed_seldom() {
    const LIST: &str = r#"{"metadata": {}, "items": [{"metadata": {"namespace": "fuse", "name": "a"}, "v": 1}]}"#;
    let rig = Rig::new();
    rig.server.fail(at_both(Fault::Proxy(200, LIST)));
    seconds(600).await;
    rig.assert_seen(&[("a", 1)]);
    assert!((10..=27).contains(&rig.lists()), "{} lists in ten minutes", rig.lists());
}

#[tokio::test(start_paused = true)]
async fn a_dead_connection_is_given_up_when_the_watch_should_have_ended() {
    let rig = Rig::new();
    seconds(50).await;
    rig.server.cut_watches_off();
    rig.put("a", 1);
    seconds(240).await;
    rig.assert_seen(&[]);
    let stale = rig.health.borrow().stale_for(Instant::now());
    assert!(stale >= Duration::from_mins(4), "{stale:?}");
    seconds(20).await;
    rig.assert_seen(&[("a", 1)]);
    assert_eq!((rig.lists(), rig.watches()), (1, 2));
}

#[tokio::test(start_paused = true)]
async fn a_dead_connection_is_given_up_when_bookmarks_are_missing() {
    let rig = Rig::new();
    seconds(100).await;
    rig.server.cut_watches_off();
    rig.put("a", 1);
    seconds(90).await;
    rig.assert_seen(&[("a", 1)]);
    assert_eq!((rig.lists(), rig.watches()), (1, 2));
}

#[tokio::test(start_paused = true)]
async fn a_request_without_an_answer_is_given_up() {
    let rig = Rig::new();
    rig.server.fail(at_both(Fault::Silence));
    seconds(65).await;
    assert!((2..=3).contains(&rig.lists()), "{} lists", rig.lists());
    assert_eq!(rig.state(), State::Failing);
    rig.server.heal();
    seconds(35).await;
    assert!(rig.health.borrow().is_synced);
}

#[tokio::test(start_paused = true)]
async fn a_404_that_discovery_does_not_confirm_removes_no_object() {
    let rig = Rig::new();
    rig.put("a", 1);
    seconds(10).await;
    rig.server.fail(at_both(Fault::Status(404)));
    rig.server.end_watches();
    seconds(600).await;
    assert_eq!(rig.state(), State::Failing);
    rig.server.fail(|_| Some(Fault::Proxy(404, "<html>no such page</html>")));
    seconds(600).await;
    rig.server.fail(|_| Some(Fault::Proxy(200, "{}")));
    seconds(600).await;
    rig.assert_seen(&[("a", 1)]);
    assert!(rig.absences() == 0 && rig.lists() <= 80, "{} lists in half an hour", rig.lists());
    rig.server.heal();
    seconds(75).await;
    assert_eq!(rig.state(), State::Watching);
}

#[tokio::test(start_paused = true)]
async fn each_removal_of_the_resource_is_reported_once() {
    let rig = Rig::new();
    for round in 1..=3 {
        rig.put("a", round);
        seconds(60).await;
        rig.assert_seen(&[("a", round)]);
        let removed = Instant::now();
        rig.server.remove("components");
        seconds(600).await;
        assert_eq!((rig.absences() as u64, rig.state()), (round, State::Absent));
        let reported = *rig.seen.lock().absences.last().unwrap();
        assert!(reported >= removed + Duration::from_secs(30), "a short absence is not reported");
        rig.server.serve(ROOT, "components");
        seconds(31).await;
    }
    assert!(rig.lists() <= 130, "{} lists in half an hour", rig.lists());
}

#[tokio::test(start_paused = true)]
async fn a_resource_that_never_existed_is_reported_at_once_and_found_later() {
    let server = ApiServer::new();
    server.serve(ROOT, "configurations");
    let rig = Rig::on(server);
    seconds(1).await;
    assert!(rig.absences() == 1 && rig.health.borrow().is_synced);
    seconds(600).await;
    assert!(rig.absences() == 1 && rig.lists() <= 42, "{} lists in ten minutes", rig.lists());
    rig.server.serve(ROOT, "components");
    rig.put("a", 1);
    seconds(31).await;
    rig.assert_seen(&[("a", 1)]);
    rig.server.remove("components");
    rig.server.remove("configurations");
    seconds(120).await;
    assert_eq!(rig.absences(), 2, "a resource whose API group is gone as well");
}

#[tokio::test(start_paused = true)]
async fn where_watching_is_forbidden_changes_arrive_by_lists() {
    let rig = Rig::new();
    rig.server.fail(at_watches(Fault::Status(403)));
    for minute in 0..30 {
        rig.put("a", minute);
        seconds(61).await;
        rig.assert_seen(&[("a", minute)]);
        assert_eq!(rig.state(), State::Polling);
    }
    assert!((30..=62).contains(&rig.lists()), "{} lists in half an hour", rig.lists());
    assert!((2..=6).contains(&rig.watches()), "{} watches in half an hour", rig.watches());
    rig.server.heal();
    seconds(13 * 60).await;
    assert_eq!(rig.state(), State::Watching);
    let lists = rig.lists();
    rig.put("a", 100);
    seconds(1).await;
    rig.assert_seen(&[("a", 100)]);
    assert_eq!(rig.lists(), lists);
}

/// An API server that has just started may not know all roles yet.
#[tokio::test(start_paused = true)]
async fn a_watch_that_was_forbidden_for_a_moment_is_back_after_a_minute() {
    let rig = Rig::new();
    seconds(100).await;
    rig.server.fail(at_watches(Fault::Status(403)));
    rig.server.end_watches();
    seconds(5).await;
    rig.server.heal();
    seconds(75).await;
    assert_eq!((rig.state(), rig.lists()), (State::Watching, 2));
    rig.put("a", 1);
    seconds(1).await;
    rig.assert_seen(&[("a", 1)]);
}

#[tokio::test(start_paused = true)]
async fn where_listing_is_forbidden_the_pauses_grow_and_the_reason_is_known() {
    let rig = Rig::new();
    rig.server.fail(at_both(Fault::Status(403)));
    seconds(600).await;
    assert!((10..=27).contains(&rig.lists()), "{} lists in ten minutes", rig.lists());
    let health = rig.health.borrow().clone();
    assert!(health.is_forbidden && !health.is_synced && health.state == State::Failing);
    assert!(health.last_error.unwrap().contains("403"));
}

#[tokio::test(start_paused = true)]
async fn a_pause_that_the_server_requests_is_kept() {
    let rig = Rig::new();
    rig.server.fail(at_both(Fault::TooManyRequests(30)));
    seconds(300).await;
    assert!(rig.lists() <= 11, "{} lists in five minutes", rig.lists());
}

#[tokio::test(start_paused = true)]
async fn an_informer_stops_even_if_a_request_is_not_answered() {
    let mut rig = Rig::new();
    rig.server.fail(at_both(Fault::Silence));
    seconds(5).await;
    rig.stop.cancel();
    let ended = tokio::time::timeout(Duration::from_secs(1), rig.tasks.join_next()).await;
    assert!(ended.expect("it stops").is_some());
}

#[tokio::test(start_paused = true)]
async fn the_log_gets_a_line_for_a_change_of_state_and_none_for_a_retry() {
    let lines = LogLines::of("informer");
    let count = || lines.count();
    let rig = Rig::new();
    seconds(100).await;
    assert_eq!(count(), 0, "a start is not logged");
    rig.server.end_watches();
    seconds(20).await;
    assert_eq!(count(), 0, "a short restart of the server is not logged");
    rig.server.fail(|_| Some(Fault::HangUp));
    rig.server.end_watches();
    seconds(9 * 60).await;
    assert_eq!(count(), 1, "a failure is logged");
    seconds(9 * 60).await;
    assert_eq!(count(), 2, "a failure that persists is logged again");
    rig.server.heal();
    seconds(75).await;
    assert_eq!(count(), 3, "the recovery is logged");
    rig.server.fail(at_watches(Fault::Status(403)));
    rig.server.end_watches();
    seconds(60 * 60).await;
    assert_eq!(count(), 4, "polling is logged once");
}
