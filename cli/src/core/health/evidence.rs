//! The input for judging the health of apps, apart from the pods, workloads and resources in the `Survey`: the
//! sidecars' answers, Events, Services, jobs, the state of the control plane, and other objects that may explain a
//! failure.

use std::collections::HashMap;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::ServiceSpec;

use super::surroundings::Surroundings;
use crate::core::facts::event::Event;
use crate::core::facts::identity::Identity;
use crate::core::facts::log::Log;
use crate::core::facts::resource::Gap;
use crate::core::facts::role::Role;
use crate::core::facts::seen::{Seen, Unseen};
use crate::core::facts::sidecar::Metadata;
use crate::core::jobs::Jobs;
use crate::core::traffic::{Counts, Peer, Reading};

#[derive(Debug)]
pub struct Evidence {
    pub now: Timestamp,
    /// The answers of each sidecar, by "namespace/pod". A running sidecar that is missing here was not asked in time.
    pub answers: HashMap<String, Answers>,
    /// The Kubernetes Events of the type Warning.
    pub events: Seen<Vec<Event>>,
    /// The `spec` of each Service whose name ends in `-dapr`, by "namespace/name".
    pub services: Seen<HashMap<String, ServiceSpec>>,
    pub jobs: Seen<Jobs>,
    /// The services of the control plane that are known to have no ready replica.
    pub stopped: Vec<Role>,
    pub identity: Identity,
    pub surroundings: Surroundings,
}

/// What was read from one sidecar: its metadata, its log and its metrics.
#[derive(Clone, Debug)]
pub struct Answers {
    pub reported: Seen<Metadata>,
    pub log: Seen<Log>,
    /// The log of the previous run. It is read only if the sidecar is running again after an exit.
    pub former_log: Option<Seen<Log>>,
    /// The request counters from the sidecar's metrics. `None` if its metrics are turned off, or if the pod is not
    /// ready.
    pub counters: Option<Seen<Reading>>,
}

impl Answers {
    pub fn reading(&self) -> Option<&Reading> {
        self.counters.as_ref()?.as_ref().ok()
    }

    /// The requests that the sidecar has counted since it started, by peer.
    pub fn flows(&self) -> impl Iterator<Item = (&Peer, &Counts)> {
        self.reading().into_iter().flat_map(|reading| &reading.total)
    }

    /// Whether the sidecar has counted or logged a failure of the Component `name`.
    pub fn blames(&self, name: &str) -> bool {
        self.flows().any(|(peer, it)| peer.name == name && it.errors > 0.0) || self.complaining().any(|it| it == name)
    }

    /// The names of the Components that have logged failures, once for each such line.
    fn complaining(&self) -> impl Iterator<Item = &str> {
        self.log.iter().flat_map(Log::failures).filter_map(|line| line.component.as_deref())
    }

    /// Whether the sidecar has counted a failed request since it started, or a Component has logged a failure.
    pub fn has_failures(&self) -> bool {
        self.reading().is_some_and(Reading::has_failures) || self.complaining().next().is_some()
    }
}

impl Evidence {
    pub(super) fn gaps(&self) -> impl Iterator<Item = Gap> {
        let part = self.jobs.as_ref().ok().filter(|jobs| jobs.jobs.len() < jobs.total);
        let part = part.map(|jobs| Unseen::Failed(format!("only {} of {} were read", jobs.jobs.len(), jobs.total)));
        let reasons = [
            ("events", self.events.as_ref().err().cloned()),
            ("services", self.services.as_ref().err().cloned()),
            ("Dapr's jobs", self.jobs.as_ref().err().cloned().or(part)),
        ];
        reasons.into_iter().filter_map(|(plural, reason)| Some(Gap { plural, reason: reason? }))
    }
}
