//! The *canary* is the one running sidecar that gets a change of a Component first. Sidecars report no result, so this
//! module infers it from the canary's stream and from its pod.

use std::time::Duration;

use super::app_pod::AppPod;
use super::sidecars::SidecarId;
use crate::core::Uptime;

/// How long after the end of its stream the canary's pod is watched for an exit, because daprd first shuts down in
/// order, and then the kubelet has to report that. There is no limit while its sidecar runs but is not ready.
const EXIT_REPORTED: Duration = Duration::from_secs(30);
/// Shortest time between two reads of the canary's pod.
const READ_EVERY: Duration = Duration::from_secs(2);
/// The kubelet rounds times down to seconds, and its clock may be behind. In milliseconds.
const CLOCK_ERROR: u64 = 2_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Canary {
    pub id: SidecarId,
    pub connection: u64,
    /// When the canary was sent the change.
    pub since: Uptime,
    /// When the canary's stream ended.
    pub lost: Option<Uptime>,
    /// Whether the canary may run a daprd that ignores this change. Only the image in its pod tells that.
    pub may_ignore: bool,
    /// When the canary's pod was last requested from the API server.
    read: Option<Uptime>,
}

/// What the pod of a canary shows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fate {
    /// There is no result yet.
    Open,
    /// The canary proves nothing: its stream has ended without a failure of daprd, or its daprd ignores the change.
    Unfit,
    /// The sidecar has exited with a code other than 0. Contains the pod's name, and how the sidecar has ended.
    Exited(String, String),
}

impl Canary {
    pub fn new(id: SidecarId, connection: u64, may_ignore: bool, now: Uptime) -> Self {
        Self { id, connection, since: now, lost: None, may_ignore, read: None }
    }

    /// Whether the pods of the canary's app are to be read now, which is every 2 s while `lost` or `may_ignore` is set.
    pub fn take_read(&mut self, now: Uptime) -> bool {
        let is_due = (self.lost.is_some() || self.may_ignore) && self.read.is_none_or(|at| at + READ_EVERY <= now);
        self.read = is_due.then_some(now).or(self.read);
        is_due
    }

    /// Judges the canary by the `pods` of its app. `sent` is [`Canary::since`] in milliseconds since 1970.
    ///
    /// Behind a proxy, no pod has the canary's address, and then any of them may be the one.
    pub fn fate(&self, pods: &[AppPod], sent: u64, now: Uptime) -> Fate {
        let own = pods.iter().find(|pod| pod.is_at(self.id.address));
        let Some(lost) = self.lost else {
            return if own.is_some_and(AppPod::keeps_its_actor_store) { Fate::Unfit } else { Fate::Open };
        };
        let mut suspects = own.map_or(pods, std::slice::from_ref).iter().filter(|pod| !pod.is_deleted);
        let exit = suspects.clone().find_map(|pod| {
            // daprd exits with 0 when it is told to, as at the end of a Job.
            let exit = pod.exit.as_ref().filter(|exit| exit.exit_code != 0)?;
            let is_down = own.is_some() && !pod.runs_sidecar;
            let at = exit.finished_at.and_then(|at| u64::try_from(at.as_millisecond()).ok());
            (is_down || at.is_some_and(|at| at + CLOCK_ERROR >= sent))
                .then(|| Fate::Exited(pod.name.clone(), exit.to_string()))
        });
        let has_left = match suspects.next() {
            None => true,
            // A sidecar that is not ready may still be shutting down.
            Some(pod) if own.is_some() && pod.runs_sidecar && !pod.has_ready_sidecar => false,
            Some(_) => lost + EXIT_REPORTED <= now,
        };
        exit.unwrap_or(if has_left { Fate::Unfit } else { Fate::Open })
    }
}
