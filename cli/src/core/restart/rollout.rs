//! Tracks the restart of one workload, and decides when it has succeeded or failed. It has succeeded when all pods are
//! new and have the expected sidecar, and the app has no fault that it did not have before.

use std::collections::BTreeSet;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use literals::pod::is_ready;

use super::sidecar::Sidecar;
use super::target::Target;
use crate::core::health::{AppHealth, Cause};
use crate::core::output::words::span;

/// How long a new fault is tolerated before the restart counts as failed. A sidecar may exit once at its start, and
/// jobs are late while their host moves.
const TRANSIENT: SignedDuration = SignedDuration::from_secs(30);

#[derive(Debug)]
pub struct Rollout {
    /// The sidecar that the new pods should have, according to the dry run.
    given: Sidecar,
    /// UIDs of the pods before the restart.
    old_pods: BTreeSet<Option<String>>,
    /// The reason codes of the faults that the apps already had before the restart.
    old_faults: BTreeSet<&'static str>,
    /// How long to wait for the next new pod to become ready. This is the value of `--wait`.
    patience: SignedDuration,
    /// The highest number of new pods that were ready at once, and when that number was first reached.
    progress: (usize, Timestamp),
    faulty_since: Option<Timestamp>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    Waiting,
    Done,
    Failed { cause: String, fix: String },
}

fn causes(apps: &[AppHealth]) -> impl Iterator<Item = &Cause> {
    apps.iter().flat_map(|app| &app.causes)
}

impl Rollout {
    /// Starts tracking. `target` and `apps` must be the state of the workload and its apps from before the restart.
    pub fn new(target: &Target, apps: &[AppHealth], given: Sidecar, patience: SignedDuration, now: Timestamp) -> Self {
        Self {
            given,
            old_pods: target.pods.iter().map(|pod| pod.metadata.uid.clone()).collect(),
            old_faults: causes(apps).filter(|cause| cause.is_fault).map(|cause| cause.reason).collect(),
            patience,
            progress: (0, now),
            faulty_since: None,
        }
    }

    pub fn is_overdue(&self, now: Timestamp) -> bool {
        now.duration_since(self.progress.1) >= self.patience
    }

    /// Evaluates the current state of the workload and its apps, and returns whether to keep waiting.
    pub fn look(&mut self, target: &Target, apps: &[AppHealth], now: Timestamp) -> Outcome {
        let new = target.pods.iter().filter(|pod| !self.old_pods.contains(&pod.metadata.uid));
        let (ready, unready): (Vec<&Pod>, Vec<&Pod>) = new.partition(|pod| is_ready(pod));
        if ready.len() > self.progress.0 {
            self.progress = (ready.len(), now);
        }
        // A fault that existed before still counts if it affects a new, unready pod, because an earlier attempt to
        // restart may have left the same fault.
        let names_unready = |cause: &Cause| {
            unready.iter().filter_map(|pod| pod.metadata.name.as_ref()).any(|pod| cause.pods.contains(pod))
        };
        let fault = causes(apps).find(|it| it.is_fault && (!self.old_faults.contains(it.reason) || names_unready(it)));
        self.faulty_since = fault.map(|_| self.faulty_since.unwrap_or(now));
        let is_finished = target.controller.as_ref().is_some_and(|it| it.is_updated && it.is_available);
        if is_finished && fault.is_none() {
            return self.judge_sidecars(target);
        }
        let has_lasted = self.faulty_since.is_some_and(|since| now.duration_since(since) >= TRANSIENT);
        if !has_lasted && !self.is_overdue(now) {
            return Outcome::Waiting;
        }
        let late = format!("no further pod became ready within {}", span(self.patience));
        match (fault, causes(apps).next()) {
            (Some(fault), _) => Outcome::Failed { cause: fault.message.clone(), fix: fault.fix.clone() },
            (None, Some(note)) => Outcome::Failed { cause: format!("{late}: {}", note.message), fix: note.fix.clone() },
            (None, None) => Outcome::Failed { cause: late, fix: "if its pods need longer, raise --wait".into() },
        }
    }

    /// Verifies that every new pod has the expected sidecar. It may not, because another replica of the injector may
    /// have handled it than the one that answered the dry run.
    fn judge_sidecars(&self, target: &Target) -> Outcome {
        let difference = |pod: &Pod| match Sidecar::of(pod) {
            Some(sidecar) => sidecar.differences(&self.given).into_iter().next(),
            None => Some("it has no sidecar".into()),
        };
        let mut new = target.pods.iter().filter(|pod| !self.old_pods.contains(&pod.metadata.uid));
        new.find_map(difference).map_or(Outcome::Done, |difference| Outcome::Failed {
            cause: format!("a new pod is outdated too: {difference}"),
            fix: "`kubectl dapr check` tests the injector".into(),
        })
    }
}
