//! Reports [stranded](crate::core::stranded) sidecars: each by an Event, and by a series of a metric while it lasts.
//! Evicts their pods if that is asked for.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use identity::client::channel;
use identity::{AppId, Namespace};
use kube::Client;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use proto::placement::absences::absences_client::AbsencesClient;
use proto::placement::absences::{self as wire, AbsenceList, ListAbsences};
use runtime::events::{Events, Report, Severity};
use runtime::{BoxError, CancellationToken};
use rustls::ClientConfig;
use tokio::net::lookup_host;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use crate::core::app_pod::AppPod;
use crate::core::object::AppIdentity;
use crate::core::stranded::{Absences, STRANDED_AFTER, Sidecar};
use crate::dynamic_resource::reference_to_pod;
use crate::eviction::{Attempt, try_to_evict};
use crate::pod_reader::{PodReader, Search};

/// Reason of the Events.
const EVENT_REASON: &str = "DaprSidecarStranded";
const ROUND: Duration = Duration::from_secs(5);
/// Limit of one call. DNS may still name a replica that is gone.
const CALL_LIMIT: Duration = Duration::from_secs(3);
const LARGEST_ANSWER: usize = 16 << 20;

/// The namespaces and names of the pods, for the metric. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct StrandedPods(Arc<Mutex<Vec<(String, String)>>>);

/// Unlike an empty family of gauges, this has its description on the page. So `check` knows that no pod is stranded.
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
pub struct StrandedSidecars {
    /// A name that resolves to all replicas of placement, with their port for sidecars.
    pub placement: String,
    pub tls: Arc<ClientConfig>,
    pub client: Client,
    /// Empty: all namespaces.
    pub namespaces: BTreeSet<Namespace>,
    pub restarts: bool,
    pub events: Events,
    pub metric: StrandedPods,
}

impl StrandedSidecars {
    pub async fn run(self, stop: CancellationToken) {
        let (reader, started) = (PodReader::new(Some(self.client.clone())), Instant::now());
        let (mut absences, mut rounds) = (Absences::default(), interval(ROUND));
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let work = async {
            loop {
                // A sidecar that is stranded announces nothing.
                rounds.tick().await;
                let has_answer = self.ask(&mut absences, started).await;
                let mut current = BTreeSet::new();
                for app in absences.apps() {
                    // The reader logs a failure, and the next round tries again.
                    if let Ok(pods) = reader.of_app(&app, Search::Injected).await {
                        absences.found(&app, &pods);
                        current.insert(app);
                    }
                }
                self.report(&absences);
                // Without a leader of placement, a new pod would get no table either.
                let overdue =
                    absences.to_restart(started.elapsed()).into_iter().filter(|_| self.restarts && has_answer);
                for (app, pod) in overdue.filter(|(app, _)| current.contains(app)) {
                    self.restart(&app, &pod).await;
                }
            }
        };
        stop.run_until_cancelled(work).await;
        // The next leader exposes them.
        self.metric.0.lock().clear();
    }

    /// Returns whether a leader has answered. Upstream's placement and earlier releases never do.
    async fn ask(&self, absences: &mut Absences, started: Instant) -> bool {
        let known = absences.stranded().map(|(sidecar, _)| written(sidecar)).collect();
        let request = ListAbsences { least_seconds: STRANDED_AFTER.as_secs().try_into().unwrap_or(u32::MAX), known };
        let Ok(Ok(replicas)) = timeout(CALL_LIMIT, lookup_host(&self.placement)).await else { return false };
        let answers =
            join_all(replicas.map(|replica| timeout(CALL_LIMIT, self.list(replica.to_string(), &request)))).await;
        let log = |error: &BoxError| tracing::debug!(%error, "a replica of placement has not listed absent sidecars");
        let Some(list) = answers.into_iter().flatten().find_map(|answer| answer.inspect_err(log).ok()) else {
            return false;
        };
        let absent = list
            .absences
            .into_iter()
            .filter_map(|absence| Some((self.read(absence.sidecar?)?, Duration::from_secs(absence.seconds.into()))));
        let returned = list.returned.into_iter().filter_map(|sidecar| self.read(sidecar)).collect();
        absences.hear(started.elapsed(), absent.collect(), &returned);
        true
    }

    async fn list(&self, replica: String, request: &ListAbsences) -> Result<AbsenceList, BoxError> {
        let mut client =
            AbsencesClient::new(channel(&replica, Some(self.tls.clone()))?).max_decoding_message_size(LARGEST_ANSWER);
        Ok(client.list(request.clone()).await?.into_inner())
    }

    /// `None` if no watched pod can have this sidecar.
    fn read(&self, wire::Sidecar { namespace, app_id, name }: wire::Sidecar) -> Option<Sidecar> {
        let app = AppIdentity { namespace: Namespace::parse(&namespace).ok()?, app_id: AppId::parse(&app_id).ok()? };
        (self.namespaces.is_empty() || self.namespaces.contains(&app.namespace)).then_some(Sidecar { app, name })
    }

    fn report(&self, absences: &Absences) {
        let pods = absences.stranded().map(|(sidecar, pod)| (sidecar.app.namespace.to_string(), pod.name.clone()));
        *self.metric.0.lock() = pods.collect();
        for (Sidecar { app, .. }, pod) in absences.stranded() {
            let note = "the sidecar has lost placement and does not reconnect, so it may run actors that have moved to \
                other pods, or hang in calls of actors: delete this pod";
            self.tell(app, pod, note.into());
        }
    }

    async fn restart(&self, app: &AppIdentity, pod: &AppPod) {
        let note = match try_to_evict(&self.client, app.namespace.as_str(), &pod.name, &pod.life.uid, CALL_LIMIT).await
        {
            Attempt::Evicted => {
                tracing::info!(namespace = %app.namespace, pod = pod.name, "pod with a stranded sidecar evicted");
                "the pod is evicted, because its sidecar has lost placement and does not reconnect".into()
            }
            Attempt::Refused(why) => format!("the pod with a stranded sidecar cannot be evicted now: {why}"),
            // The next round tries again, if the pod is still there.
            Attempt::Gone | Attempt::Unanswered => return,
        };
        self.tell(app, pod, note);
    }

    fn tell(&self, app: &AppIdentity, pod: &AppPod, note: String) {
        let about = reference_to_pod(&app.namespace, &pod.name, &pod.life.uid);
        self.events.report(Report { about, severity: Severity::Warning, reason: EVENT_REASON, note });
    }
}

fn written(Sidecar { app, name }: &Sidecar) -> wire::Sidecar {
    wire::Sidecar { namespace: app.namespace.to_string(), app_id: app.app_id.to_string(), name: name.clone() }
}
