//! What a sidecar gets while the API server reviews tokens late, refuses the reviews, or is away. Time is virtual.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use sentry::call_context::CALL_TIMEOUT;
use serde_json::json;
use testkit::api_server::{Fault, Verb};
use testkit::wait_until;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tonic::Code;

use crate::support::cluster::{Cluster, Review, sidecar};
use crate::support::names;
use crate::support::process::PATIENCE;

const SIDECAR: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1));
const NEVER: Review = Review::Late(Duration::from_hours(1));
/// How long daprd waits for an answer.
const DAPRD_WAITS: Duration = Duration::from_secs(3);

#[tokio::test(start_paused = true)]
async fn a_lost_review_is_repeated_while_the_sidecar_waits() {
    let cluster = Cluster::start().await;
    cluster.next_reviews([NEVER]);
    let called = Instant::now();
    cluster.service.sign(SIDECAR, sidecar()).await.unwrap();
    assert!(called.elapsed() < DAPRD_WAITS);
    assert_eq!(cluster.service.metric(r#"dapr_sentry_transient_failures_total{reason="timeout"}"#), Some(1));
}

/// An earlier answer would use up daprd's attempts earlier.
#[tokio::test(start_paused = true)]
async fn without_any_review_the_sidecar_is_told_to_try_again_just_before_it_gives_up() {
    for answer in [NEVER, Review::Refused(StatusCode::SERVICE_UNAVAILABLE)] {
        let cluster = Cluster::start().await;
        cluster.next_reviews([answer; 20]);
        let called = Instant::now();
        let status = cluster.service.sign(SIDECAR, sidecar()).await.unwrap_err();
        assert_eq!(status.code(), Code::Unavailable, "{status}");
        let waited = called.elapsed();
        assert!((CALL_TIMEOUT..DAPRD_WAITS).contains(&waited), "{waited:?}");
    }
}

/// A refusal ends daprd, so only errors that the request itself causes are refusals.
#[tokio::test(start_paused = true)]
async fn only_an_error_of_the_review_itself_refuses_the_sidecar() {
    let cluster = Cluster::start().await;
    for code in [400, 413, 422] {
        cluster.next_reviews([Review::Refused(StatusCode::from_u16(code).unwrap())]);
        let status = cluster.service.sign(SIDECAR, sidecar()).await.unwrap_err();
        assert_eq!(status.code(), Code::PermissionDenied, "{code}: {status}");
    }
    for code in [401, 403, 429, 500, 503] {
        cluster.next_reviews([Review::Refused(StatusCode::from_u16(code).unwrap())]);
        cluster.service.sign(SIDECAR, sidecar()).await.unwrap();
    }
    assert_eq!(cluster.service.metric(r#"dapr_sentry_transient_failures_total{reason="token_review"}"#), Some(5));
}

#[tokio::test(start_paused = true)]
async fn no_review_of_any_sidecar_is_sent_before_the_time_that_the_api_server_names() {
    let cluster = Cluster::start().await;
    cluster.next_reviews([Review::RetryAfter(5)]);
    let called = Instant::now();
    let status = cluster.service.sign(SIDECAR, sidecar()).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable, "{status}");
    assert!((CALL_TIMEOUT..DAPRD_WAITS).contains(&called.elapsed()));
    cluster.service.sign([10, 0, 0, 2].into(), sidecar()).await.unwrap();
    assert_eq!(called.elapsed().as_secs(), 5);
}

/// `increase` does not see the events before the first sample of a series.
#[tokio::test(start_paused = true)]
async fn the_series_of_the_alert_exist_before_the_first_request() {
    let cluster = Cluster::start().await;
    for reason in ["unavailable", "internal"] {
        let series = format!(r#"dapr_sentry_sign_requests_total{{validator="kubernetes",reason="{reason}"}}"#);
        assert_eq!(cluster.service.metric(&series), Some(0), "{reason}");
    }
}

/// At most 16 reviews of one address run at once.
#[tokio::test(start_paused = true)]
async fn sidecars_that_hang_up_do_not_delay_the_next_one() {
    let cluster = Arc::new(Cluster::start().await);
    cluster.next_reviews([NEVER; 16]);
    let mut calls = JoinSet::new();
    for _ in 0..20 {
        let cluster = Arc::clone(&cluster);
        calls.spawn(async move { cluster.service.sign(SIDECAR, sidecar()).await });
    }
    let metric = |series| cluster.service.metric(series);
    let all_wait = async || (metric("dapr_sentry_requests_waiting") == Some(4)).then_some(());
    wait_until("four wait for the reviews of the others", PATIENCE, all_wait).await;
    calls.shutdown().await;
    assert_eq!(metric("dapr_sentry_requests_waiting"), Some(0));
    let gone = r#"dapr_sentry_sign_requests_total{validator="kubernetes",reason="cancelled"}"#;
    assert_eq!(metric(gone), Some(20));
    let called = Instant::now();
    cluster.service.sign(SIDECAR, sidecar()).await.unwrap();
    assert!(called.elapsed() < Duration::from_millis(100));
}

#[tokio::test(start_paused = true)]
async fn the_next_certificate_has_the_trust_domain_that_the_configuration_has_now() {
    let cluster = Cluster::with_pod(&json!({"dapr.io/config": "shop"})).await;
    for domain in ["old.example", "new.example"] {
        let spec = json!({"spec": {"accessControl": {"trustDomain": domain}}});
        cluster.objects.put("configurations", "app", "shop", &spec);
        let wanted = format!("spiffe://{domain}/ns/app/my-app");
        let is_issued = async || {
            let answer = cluster.service.sign(SIDECAR, sidecar()).await.unwrap();
            (names(&answer) == [wanted.as_str()]).then_some(())
        };
        wait_until(domain, PATIENCE, is_issued).await;
    }
    cluster.objects.delete("configurations", "app", "shop");
    let refusal = async || cluster.service.sign(SIDECAR, sidecar()).await.err();
    let status = wait_until("the Configuration is gone", PATIENCE, refusal).await;
    assert_eq!((status.code(), status.message()), (Code::PermissionDenied, "failed to get configuration"));
}

/// The pod may have been replaced in the meantime.
#[tokio::test(start_paused = true)]
async fn after_a_long_time_without_watches_the_api_server_is_asked_for_the_pod() {
    let cluster = Cluster::start().await;
    cluster.objects.fail(|asked| matches!(asked.verb, Verb::List | Verb::Watch).then_some(Fault::Status(500)));
    cluster.objects.end_watches();
    for (minutes, requests) in [(2, 0), (1, 1)] {
        sleep(Duration::from_mins(minutes)).await;
        cluster.service.sign(SIDECAR, sidecar()).await.unwrap();
        assert_eq!(cluster.objects.count(Verb::Get, "/pods/p"), requests);
    }
}

/// It may come from a proxy, and a refusal ends daprd.
#[tokio::test(start_paused = true)]
async fn an_answer_that_does_not_name_the_missing_pod_refuses_no_sidecar() {
    let cluster = Cluster::start().await;
    cluster.objects.fail(|asked| matches!(asked.verb, Verb::Get).then_some(Fault::Proxy(404, "default backend")));
    cluster.objects.delete("pods", "app", "p");
    let failure = async || cluster.service.sign(SIDECAR, sidecar()).await.err();
    let status = wait_until("the API server is asked for the pod", PATIENCE, failure).await;
    assert_eq!(status.code(), Code::Unavailable, "{status}");
}
