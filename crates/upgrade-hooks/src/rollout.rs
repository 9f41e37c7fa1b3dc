//! Decides which pods of a StatefulSet an upgrade hook replaces next.
//!
//! Each decision uses only the current pods and template, and no state from earlier steps. A rollback or another
//! upgrade may change the template at any time, and the old pods may then be the wanted ones again.

use k8s_openapi::api::core::v1::Pod;

/// Label in which Kubernetes records the revision of the template that a pod was created from.
pub const REVISION: &str = "controller-revision-hash";

#[derive(Debug)]
pub struct Rollout {
    /// Revision of the template.
    pub revision: String,
    /// The pods of other revisions, in the order of their names.
    pub outdated: Vec<Pod>,
    /// The pods of the template's revision.
    current: Vec<Pod>,
    /// The set's desired number of replicas.
    wanted: usize,
}

#[derive(Debug)]
pub enum Next<'a> {
    Wait,
    /// Replace this pod while the others serve.
    One(&'a Pod),
    /// Replace all outdated pods together.
    Rest,
    Done,
}

impl Rollout {
    pub fn new(revision: String, pods: Vec<Pod>, wanted: usize) -> Self {
        let is_current = |pod: &Pod| pod.metadata.labels.as_ref().and_then(|all| all.get(REVISION)) == Some(&revision);
        let (current, outdated) = pods.into_iter().partition(is_current);
        Self { revision, outdated, current, wanted }
    }

    fn ready(&self) -> usize {
        self.current.iter().filter(|pod| is_ready(pod)).count()
    }

    pub fn is_done(&self) -> bool {
        self.outdated.is_empty() && self.ready() >= self.wanted
    }

    /// The next step if all outdated pods are to be replaced at once. This is for old replicas that cannot form one
    /// cluster with the new ones.
    pub fn all_together(&self) -> Next<'_> {
        match self.outdated.iter().find(|pod| stays(pod)) {
            Some(_) => Next::Rest,
            None if self.is_done() => Next::Done,
            None => Next::Wait,
        }
    }

    /// The next step if one pod is to be replaced first, and the others only when a new pod is ready. If a pod is
    /// already missing or terminating, its replacement serves as that first one.
    pub fn one_first(&self) -> Next<'_> {
        if self.ready() > 0 || self.outdated.is_empty() {
            return self.all_together();
        }
        let is_untouched =
            self.current.is_empty() && self.outdated.len() >= self.wanted && self.outdated.iter().all(stays);
        // Prefer a pod that is not ready: while one is down, deleting another would lose the quorum.
        self.outdated.iter().max_by_key(|pod| !is_ready(pod)).filter(|_| is_untouched).map_or(Next::Wait, Next::One)
    }
}

/// Whether the pod is not terminating.
fn stays(pod: &Pod) -> bool {
    pod.metadata.deletion_timestamp.is_none()
}

fn is_ready(pod: &Pod) -> bool {
    stays(pod) && literals::pod::is_ready(pod)
}
