//! Publishes a service's Kubernetes Events, with deduplication and rate limits.
//!
//! [`Events::report`] never waits: it checks the limits and queues the Event. The task [`Recorder`] sends it. An Event
//! may be lost. Within the same ten-minute interval of the wall clock, replicas give the same Event the same name, so
//! the API server stores it once.
//!
//! Only `create` in the core API is used, because upstream's roles grant nothing else. The recorder of `kube`
//! writes to `events.k8s.io`, needs `patch`, and repeats the old note if only the note of an Event changed.

mod limits;
mod report;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::{Event, EventSource};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta, Time};
use k8s_openapi::jiff::Timestamp;
use kube::api::PostParams;
use kube::core::Status;
use kube::{Api, Client};
use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use crate::BoxError;
use limits::{Admitted, SentEvents};
use report::cut;
pub use report::{Report, Severity, hash};

/// Capacity of the queue of Events. It is far above the limit per namespace, so one namespace cannot fill it.
const QUEUE: usize = 1024;
/// Timeout of one API call. At shutdown it also bounds the total time for sending all queued Events.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The API server's limit on the length of an Event's message, in bytes.
const MAX_MESSAGE: usize = 1024;

/// Queues Events. Clones share the queue and the limits.
#[derive(Clone)]
pub struct Events {
    queue: Option<mpsc::Sender<Report>>,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    sent: Mutex<SentEvents>,
    unsent: Family<Cause, Counter>,
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").field("has_client", &self.queue.is_some()).finish_non_exhaustive()
    }
}

impl Events {
    /// Creates the handle that queues Events, and the task that sends them. `service` is the name in `dapr-<service>`,
    /// such as `sentry`. Without a client, all Events are dropped.
    pub fn new(client: Option<Client>, service: &'static str) -> (Self, Recorder) {
        let (queue, queued) = mpsc::channel(QUEUE);
        let shared = Arc::new(Shared::default());
        let events = Self { queue: client.is_some().then_some(queue), shared: Arc::clone(&shared) };
        (events, Recorder { client, service, queued, shared, warned: false })
    }

    /// For tests: drops all Events.
    pub fn nowhere() -> Self {
        Self::new(None, "nowhere").0
    }

    /// Registers the counter `<prefix>_kubernetes_events_unsent_total`. Suppressed duplicates do not count as unsent.
    pub fn register(&self, registry: &mut Registry, prefix: &str) {
        let name = format!("{prefix}_kubernetes_events_unsent");
        registry.register(name, "Kubernetes Events that were not sent", self.shared.unsent.clone());
    }

    /// Queues an Event. Drops it if it is a repetition, if it exceeds a limit, or if the API server has refused an
    /// Event in its namespace for lack of permission within the last hour.
    pub fn report(&self, report: Report) {
        let Some(queue) = &self.queue else { return };
        let admitted = self.shared.sent.lock().admit(&report, Instant::now());
        match admitted {
            Admitted::Repeat => {}
            Admitted::Over(cause) => self.unsent(cause),
            Admitted::Send => {
                if queue.try_send(report).is_err() {
                    self.unsent("queue_full");
                }
            }
        }
    }

    /// Whether the same Event has passed the limits within the last ten minutes, even if sending it then failed.
    pub fn is_repeat(&self, report: &Report) -> bool {
        self.shared.sent.lock().is_repeat(report, Instant::now())
    }

    /// Counts an Event as not sent.
    pub fn unsent(&self, cause: &'static str) {
        self.shared.unsent(cause);
    }
}

impl Shared {
    fn unsent(&self, cause: &'static str) {
        self.unsent.get_or_create(&Cause { cause }).inc();
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Cause {
    cause: &'static str,
}

/// The task that sends queued Events, one after another.
pub struct Recorder {
    client: Option<Client>,
    service: &'static str,
    queued: mpsc::Receiver<Report>,
    shared: Arc<Shared>,
    warned: bool,
}

impl fmt::Debug for Recorder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recorder").field("service", &self.service).finish_non_exhaustive()
    }
}

impl Recorder {
    /// Sends queued Events until `stop` is cancelled, and then spends up to 3 s on those that are still queued.
    pub async fn run(mut self, stop: CancellationToken) -> Result<(), BoxError> {
        let Some(client) = self.client.take() else {
            stop.cancelled().await;
            return Ok(());
        };
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                Some(report) = self.queued.recv() => self.send(&client, &report).await,
            }
        }
        self.queued.close();
        let rest = async {
            while let Some(report) = self.queued.recv().await {
                self.send(&client, &report).await;
            }
        };
        if timeout(CALL_TIMEOUT, rest).await.is_err() {
            tracing::debug!("some Events were not sent before the shutdown");
        }
        Ok(())
    }

    async fn send(&mut self, client: &Client, report: &Report) {
        let api: Api<Event> = Api::namespaced(client.clone(), report.namespace());
        let event = self.event(report);
        let error = match timeout(CALL_TIMEOUT, api.create(&PostParams::default(), &event)).await {
            Ok(Ok(_)) => return,
            Ok(Err(kube::Error::Api(status))) if status.is_already_exists() => return,
            Ok(Err(kube::Error::Api(status))) if is_missing_right(&status) => return self.forbidden(report, &status),
            Ok(Err(error)) => error.to_string(),
            Err(_elapsed) => format!("no answer within {CALL_TIMEOUT:?}"),
        };
        self.shared.unsent("failed");
        tracing::debug!(error, namespace = report.namespace(), reason = report.reason, "Event could not be created");
    }

    fn forbidden(&mut self, report: &Report, status: &Status) {
        self.shared.unsent("forbidden");
        self.shared.sent.lock().forbid(report.namespace(), Instant::now());
        if !std::mem::replace(&mut self.warned, true) {
            let (namespace, error) = (report.namespace(), status.message.as_str());
            tracing::warn!(namespace, error, "permission to create Events is missing, continuing without them");
        }
    }

    fn event(&self, report: &Report) -> Event {
        let now = Timestamp::now();
        let component = format!("dapr-{}", self.service);
        let object = report.about.name.as_deref().unwrap_or(&component);
        let instance = Some(crate::hostname()).filter(|host| !host.is_empty()).unwrap_or_else(|| component.clone());
        Event {
            metadata: ObjectMeta {
                name: Some(report.name(object, now)),
                namespace: Some(report.namespace().to_owned()),
                ..ObjectMeta::default()
            },
            involved_object: report.about.clone(),
            type_: Some(match report.severity {
                Severity::Normal => "Normal".to_owned(),
                Severity::Warning => "Warning".to_owned(),
            }),
            reason: Some(report.reason.to_owned()),
            action: Some(report.reason.to_owned()),
            message: Some(cut(&report.note, MAX_MESSAGE).to_owned()),
            reporting_component: Some(format!("dapr.io/{}", self.service)),
            reporting_instance: Some(instance),
            source: Some(EventSource { component: Some(component), host: None }),
            event_time: Some(MicroTime(now)),
            first_timestamp: Some(Time(now)),
            last_timestamp: Some(Time(now)),
            count: Some(1),
            ..Event::default()
        }
    }
}

/// Whether the API server refused for lack of RBAC permissions. A 403 that is caused by a terminating namespace does
/// not count.
fn is_missing_right(status: &Status) -> bool {
    let mut causes = status.details.iter().flat_map(|details| &details.causes);
    status.code == 403 && causes.all(|cause| cause.reason != "NamespaceTerminating")
}

#[cfg(test)]
mod tests {
    use std::io;

    use http::{Request, Response};
    use k8s_openapi::api::core::v1::ObjectReference;
    use kube::client::Body;

    use super::*;

    pub(super) fn about(namespace: &str, name: &str, note: &str) -> Report {
        Report {
            about: ObjectReference {
                kind: Some("Component".into()),
                name: Some(name.into()),
                namespace: Some(namespace.into()),
                ..ObjectReference::default()
            },
            severity: Severity::Warning,
            reason: "Unreadable",
            note: note.into(),
        }
    }

    #[test]
    fn a_long_note_is_cut_between_characters() {
        assert_eq!(cut("abc", 1024), "abc");
        assert_eq!(cut("aäb", 2), "a");
        assert_eq!(cut(&"ä".repeat(600), 1024).len(), 1024);
    }

    /// A client of a server that gives each request the same answer, and the requests that the server received.
    fn server(status: u16, answer: &'static str) -> (Client, mpsc::UnboundedReceiver<(String, serde_json::Value)>) {
        let (seen, seen_rx) = mpsc::unbounded_channel();
        let service = tower::service_fn(move |request: Request<Body>| {
            let seen = seen.clone();
            async move {
                let path = request.uri().path().to_owned();
                let body = request.into_body().collect_bytes().await.expect("a body");
                seen.send((path, serde_json::from_slice(&body).expect("JSON"))).expect("somebody listens");
                let response = Response::builder().status(status).body(Body::from(answer.as_bytes().to_vec()));
                Ok::<_, io::Error>(response.expect("a response"))
            }
        });
        (Client::new(service, "default"), seen_rx)
    }

    const CREATED: &str = r#"{"metadata":{},"involvedObject":{}}"#;
    const FORBIDDEN: &str =
        r#"{"kind":"Status","apiVersion":"v1","status":"Failure","message":"no","reason":"Forbidden","code":403}"#;
    const TERMINATING: &str = r#"{"kind":"Status","apiVersion":"v1","status":"Failure","message":"no","reason":"Forbidden","code":403,
        "details":{"causes":[{"reason":"NamespaceTerminating"}]}}"#;

    /// Reports, stops and sends everything.
    async fn send_all(client: Client, reports: impl IntoIterator<Item = Report>) -> Events {
        let (events, recorder) = Events::new(Some(client), "operator");
        for report in reports {
            events.report(report);
        }
        let stop = CancellationToken::new();
        stop.cancel();
        recorder.run(stop).await.expect("it only stops");
        events
    }

    #[tokio::test]
    async fn an_event_is_attached_to_its_object_in_its_namespace() {
        let (client, mut seen) = server(201, CREATED);
        send_all(client, [about("shop", "a", "x"), about("", "cluster", "x")]).await;
        let (path, event) = seen.recv().await.expect("an Event");
        assert_eq!(path, "/api/v1/namespaces/shop/events");
        assert_eq!(event["involvedObject"]["name"], "a");
        assert!(event["metadata"]["name"].as_str().is_some_and(|name| name.starts_with("a.")), "{event}");
        assert_eq!(
            (&event["type"], &event["reason"], &event["message"]),
            (&"Warning".into(), &"Unreadable".into(), &"x".into())
        );
        assert_eq!(event["reportingComponent"], "dapr.io/operator");
        assert_eq!(seen.recv().await.expect("an Event").0, "/api/v1/namespaces/default/events");
    }

    #[tokio::test]
    async fn replicas_give_an_event_the_same_name_and_the_second_does_not_fail() {
        let name = |note, second| about("shop", "a", note).name("a", Timestamp::from_second(second).expect("a time"));
        assert_eq!(name("x", 600), name("x", 1199));
        assert_ne!(name("x", 600), name("y", 600));
        assert_ne!(name("x", 600), name("x", 1200));
        let exists = r#"{"kind":"Status","apiVersion":"v1","status":"Failure","reason":"AlreadyExists","code":409}"#;
        let (client, _seen) = server(409, exists);
        let events = send_all(client, [about("shop", "a", "x")]).await;
        assert_eq!(events.shared.unsent.get_or_create(&Cause { cause: "failed" }).get(), 0);
    }

    #[tokio::test]
    async fn a_namespace_that_refuses_is_left_alone_and_others_are_not() {
        let (client, mut seen) = server(403, FORBIDDEN);
        let (events, mut recorder) = Events::new(Some(client.clone()), "operator");
        recorder.send(&client, &about("shop", "a", "x")).await;
        seen.recv().await.expect("the try");
        assert!(recorder.warned);
        events.report(about("shop", "b", "x"));
        events.report(about("fuse", "b", "x"));
        assert_eq!(recorder.queued.len(), 1);
        assert_eq!(events.shared.unsent.get_or_create(&Cause { cause: "forbidden" }).get(), 2);
    }

    #[tokio::test]
    async fn a_namespace_being_deleted_is_no_missing_right() {
        let (client, mut seen) = server(403, TERMINATING);
        let events = send_all(client, [about("shop", "a", "x")]).await;
        seen.recv().await.expect("the try");
        assert_eq!(events.shared.unsent.get_or_create(&Cause { cause: "failed" }).get(), 1);
        assert_eq!(events.shared.sent.lock().admit(&about("shop", "b", "x"), Instant::now()), Admitted::Send);
    }

    fn silent_server() -> Client {
        let service = tower::service_fn(|_: Request<Body>| std::future::pending::<Result<Response<Body>, io::Error>>());
        Client::new(service, "default")
    }

    #[tokio::test(start_paused = true)]
    async fn a_shutdown_waits_once_for_all_queued_events() {
        let begun = Instant::now();
        send_all(silent_server(), ["a", "b", "c"].map(|name| about("shop", name, "x"))).await;
        assert_eq!(begun.elapsed(), CALL_TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn an_api_server_that_does_not_answer_costs_each_event_its_time_and_no_more() {
        let client = silent_server();
        let (events, mut recorder) = Events::new(Some(client.clone()), "operator");
        let begun = Instant::now();
        recorder.send(&client, &about("shop", "a", "x")).await;
        assert_eq!(begun.elapsed(), CALL_TIMEOUT);
        assert_eq!(events.shared.unsent.get_or_create(&Cause { cause: "failed" }).get(), 1);
    }

    #[tokio::test]
    async fn a_full_queue_drops_and_counts() {
        let (client, _seen) = server(201, CREATED);
        let (events, recorder) = Events::new(Some(client), "operator");
        for n in 0..=QUEUE {
            events.report(about(&n.to_string(), "a", "x"));
        }
        assert_eq!(recorder.queued.len(), QUEUE);
        let mut registry = Registry::default();
        events.register(&mut registry, "dapr_x");
        let text = crate::metrics::exposition(&registry).expect("metrics");
        assert!(text.contains(r#"dapr_x_kubernetes_events_unsent_total{cause="queue_full"} 1"#), "{text}");
    }
}
