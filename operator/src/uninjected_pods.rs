//! Reports pods that ask for a sidecar and have none. Each gets a Kubernetes Event, and is counted in a metric while it
//! exists.
//!
//! The injector labels each pod to which it adds a sidecar. So the watch finds pods without a sidecar by the missing
//! label, even if no injector ran when they were created. The watch has only metadata, so the leader fetches each of
//! these pods once, to see whether it brings its own container `daprd`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use identity::Namespace;
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, Client};
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use runtime::CancellationToken;
use runtime::events::{Events, Report, Severity};
use tokio::time::{sleep, timeout};

use crate::core::encoding::object::ObjectKey;
use crate::core::eviction::watchdog;
use crate::dynamic_resource::reference_to_pod;

/// Reason of Events about pods without their sidecar.
pub const EVENT_REASON: &str = "DaprSidecarMissing";
/// Delay between two rounds. Each round fetches the new pods, and creates their Events.
const ROUND: Duration = Duration::from_secs(30);
/// Max Events for the pods of one namespace in a round. A namespace's Events are rate-limited, and its other objects
/// need some too.
const EVENTS: u32 = 2;
/// Max pods of one namespace that get their own series of the metric. The others are counted together as the pod
/// `_other`.
const SERIES: u32 = 100;
/// Timeout of one call to the API server.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The annotation in which the injector says why it gave a pod no sidecar.
const SKIPPED: &str = "sidecar-injector.dapr.io/skipped";
/// Max characters that are kept of the annotation [`SKIPPED`].
const LONGEST_REASON: usize = 500;

/// The pods that asked for a sidecar and got none from the injector. Clones share the collection.
#[derive(Debug, Clone, Default)]
pub struct UninjectedPods(Arc<Mutex<BTreeMap<ObjectKey, UninjectedPod>>>);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UninjectedPod {
    uid: String,
    /// Why the injector added no sidecar.
    reason: Option<String>,
    state: State,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// The full pod has not been fetched yet.
    Unread,
    /// The pod brings its own sidecar.
    HasSidecar,
    Unreported,
    Reported,
}

impl UninjectedPod {
    /// Builds the record from a pod's metadata. Returns `None` if the pod asks for no sidecar, or has a label that
    /// shows it has one.
    pub fn of(uid: String, annotations: &BTreeMap<String, String>, labels: &BTreeMap<String, String>) -> Option<Self> {
        let reason = annotations.get(SKIPPED).map(|reason| reason.chars().take(LONGEST_REASON).collect());
        watchdog::is_uninjected(annotations, labels).then_some(Self { uid, reason, state: State::Unread })
    }

    fn report(&self, pod: &ObjectKey) -> Report {
        let about = reference_to_pod(&pod.namespace, &pod.name, &self.uid);
        let reason = self.reason.as_deref().unwrap_or("the injector was not asked or did not answer");
        let note = format!("the pod has no Dapr sidecar although it is annotated: {reason}");
        Report { about, severity: Severity::Warning, reason: EVENT_REASON, note }
    }
}

impl UninjectedPods {
    /// Adds a pod, unless it is already known with the same UID. `None` removes it.
    pub fn apply(&self, key: &ObjectKey, pod: Option<UninjectedPod>) {
        let mut pods = self.0.lock();
        match pod {
            None => drop(pods.remove(key)),
            Some(pod) if pods.get(key).is_some_and(|known| known.uid == pod.uid) => {}
            Some(pod) => drop(pods.insert(key.clone(), pod)),
        }
    }

    /// Replaces the pods of `namespace` by the result of a list. If `namespace` is `None`, replaces the pods of all
    /// namespaces.
    pub fn reset(&self, namespace: Option<&Namespace>, listed: BTreeMap<ObjectKey, UninjectedPod>) {
        let is_elsewhere = |key: &ObjectKey| namespace.is_some_and(|namespace| key.namespace != *namespace);
        self.0.lock().retain(|key, _| is_elsewhere(key) || listed.contains_key(key));
        for (key, pod) in listed {
            self.apply(&key, Some(pod));
        }
    }

    /// Reports the pods until `stop`.
    pub async fn run(self, client: Client, events: Events, stop: CancellationToken) {
        let rounds = async {
            loop {
                for (key, uid) in self.unread() {
                    self.read(&client, &key, &uid).await;
                }
                self.send(&events);
                sleep(ROUND).await;
            }
        };
        stop.run_until_cancelled(rounds).await;
        // Unread pods have no series. This hides them here, because the next leader exposes them from now on.
        self.0.lock().values_mut().for_each(|pod| pod.state = State::Unread);
    }

    fn unread(&self) -> Vec<(ObjectKey, String)> {
        let pods = self.0.lock();
        let unread = pods.iter().filter(|(_, pod)| pod.state == State::Unread);
        unread.map(|(key, pod)| (key.clone(), pod.uid.clone())).collect()
    }

    async fn read(&self, client: &Client, key: &ObjectKey, uid: &str) {
        let api: Api<Pod> = Api::namespaced(client.clone(), key.namespace.as_str());
        match timeout(CALL_TIMEOUT, api.get_opt(&key.name)).await {
            Ok(Ok(Some(pod))) if pod.metadata.uid.as_deref() == Some(uid) => {
                let state = if watchdog::has_sidecar(&pod) { State::HasSidecar } else { State::Unreported };
                if let Some(known) = self.0.lock().get_mut(key).filter(|known| known.uid == uid) {
                    known.state = state;
                }
            }
            // The watch removes a pod that is gone.
            Ok(Ok(_)) => {}
            Ok(Err(error)) => tracing::debug!(%error, pod = %key, "pod cannot be read"),
            Err(_elapsed) => tracing::debug!(pod = %key, "pod could not be read in time"),
        }
    }

    /// Creates Events for the pods that have none yet. Pods beyond the limit of a round, or whose Event has not been
    /// sent, are tried again in a later round.
    fn send(&self, events: &Events) {
        let mut pods = self.0.lock();
        let mut sent = BTreeMap::<&str, u32>::new();
        for (key, pod) in pods.iter_mut().filter(|(_, pod)| pod.state == State::Unreported) {
            let sent = sent.entry(key.namespace.as_str()).or_default();
            if *sent < EVENTS {
                *sent += 1;
                let report = pod.report(key);
                events.report(report.clone());
                if events.is_repeat(&report) {
                    pod.state = State::Reported;
                }
            }
        }
    }
}

impl Collector for UninjectedPods {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (name, help) = ("dapr_operator_pods_without_sidecar", "Pods that ask for a sidecar and have none");
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        let mut series = |namespace: &str, pod: &str, count: u32| {
            let labels = [("namespace", namespace), ("pod", pod)];
            ConstGauge::new(i64::from(count)).encode(family.encode_family(&labels)?)
        };
        let pods = self.0.lock();
        let mut counts = BTreeMap::<&str, u32>::new();
        for (key, _) in pods.iter().filter(|(_, pod)| matches!(pod.state, State::Unreported | State::Reported)) {
            let count = counts.entry(key.namespace.as_str()).or_default();
            *count += 1;
            if *count <= SERIES {
                series(key.namespace.as_str(), &key.name, 1)?;
            }
        }
        for (namespace, count) in counts.into_iter().filter(|(_, count)| *count > SERIES) {
            series(namespace, "_other", count - SERIES)?;
        }
        Ok(())
    }
}
