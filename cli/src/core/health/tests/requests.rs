//! Which failing requests are a fault. `e2e/tests/plugin/compat_failing_apps.rs` makes them fail on a cluster.

use super::*;
use crate::core::facts::backend::Backend;
use crate::core::facts::metrics::Metrics;
use crate::core::traffic::{Reading, Scrape};

const FAILS: &str = r#"dapr_component_state_count{component="store",success="false"}"#;
const WORKS: &str = r#"dapr_component_state_count{component="store",success="true"}"#;
const RETRIED: &str = r#"dapr_component_pubsub_ingress_count{component="events",status="retry",topic="paid"}"#;
const ACCEPTED: &str = r#"dapr_component_pubsub_ingress_count{component="events",status="success",topic="paid"}"#;
const SENT: &str = r#"dapr_runtime_service_invocation_req_sent_total{dst_app_id="bank"}"#;

fn http(path: &str, status: u16) -> String {
    format!(r#"dapr_http_server_request_count{{path="{path}",status="{status}"}}"#)
}

impl Shop {
    /// All series are at 10, and the `rising` ones go up by one each second.
    fn counts(self, seconds: u8, rising: &[&str], still: &[&str]) -> Self {
        let scrape = |more: u8| {
            let all = rising.iter().map(|series| (series, 10 + more)).chain(still.iter().map(|series| (series, 10)));
            Scrape::read(&Metrics(
                all.map(|(series, count)| format!("{series} {count}\n")).collect::<Vec<_>>().concat(),
            ))
        };
        let mut reading = Reading::new(scrape(0));
        reading.again(Ok(scrape(seconds)), seconds.into());
        self.with(|shop| shop.answers().counters = Some(Ok(reading)))
    }

    /// A line each ten seconds until now, with another number for `ID`.
    fn repeats(self, seconds: i64, line: &str) -> Self {
        let lines =
            (0..=seconds / 10).rev().map(|at| format!("{} {}\n", ago(10 * at), line.replace("ID", &at.to_string())));
        self.with(|shop| shop.answers().log = Ok(Log::read(&lines.collect::<String>(), None)))
    }

    fn without_endpoints(self) -> Self {
        let cache = Backend { namespace: "shop".into(), name: "cache".into(), is_certain: false };
        self.with(|shop| _ = shop.evidence.surroundings.dead.insert(cache, "has no ready endpoint"))
    }
}

fn store() -> Shop {
    let mut store = sample::component("store", "state.redis", &[]);
    store["spec"]["metadata"] = json!([{"name": "redisHost", "value": "cache:6379"}]);
    Shop::new().and(store).reports(json!({"components": [{"name": "store"}]}))
}

#[test]
fn a_fault_needs_failures_without_a_success_and_a_second_witness() {
    let (failing, refused) =
        (|seconds| store().counts(seconds, &[FAILS], &[WORKS]), "redis: failed to dial: connection refused");
    let words = failing(2).is(Health::Healthy, "(ComponentFails)");
    assert!(
        ["store fails (2 of 2 in 2s)", "log-level: debug", "--interval 1m"].iter().all(|it| words.contains(it)),
        "{words}"
    );
    failing(60).is(Health::Degraded, "ComponentFails");
    failing(2).without_endpoints().is(Health::Degraded, "ComponentFails");
    failing(2).repeats(50, refused).is(Health::Healthy, "(ComponentFails)");
    let words = failing(2).repeats(120, refused).is(Health::Degraded, "ComponentFails");
    assert!(words.contains("has failed for at least 2m") && words.contains(refused), "{words}");
    store().counts(60, &[FAILS, WORKS], &[]).repeats(120, refused).is(Health::Healthy, "(ComponentFails)");
    store().counts(2, &[], &[WORKS]).without_endpoints().is(Health::Healthy, "(ComponentFails)");
    store().counts(2, &[WORKS], &[FAILS]).is(Health::Healthy, "");
    store().counts(2, &[], &[WORKS, FAILS]).is(Health::Healthy, "");
    store().counts(2, &[], &[WORKS, FAILS]).without_endpoints().is(Health::Healthy, "(ComponentFails)");
}

#[test]
fn normal_work_is_no_fault_however_long_it_is_watched() {
    let not_found = r#"dapr_runtime_service_invocation_res_recv_total{src_app_id="bank",status="404"}"#;
    for (series, reasons) in [
        (&[FAILS, &http("/v1.0/state/store", 409)][..], "(ComponentFails)"),
        (
            &[r#"dapr_component_state_count{component="store",operation="transaction",success="false"}"#],
            "(ComponentFails)",
        ),
        (&[r#"dapr_component_secret_count{component="vault",success="false"}"#], "(ComponentFails)"),
        (&[&RETRIED.replace("retry", "drop")], "(MessagesRefused)"),
        (&[SENT, not_found, &http("/v1.0/invoke/bank/method/a", 404)], "(CallsFail)"),
        (&[SENT], ""),
        (&[&http("/v1.0/healthz", 500), &http("/v1.0/metadata", 404), &http("", 204)], ""),
        (&[&http("", 500), &http("", 204)], "(RequestsFail)"),
    ] {
        store().counts(120, series, &[]).is(Health::Healthy, reasons);
    }
}

#[test]
fn requests_that_reach_nobody_are_explained_by_what_the_cluster_has() {
    for (path, status, reason, why) in [
        ("/v1.0/state/stor", 400, "ComponentFails", "let the app name store"),
        ("/v1.0-alpha1/publish/bulk/far/paid", 404, "ComponentFails", "it is in the namespace other"),
        ("/v1.0/invoke/far/method/a", 500, "CallsFail", "call it as far.other"),
        ("/v1.0/actors/Locker/{id}/method", 500, "CallsFail", "no app of this namespace hosts it"),
    ] {
        let shop = store().with(|shop| _ = shop.evidence.surroundings.homes.insert("far".into(), vec!["other".into()]));
        let words = shop.counts(2, &[&http(path, status)], &[]).is(Health::Degraded, reason);
        assert!(words.contains(why), "{words}");
    }
    let both = store().with(|shop| {
        shop.objects[1]["spec"]["metadata"]
            .as_array_mut()
            .unwrap()
            .push(json!({"name": "actorStateStore", "value": "true"}));
    });
    both.without_endpoints()
        .counts(2, &[&http("/v1.0/actors/Locker/{id}/method", 500)], &[])
        .is(Health::Degraded, "CallsFail");
    let grpc = r#"dapr_grpc_io_server_completed_rpcs{grpc_server_method="/dapr.proto.runtime.v1.Dapr/GetActorState",grpc_server_status="Internal"}"#;
    assert!(store().counts(60, &[grpc], &[]).is(Health::Degraded, "RequestsFail").contains("API for actors fails"));
    let caller = store().and(sample::pod("bank-0", "bank")).counts(2, &[SENT, &http("/prices", 500)], &[]);
    caller.is(Health::Degraded, "CallsFail");
    assert_eq!(caller.judged().get("shop", "bank").unwrap().causes[0].reason, "NoAppPort");
}

#[test]
fn messages_are_a_fault_if_different_ones_fail_and_the_answer_stays_private() {
    let line = r#"t level=warning msg="retriable error returned from app while processing pub/sub event ID, topic: paid, body: private. status code returned: 500""#;
    let failing = || subscriber(&["cart"]).counts(2, &[RETRIED], &[ACCEPTED]);
    let words = failing().repeats(60, line).is(Health::Degraded, "MessagesRefused");
    assert!(words.contains("every message of paid with 500") && !words.contains("private"), "{words}");
    failing().repeats(50, line).is(Health::Healthy, "(MessagesRefused)");
    let one = || failing().repeats(600, &line.replace("ID", "one"));
    one().is(Health::Healthy, "(MessagesRefused)");
    let published = r#"dapr_component_pubsub_egress_count{component="events",success="true",topic="paid"}"#;
    one().counts(60, &[published], &[RETRIED]).is(Health::Healthy, "(MessagesRefused)");
    one().counts(2, &[RETRIED, published], &[ACCEPTED]).is(Health::Degraded, "MessagesRefused");
    subscriber(&["cart"]).repeats(60, line).is(Health::Healthy, "(MessagesRefused)");
    let astray = |scopes| subscriber(scopes).counts(2, &[], &[RETRIED]).repeats(20, &line.replace("500", "404"));
    astray(&["cart"]).is(Health::Degraded, "MessagesRefused");
    astray(&[]).is(Health::Healthy, "(MessagesRefused)");
}

#[test]
fn a_log_alone_is_a_fault_only_if_a_subscriber_has_lost_its_broker() {
    let lost = r#"t level=error msg="Error consuming: connection refused" component="events (pubsub.kafka/v1)""#;
    subscriber(&["cart"]).repeats(60, lost).is(Health::Degraded, "ComponentFails");
    subscriber(&["cart"]).repeats(60, lost).counts(2, &[ACCEPTED], &[]).is(Health::Healthy, "");
    subscriber(&["cart"])
        .repeats(60, &lost.replace("connection refused", "odd"))
        .is(Health::Healthy, "(ComponentFails)");
    let words = Shop::new().repeats(600, "export ID has failed").is(Health::Healthy, "(ErrorRepeats)");
    assert!(words.contains("for at least 10m: export 0 has failed"), "{words}");
    Shop::new().repeats(600, "error: lost leadership").is(Health::Healthy, "");
}

#[test]
fn check_tells_one_failure_once_also_as_a_note_and_a_failed_reading_fails_nothing() {
    let both = store().counts(2, &[FAILS], &[]).with(|shop| {
        shop.add_pod("mail-0", "mail");
        shop.evidence.answers.get_mut("shop/mail-0").unwrap().counters = shop.answers().counters.clone();
    });
    let row = Report::default().with_apps(&both.judged(), now()).checks.remove(1);
    assert_eq!(row.verdict.message, "note: the Component store fails (2 of 2 in 2s); it affects cart, mail in shop");
    assert_eq!((&*row.id, row.verdict.status), ("failing/shop/Component-store", Status::Ok));
    store().with(|shop| shop.answers().counters = Some(Err(Unseen::Late))).is(Health::Unknown, "");
}

#[test]
fn reads_do_not_hide_writes_that_fail_and_a_line_that_has_stopped_is_no_cause() {
    let [read, unread] = [WORKS, FAILS].map(|series| series.replace("success", r#"operation="get",success"#));
    let full = store().counts(60, &[&read, FAILS], &[]).logs(50, &["store has no such key"]);
    let words = full.is(Health::Degraded, "ComponentFails");
    assert!(words.contains("store fails, except for reads") && !words.contains("no such key"), "{words}");
    store().counts(60, &[&read, &unread], &[]).is(Health::Healthy, "(ComponentFails)");
}

#[test]
fn the_backend_of_a_failing_component_is_looked_up_among_many() {
    let shop = (0..60).fold(store().counts(2, &[FAILS], &[]), |shop, number| {
        let mut other = sample::component(&format!("other-{number}"), "state.redis", &[]);
        other["spec"]["metadata"] = json!([{"name": "redisHost", "value": format!("a-{number}:6379")}]);
        shop.and(other)
    });
    let backends = Questions::new(&sample::survey(shop.objects), &shop.evidence.answers).backends;
    assert_eq!((backends.len(), &*backends[0].name), (50, "cache"));
}
