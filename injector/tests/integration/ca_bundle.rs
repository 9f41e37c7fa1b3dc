//! The `caBundle` of the webhook configurations follows the trust anchors.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use identity::TrustAnchors;
use injector::ca_bundle::{CaBundle, WEBHOOK};
use injector::metrics::Metrics;
use k8s_openapi::api::admissionregistration::v1::{MutatingWebhookConfiguration, ValidatingWebhookConfiguration};
use kube::core::ApiResource;
use runtime::CancellationToken;
use runtime::health::Health;
use serde_json::json;
use testkit::api_server::{ApiServer, Asked, Fault, Verb};
use testkit::ca::TestCa;
use testkit::wait_until;
use tokio::sync::watch;
use tokio::task::JoinSet;

struct Run {
    server: ApiServer,
    plural: String,
    anchors: watch::Sender<Option<Arc<TrustAnchors>>>,
    health: Health,
    _tasks: JoinSet<()>,
}

fn start() -> Run {
    start_for(&ApiResource::erase::<MutatingWebhookConfiguration>(&()))
}

/// The task runs when the test first waits.
fn start_for(kind: &ApiResource) -> Run {
    let server = ApiServer::new();
    server.serve("/apis/admissionregistration.k8s.io/v1", &kind.plural);
    server.put(&kind.plural, "", WEBHOOK, &json!({"webhooks": [{"clientConfig": {}}]}));
    let client = server.faulty_client(|Asked { verb, query, .. }| {
        assert!(
            *verb == Verb::Write || query.contains("fieldSelector=metadata.name%3Ddapr-sidecar-injector"),
            "{query}"
        );
        None
    });
    let (anchors, anchors_rx) = watch::channel(None);
    let health = Health::new();
    let ready = health.target("webhook-configuration");
    let bundle = CaBundle::new(kube::Api::all_with(client, kind), WEBHOOK, anchors_rx, Some(ready), Metrics::default());
    let mut tasks = JoinSet::new();
    tasks.spawn(async move { bundle.run(CancellationToken::new()).await.unwrap() });
    Run { server, plural: kind.plural.clone(), anchors, health, _tasks: tasks }
}

impl Run {
    fn set_trust_anchors(&self, pem: &str) {
        self.anchors.send_replace(Some(Arc::new(TrustAnchors::parse(pem.to_owned()).unwrap())));
    }

    /// Advances the clock and returns the bundles written by then.
    async fn after(&self, duration: Duration) -> Vec<String> {
        tokio::time::sleep(duration).await;
        let bundle = |Asked { body: patch, .. }| {
            assert_eq!(
                (&patch[0]["op"], &patch[0]["path"]),
                (&json!("add"), &json!("/webhooks/0/clientConfig/caBundle"))
            );
            String::from_utf8(STANDARD.decode(patch[0]["value"].as_str().unwrap()).unwrap()).unwrap()
        };
        self.server.accepted().into_iter().map(bundle).collect()
    }

    /// Somebody else sets the bundle, after this number of `writes`.
    async fn overwrite_after(&self, writes: usize, bundle: &str) {
        let written = async || (self.server.accepted().len() == writes).then_some(());
        wait_until("the bundle is written", Duration::from_secs(10), written).await;
        let config = json!({"caBundle": STANDARD.encode(bundle)});
        self.server.edit(&self.plural, "", WEBHOOK, |object| object["webhooks"][0]["clientConfig"] = config);
    }

    fn fail_first_writes(&self, count: usize, fault: Fault) {
        let server = self.server.clone();
        self.server
            .fail(move |asked| (asked.verb == Verb::Write && server.count(Verb::Write, "") <= count).then_some(fault));
    }

    fn forbid_watch(&self) {
        self.server.fail(|asked| (asked.verb != Verb::Write).then_some(Fault::Status(403)));
    }
}

const SOON: Duration = Duration::from_millis(100);

#[tokio::test(start_paused = true)]
async fn the_bundle_is_written_verbatim_once_anchors_are_known_and_when_they_change() {
    let (first, second) = (TestCa::new().root_pem(), TestCa::new().root_pem());
    let run = start();
    assert!(run.after(SOON).await.is_empty());
    assert!(!run.health.is_ready());
    let odd = format!("# comment\n{first}\n\n");
    run.set_trust_anchors(&odd);
    assert_eq!(run.after(SOON).await, std::slice::from_ref(&odd));
    assert!(run.health.is_ready());
    run.set_trust_anchors(&second);
    assert_eq!(run.after(SOON).await, [odd, second]);
    assert_eq!(run.after(Duration::from_mins(10)).await.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn failed_writes_are_retried_and_the_first_success_makes_the_injector_ready() {
    let run = start();
    run.fail_first_writes(3, Fault::Status(500));
    run.set_trust_anchors(&TestCa::new().root_pem());
    assert!(run.after(Duration::from_secs(3)).await.is_empty());
    assert!(!run.health.is_ready());
    assert_eq!(run.after(Duration::from_secs(1)).await.len(), 1);
    assert!(run.health.is_ready());
}

#[tokio::test(start_paused = true)]
async fn a_write_without_an_answer_is_repeated_after_ten_seconds() {
    let run = start();
    run.fail_first_writes(1, Fault::Silence);
    run.set_trust_anchors(&TestCa::new().root_pem());
    assert!(run.after(Duration::from_secs(10)).await.is_empty());
    assert_eq!(run.after(Duration::from_secs(1)).await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_removed_bundle_is_written_again_at_once() {
    for kind in
        [ApiResource::erase::<MutatingWebhookConfiguration>, ApiResource::erase::<ValidatingWebhookConfiguration>]
    {
        let run = start_for(&kind(&()));
        run.set_trust_anchors(&TestCa::new().root_pem());
        run.overwrite_after(1, "").await;
        assert_eq!(run.after(SOON).await.len(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_bundle_that_includes_the_trust_anchors_is_left_alone() {
    let (old, new) = (TestCa::new().root_pem(), TestCa::new().root_pem());
    let run = start();
    run.set_trust_anchors(&old);
    run.overwrite_after(1, &format!("{new}{old}")).await;
    assert_eq!(run.after(Duration::from_mins(1)).await, [old]);
}

#[tokio::test(start_paused = true)]
async fn a_bundle_that_another_writer_keeps_reverting_is_written_at_intervals() {
    let other = TestCa::new().root_pem();
    let run = start();
    run.set_trust_anchors(&TestCa::new().root_pem());
    for writes in 1..=8 {
        run.overwrite_after(writes, &other).await;
    }
    run.after(Duration::from_mins(1)).await;
    let times: Vec<_> = run.server.accepted().iter().map(|write| write.at).collect();
    let gaps: Vec<_> = times.windows(2).map(|pair| (pair[1] - pair[0]).as_millis() / 100 * 100).collect();
    assert_eq!(gaps, [0, 200, 400, 800, 1600, 3200, 5000, 5000]);
}

#[tokio::test(start_paused = true)]
async fn without_permission_to_watch_the_bundle_is_written_periodically() {
    let run = start();
    run.forbid_watch();
    run.set_trust_anchors(&TestCa::new().root_pem());
    assert_eq!(run.after(SOON).await.len(), 1);
    assert_eq!(run.after(Duration::from_secs(61)).await.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_refused_watch_is_tried_again() {
    let run = start();
    run.forbid_watch();
    run.set_trust_anchors(&TestCa::new().root_pem());
    assert_eq!(run.after(SOON).await.len(), 1);
    run.server.heal();
    assert_eq!(run.after(Duration::from_secs(31)).await.len(), 2, "because of the time");
    run.overwrite_after(2, "").await;
    assert_eq!(run.after(SOON).await.len(), 3, "because of the event");
    assert_eq!(run.after(Duration::from_mins(10)).await.len(), 3);
}
