//! Gives a sidecar the variant (*form*) of each WorkflowAccessPolicy that its release of daprd can enforce.
//!
//! There is one [`Policies`] for each connection. The sidecar's version is looked up from its pod only if a policy has
//! several forms. A connection belongs to one process, so a version that was found stays valid for the whole
//! connection. One lock guards the state, and is never held across an await.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::core::api_kind::ApiKind;
use crate::core::distribution::app_pod;
use crate::core::distribution::index::Caller;
use crate::core::distribution::object_version::{Change, Event, ObjectVersion};
use crate::core::distribution::sidecar_version::{self, SidecarVersion};
use crate::core::reporting::object_problem::{ObjectProblem, ProblemReport};
use crate::pod_reader::{PodReader, PodsUnreadable, Search};
use crate::resource_store::ResourceStore;

pub struct Policies {
    store: Arc<ResourceStore>,
    pods: PodReader,
    caller: Caller,
    state: Mutex<State>,
}

struct State {
    version: SidecarVersion,
    /// For each policy by name, the last reported reason for withholding a grant, so that the sidecar's polls do not
    /// repeat the report.
    reported: HashMap<String, Arc<str>>,
}

impl Policies {
    pub fn new(store: Arc<ResourceStore>, pods: PodReader, caller: Caller, user_agent: &str) -> Self {
        let is_old = sidecar_version::is_before_1_19(user_agent);
        let version = if is_old { SidecarVersion::V1_18 } else { SidecarVersion::Unknown };
        Self { store, pods, caller, state: Mutex::new(State { version, reported: HashMap::new() }) }
    }

    /// Returns the JSON of each policy in the form for this sidecar. Fails if the sidecar's version is needed and its
    /// pods cannot be read. A running sidecar then keeps the grants that it has, and a starting one asks again.
    pub async fn list(&self, policies: &[Arc<ObjectVersion>]) -> Result<Vec<Bytes>, PodsUnreadable> {
        if policies.iter().any(|policy| !policy.object.forms.is_empty()) {
            self.look_up().await?;
        }
        self.state.lock().reported.retain(|name, _| policies.iter().any(|policy| policy.name() == name));
        Ok(policies.iter().map(|policy| self.form_of(policy)).collect())
    }

    /// Rewrites an event to carry the policy's form for this sidecar. A change may revoke a grant, so the event is sent
    /// even if the version cannot be looked up, in the form for an unknown version. The sidecar's next poll restores
    /// any grants that this withholds needlessly.
    pub async fn event(self: Arc<Self>, event: Event) -> Event {
        let json = if event.change == Change::Deleted {
            event.version.json_for(SidecarVersion::Unknown)
        } else {
            let _stays_unknown = self.look_up().await;
            self.form_of(&event.version)
        };
        Event { version: Arc::new(ObjectVersion { json, ..(*event.version).clone() }), ..event }
    }

    /// Determines the sidecar's version from the image tag in its pod, unless the version is already known.
    async fn look_up(&self) -> Result<(), PodsUnreadable> {
        if self.state.lock().version != SidecarVersion::Unknown {
            return Ok(());
        }
        let (app, address) = (self.caller.app(), self.caller.sidecar.address);
        let mut pods = self.pods.of_app(&app, Search::Injected).await?.to_vec();
        if !pods.iter().any(|pod| pod.is_at(address)) {
            let others = self.pods.of_app(&app, Search::NotInjected).await?;
            pods.retain(|pod| others.iter().all(|other| other.name != pod.name));
            pods.extend_from_slice(&others);
        }
        let watched = self.store.pods_of(&self.caller).unwrap_or(usize::MAX);
        self.state.lock().version = app_pod::version_at(address, &pods, watched);
        Ok(())
    }

    /// Returns the policy's JSON for this sidecar. If that form lacks a grant, reports this once as a problem, unless
    /// an annotation of the policy suppresses the report.
    fn form_of(&self, policy: &ObjectVersion) -> Bytes {
        let mut state = self.state.lock();
        let (version, object) = (state.version, &policy.object);
        match object.form(version).and_then(|form| form.withheld.as_ref()) {
            None => drop(state.reported.remove(policy.name())),
            Some(reason) if state.reported.get(policy.name()) == Some(reason) => {}
            Some(reason) => {
                let (kind, app_id) = (ApiKind::WorkflowAccessPolicy, self.caller.sidecar.app_id.clone());
                let problem = ObjectProblem::Withheld { app_id, version, reason: Arc::clone(reason) };
                if !self.store.manifests.get(kind, &object.key).is_some_and(|manifest| manifest.suppresses(&problem)) {
                    state.reported.insert(policy.name().to_owned(), Arc::clone(reason));
                    let (key, uid) = (object.key.clone(), object.uid.clone());
                    self.store.report(ProblemReport { kind, key, uid, problem: Some(problem) });
                }
            }
        }
        policy.json_for(version)
    }
}
