//! What the verdict needs besides the objects of the survey.

use std::collections::HashMap;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::ServiceSpec;

use super::surroundings::Surroundings;
use crate::core::facts::event::Event;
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
    /// By "namespace/pod". A pod that is missing was not asked in time.
    pub answers: HashMap<String, Answers>,
    /// The warnings.
    pub events: Seen<Vec<Event>>,
    /// The `spec` of each Service whose name ends in `-dapr`, by "namespace/name".
    pub services: Seen<HashMap<String, ServiceSpec>>,
    pub jobs: Seen<Jobs>,
    /// The services of the control plane that are known to have no ready replica.
    pub stopped: Vec<Role>,
    pub surroundings: Surroundings,
}

/// What a sidecar tells.
#[derive(Clone, Debug)]
pub struct Answers {
    pub reported: Seen<Metadata>,
    pub log: Seen<Log>,
    /// That of the run before, if it runs again after an exit and is not ready.
    pub former_log: Option<Seen<Log>>,
    /// `None` if it has no metrics, or is not ready.
    pub counters: Option<Seen<Reading>>,
}

impl Answers {
    pub fn reading(&self) -> Option<&Reading> {
        self.counters.as_ref()?.as_ref().ok()
    }

    /// What it has counted since it started.
    pub fn flows(&self) -> impl Iterator<Item = (&Peer, &Counts)> {
        self.reading().into_iter().flat_map(|reading| &reading.total)
    }

    /// Whether it has counted or logged a failure of this Component.
    pub fn blames(&self, name: &str) -> bool {
        self.flows().any(|(peer, it)| peer.name == name && it.errors > 0.0) || self.complaining().any(|it| it == name)
    }

    /// The Components that have logged failures.
    fn complaining(&self) -> impl Iterator<Item = &str> {
        self.log.iter().flat_map(Log::failures).filter_map(|line| line.component.as_deref())
    }

    /// Whether anything has failed since the sidecar started.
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
