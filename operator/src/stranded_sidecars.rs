//! The leader's task that finds [stranded](crate::core::eviction::stranded) sidecars, whose pod is ready although they
//! have lost placement and do not reconnect.
//!
//! It polls placement for sidecars without a stream, and checks their pods. Only pods with an injected sidecar are
//! found. Each stranded sidecar gets a Kubernetes Event, and a series of a metric while it stays stranded. If
//! it is among the [`Evicted`], its pod is also evicted, unless the [`Gate`] spares it.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use identity::client::channel;
use identity::{AppId, Namespace};
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use proto::placement::absences::absences_client::AbsencesClient;
use proto::placement::absences::{self as wire, AbsenceList, ListAbsences};
use rules::hazard::{Hazard, Purpose};
use runtime::events::{Events, Report, Severity};
use runtime::{BoxError, CancellationToken};
use rustls::ClientConfig;
use tokio::net::lookup_host;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use crate::core::distribution::app_pod::AppPod;
use crate::core::encoding::object::AppIdentity;
use crate::core::eviction::stranded::{Absences, Evicted, Heard, STRANDED_AFTER, Sidecar};
use crate::dynamic_resource::reference_to_pod;
use crate::eviction::{Gate, Outcome, Request};
use crate::pod_reader::{PodReader, Search};

/// The `reason` of the Kubernetes Events about stranded sidecars.
const EVENT_REASON: &str = "DaprSidecarStranded";
/// Interval between two polls of placement.
const ROUND: Duration = Duration::from_secs(5);
/// Timeout of the DNS lookup, and of the call to each replica of placement. DNS may still name a replica that is gone.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// Max age of placement's answer for an eviction to be based on it. The answer may grow older while the task waits for
/// the API server.
const OUTDATED_AFTER: Duration = Duration::from_secs(30);
/// Max size of placement's answer, in bytes.
const LARGEST_ANSWER: usize = 16 << 20;

/// The namespace and name of each pod with a stranded sidecar, for the metric. Clones share the list.
#[derive(Debug, Clone, Default)]
pub struct StrandedPods(Arc<Mutex<Vec<(String, String)>>>);

/// Unlike an empty `Family` of gauges, this collector exposes the metric's description even without any series. From
/// that, `kubectl dapr check` can tell that the operator looks for stranded sidecars and has found none.
impl Collector for StrandedPods {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let help = "Ready pods whose sidecar has lost placement and does not reconnect";
        let mut family = encoder.encode_descriptor("dapr_operator_stranded_sidecars", help, None, MetricType::Gauge)?;
        for (namespace, pod) in self.0.lock().iter() {
            let labels = [("namespace", namespace.as_str()), ("pod", pod.as_str())];
            ConstGauge::new(1_i64).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}

#[derive(Clone)]
pub struct Placement {
    /// `host:port`, where the host resolves to all replicas of placement, and the port is the one for sidecars.
    pub address: String,
    pub tls: Arc<ClientConfig>,
}

impl Placement {
    /// Asks all replicas of placement for the absent sidecars, and returns the leader's answer. Returns `None` if no
    /// replica answers. Upstream's placement never does.
    pub async fn ask(self, request: ListAbsences) -> Option<AbsenceList> {
        let replicas = timeout(CALL_TIMEOUT, lookup_host(&self.address)).await.ok()?.ok()?;
        let answers =
            join_all(replicas.map(|replica| timeout(CALL_TIMEOUT, self.list(replica.to_string(), &request)))).await;
        let log = |error: &BoxError| tracing::debug!(%error, "a replica of placement has not listed absent sidecars");
        answers.into_iter().flatten().find_map(|answer| answer.inspect_err(log).ok())
    }

    async fn list(&self, replica: String, request: &ListAbsences) -> Result<AbsenceList, BoxError> {
        let mut client =
            AbsencesClient::new(channel(&replica, Some(self.tls.clone()))?).max_decoding_message_size(LARGEST_ANSWER);
        Ok(client.list(request.clone()).await?.into_inner())
    }
}

#[derive(Clone)]
pub struct StrandedSidecars {
    pub gate: Gate,
    pub evicted: Evicted,
    pub events: Events,
    pub metric: StrandedPods,
}

impl StrandedSidecars {
    /// Polls placement until `stop`. `ask` makes one request for the absent sidecars, as [`Placement::ask`] does.
    pub async fn run<F: Future<Output = Option<AbsenceList>>>(
        self,
        ask: impl Fn(ListAbsences) -> F,
        stop: CancellationToken,
    ) {
        let (reader, started) = (PodReader::new(Some(self.gate.cluster.client.clone())), Instant::now());
        let (mut absences, mut rounds) = (Absences::default(), interval(ROUND));
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let work = async {
            loop {
                // Polling is needed, because a stranded sidecar causes no event that could be watched.
                rounds.tick().await;
                self.gate.report_overdue(&[Purpose::Stranded, Purpose::ActorsMoved], &self.events, EVENT_REASON).await;
                let known = absences.stranded().map(|(sidecar, _)| written(sidecar)).collect();
                let answer =
                    ask(ListAbsences { least_seconds: STRANDED_AFTER.as_secs().try_into().unwrap_or(u32::MAX), known })
                        .await;
                let heard_at = started.elapsed();
                let connected = answer.map(|list| self.hear(&mut absences, list, heard_at)).unwrap_or_default();
                absences.excuse(heard_at, &connected);
                for app in absences.apps() {
                    // The reader logs a failure, and the next round tries again.
                    if let Ok(pods) = reader.of_app(&app, Search::Injected).await {
                        absences.found(&app, &pods);
                    }
                }
                self.report(&absences, &connected);
                for (sidecar, pod, purpose) in absences.to_restart(heard_at, self.evicted) {
                    let is_current = started.elapsed() < heard_at + OUTDATED_AFTER;
                    if is_current && self.restart(&sidecar.app, &pod, purpose).await {
                        absences.postpone(heard_at, &sidecar);
                    }
                }
            }
        };
        stop.run_until_cancelled(Box::pin(work)).await;
        // Clears the metric, because the next leader exposes these series from now on.
        self.metric.0.lock().clear();
    }

    /// Applies placement's answer to `absences`. Returns the namespaces in which at least one sidecar is connected to
    /// placement.
    fn hear(&self, absences: &mut Absences, list: AbsenceList, now: Duration) -> BTreeSet<String> {
        let absent =
            list.absences.into_iter().filter_map(|wire::Absence { sidecar, seconds, actors_moved, was_leased }| {
                Some((
                    self.read(sidecar?)?,
                    Heard { time: Duration::from_secs(seconds.into()), actors_moved, was_leased },
                ))
            });
        let returned = list.returned.into_iter().filter_map(|sidecar| self.read(sidecar)).collect();
        absences.hear(now, absent.collect(), &returned);
        list.connected_namespaces.into_iter().collect()
    }

    /// Converts a sidecar from placement's answer. Returns `None` if its namespace or app id is invalid, or the
    /// namespace is not watched.
    fn read(&self, wire::Sidecar { namespace, app_id, name }: wire::Sidecar) -> Option<Sidecar> {
        let app = AppIdentity { namespace: Namespace::parse(&namespace).ok()?, app_id: AppId::parse(&app_id).ok()? };
        let mut scopes = self.gate.cluster.scopes.iter();
        scopes.any(|scope| scope.as_ref().is_none_or(|only| *only == app.namespace)).then_some(Sidecar { app, name })
    }

    fn report(&self, absences: &Absences, connected: &BTreeSet<String>) {
        let pods = absences.stranded().map(|(sidecar, pod)| (sidecar.app.namespace.to_string(), pod.name.clone()));
        *self.metric.0.lock() = pods.collect();
        for (Sidecar { app, .. }, pod) in absences.stranded() {
            let advice = if connected.contains(app.namespace.as_str()) {
                "delete this pod".into()
            } else {
                format!("{}. Check that placement is reachable before you delete this pod", Hazard::NoPlacement)
            };
            let note = "the sidecar has lost placement and does not reconnect, so it may run actors that have moved to \
                other pods, or hang in calls of actors";
            self.tell(app, pod, format!("{note}: {advice}"));
        }
    }

    /// Tries to evict the pod, and reports the outcome as an Event. Returns whether the next attempt should be delayed.
    /// It is not if the pod is gone, or only waits for the replacement of another pod.
    async fn restart(&self, app: &AppIdentity, pod: &AppPod, purpose: Purpose) -> bool {
        let (namespace, name, uid) = (app.namespace.as_str(), &pod.name, &pod.life.uid);
        let outcome = self.gate.evict(Request { purpose, namespace, name, uid, is_due: &|_| false }).await;
        let note = match &outcome {
            Ok(Outcome::Evicted) => {
                tracing::info!(namespace, pod = name, "pod with a stranded sidecar evicted");
                "the pod is evicted, because its sidecar has lost placement and does not reconnect".into()
            }
            Ok(Outcome::Spared(hazard)) => format!("the pod with a stranded sidecar is not evicted: {hazard}"),
            Ok(Outcome::Refused(why)) => format!("the pod with a stranded sidecar cannot be evicted now: {why}"),
            Ok(Outcome::Gone) => return false,
            Err(error) => {
                format!("the pod with a stranded sidecar cannot be evicted now: {}", runtime::error_chain(error))
            }
        };
        self.tell(app, pod, note);
        !matches!(outcome, Ok(Outcome::Spared(Hazard::EarlierReplacement)))
    }

    /// Creates a warning Event on the pod.
    fn tell(&self, app: &AppIdentity, pod: &AppPod, note: String) {
        let about = reference_to_pod(&app.namespace, &pod.name, &pod.life.uid);
        self.events.report(Report { about, severity: Severity::Warning, reason: EVENT_REASON, note });
    }
}

/// Converts a sidecar into its Protobuf message.
fn written(Sidecar { app, name }: &Sidecar) -> wire::Sidecar {
    wire::Sidecar { namespace: app.namespace.to_string(), app_id: app.app_id.to_string(), name: name.clone() }
}
