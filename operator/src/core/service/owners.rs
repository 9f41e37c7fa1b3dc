//! Decides which workload owns the Service `<app id>-dapr`, and whether that Service must be created, updated or
//! deleted.
//!
//! A Dapr-enabled workload with a valid app id and selector *claims* the Service of its app id, and several may claim
//! the same one. A workload with replicas wins over one that is scaled to 0. Among equals, the current owner keeps the
//! Service, or else the oldest wins. The decision depends only on the workloads and on the owner named in the Service,
//! so all replicas of the operator reach the same one.
//!
//! A workload that becomes unreadable keeps its last claim.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{Claim, Mtls, Workload, WorkloadKey, WorkloadKind};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServiceKey {
    pub namespace: String,
    pub name: String,
}

impl std::fmt::Display for ServiceKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// The result of parsing a workload.
#[derive(Debug, Clone, PartialEq)]
pub enum Reading {
    Whole(Box<Workload>),
    Unreadable {
        key: WorkloadKey,
        uid: String,
        /// A message that names the invalid field, the value that was found, and what is allowed.
        problem: String,
    },
}

/// What the caller must do after a change.
#[derive(Debug, Default, PartialEq)]
pub struct Effects {
    /// The Services to reconcile.
    pub reconcile: BTreeSet<ServiceKey>,
    /// The workloads with a problem that has not been reported yet.
    pub refused: Vec<Refused>,
}

/// A workload that has Dapr enabled but cannot get a Service, for example because its app id is invalid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refused {
    pub key: WorkloadKey,
    pub uid: String,
    pub problem: String,
}

/// All workloads that claim a Service.
#[derive(Debug)]
pub struct Owners {
    /// The kinds of workloads that are reconciled, and for each whether its initial list has arrived.
    kinds: BTreeMap<WorkloadKind, bool>,
    claims: BTreeMap<WorkloadKey, (Workload, Claim)>,
    by_service: BTreeMap<ServiceKey, BTreeSet<WorkloadKey>>,
    problems: BTreeMap<WorkloadKey, String>,
}

impl Owners {
    /// Starts without any workloads. Only workloads of the given `kinds` can own a Service.
    pub fn new(kinds: &[WorkloadKind]) -> Self {
        Self {
            kinds: kinds.iter().map(|kind| (*kind, false)).collect(),
            claims: BTreeMap::new(),
            by_service: BTreeMap::new(),
            problems: BTreeMap::new(),
        }
    }

    pub fn apply(&mut self, reading: Reading) -> Effects {
        let mut effects = Effects::default();
        let (key, uid, problem) = match reading {
            Reading::Unreadable { key, uid, problem } => (key, uid, Some(problem)),
            Reading::Whole(workload) => {
                let (key, uid) = (workload.key.clone(), workload.uid.clone());
                let problem = match super::claim(&workload) {
                    Ok(Some(claim)) => {
                        self.add_claim(*workload, claim, &mut effects.reconcile);
                        None
                    }
                    Ok(None) => {
                        self.remove_claim(&key, &mut effects.reconcile);
                        None
                    }
                    Err(refusal) => {
                        self.remove_claim(&key, &mut effects.reconcile);
                        Some(refusal.to_string())
                    }
                };
                (key, uid, problem)
            }
        };
        let known = match &problem {
            Some(problem) => self.problems.insert(key.clone(), problem.clone()),
            None => self.problems.remove(&key),
        };
        if let Some(problem) = problem.filter(|problem| known.as_ref() != Some(problem)) {
            effects.refused.push(Refused { key, uid, problem });
        }
        effects
    }

    pub fn delete(&mut self, key: &WorkloadKey) -> Effects {
        let mut effects = Effects::default();
        self.problems.remove(key);
        self.remove_claim(key, &mut effects.reconcile);
        effects
    }

    /// Replaces all workloads of `kind` by the result of a list.
    pub fn reset(&mut self, kind: WorkloadKind, readings: Vec<Reading>) -> Effects {
        let present: BTreeSet<WorkloadKey> = readings
            .iter()
            .map(|reading| match reading {
                Reading::Whole(workload) => workload.key.clone(),
                Reading::Unreadable { key, .. } => key.clone(),
            })
            .collect();
        let known = self.claims.keys().chain(self.problems.keys());
        let gone: BTreeSet<WorkloadKey> =
            known.filter(|key| key.kind == kind && !present.contains(key)).cloned().collect();
        let mut all = Effects::default();
        let changes = gone.iter().map(|key| self.delete(key)).collect::<Vec<_>>();
        let changes = changes.into_iter().chain(readings.into_iter().map(|reading| self.apply(reading)));
        for effects in changes {
            all.reconcile.extend(effects.reconcile);
            all.refused.extend(effects.refused);
        }
        if self.kinds.insert(kind, true) != Some(true) {
            // Services whose owner is of this kind could not be decided until now.
            all.reconcile.extend(self.by_service.keys().cloned());
        }
        all
    }

    pub fn services(&self) -> impl Iterator<Item = &ServiceKey> {
        self.by_service.keys()
    }

    /// The workloads that claim `key`.
    pub fn candidates(&self, key: &ServiceKey) -> Candidates {
        let keys = self.by_service.get(key).into_iter().flatten();
        Candidates {
            service: key.clone(),
            claims: keys.filter_map(|key| self.claims.get(key).cloned()).collect(),
            kinds: self.kinds.clone(),
        }
    }

    /// Stores a workload's claim in place of its previous one. Adds the Services that this affects to `changed`.
    fn add_claim(&mut self, workload: Workload, claim: Claim, changed: &mut BTreeSet<ServiceKey>) {
        let key = workload.key.clone();
        if self.claims.get(&key).is_some_and(|(known, _)| *known == workload) {
            return;
        }
        self.remove_claim(&key, changed);
        let service = service_of(&workload, &claim);
        self.by_service.entry(service.clone()).or_default().insert(key.clone());
        self.claims.insert(key, (workload, claim));
        changed.insert(service);
    }

    fn remove_claim(&mut self, key: &WorkloadKey, changed: &mut BTreeSet<ServiceKey>) {
        let Some((workload, claim)) = self.claims.remove(key) else { return };
        let service = service_of(&workload, &claim);
        if let Some(keys) = self.by_service.get_mut(&service) {
            keys.remove(key);
            if keys.is_empty() {
                self.by_service.remove(&service);
            }
        }
        changed.insert(service);
    }
}

fn service_of(workload: &Workload, claim: &Claim) -> ServiceKey {
    ServiceKey { namespace: workload.key.namespace.clone(), name: super::service_name(&claim.app_id) }
}

/// The workloads that claim one Service.
#[derive(Debug, Clone)]
pub struct Candidates {
    pub service: ServiceKey,
    claims: Vec<(Workload, Claim)>,
    kinds: BTreeMap<WorkloadKind, bool>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Action {
    Keep,
    Create(Value),
    Replace(Value),
    /// No workload claims the Service. The caller deletes it after a delay, if a fresh read of this owner confirms
    /// that, and the Service selects no pod of its app.
    Orphaned(Owner),
}

#[derive(Debug, Clone, PartialEq)]
pub struct Decision {
    pub action: Action,
    pub owner: Option<Workload>,
    /// Workloads that claim the Service and do not own it.
    pub losers: Vec<Workload>,
}

/// The controller named in a Service's owner references.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Owner {
    pub key: WorkloadKey,
    pub uid: String,
}

impl Candidates {
    /// Chooses the owner of the Service, and the write that it needs. `present` is the Service as it exists now, if it
    /// does.
    pub fn decide(&self, present: Option<&Value>, mtls: Mtls) -> Decision {
        let keep = Decision { action: Action::Keep, owner: None, losers: Vec::new() };
        let owner = present.and_then(|present| self.owner_of(present));
        let is_known = |owner: &Owner| self.kinds.get(&owner.key.kind) == Some(&true);
        if !self.claims.is_empty() && !owner.as_ref().is_none_or(is_known) {
            // The owner may still claim the Service; its kind was not listed yet.
            return keep;
        }
        // A Service with a cluster IP and no owning workload was made by a user for their own sidecar. It cannot become
        // headless, so it is left alone.
        let address = present.and_then(|present| present["spec"]["clusterIP"].as_str());
        if owner.is_none() && !matches!(address, None | Some("" | "None")) {
            return keep;
        }
        let owner_uid = owner.as_ref().map(|owner| owner.uid.as_str());
        let rank = |(workload, _): &&(Workload, Claim)| {
            let is_owner = owner_uid == Some(workload.uid.as_str());
            (workload.replicas > 0, is_owner, Reverse(workload.created), Reverse(workload.key.clone()))
        };
        let Some((winner, claim)) = self.claims.iter().max_by_key(rank) else {
            let orphaned = owner.filter(|_| present.is_some_and(|present| self.is_ours(present)));
            return Decision { action: orphaned.map_or(Action::Keep, Action::Orphaned), ..keep };
        };
        let losers = self.claims.iter().map(|(workload, _)| workload).filter(|workload| workload.key != winner.key);
        Decision {
            action: action_for(present, winner, claim, mtls),
            owner: Some(winner.clone()),
            losers: losers.cloned().collect(),
        }
    }

    /// The workload that the Service's owner references name as its controller. `None` if there is none of a reconciled
    /// kind.
    fn owner_of(&self, service: &Value) -> Option<Owner> {
        let references = service["metadata"]["ownerReferences"].as_array()?;
        let reference = references.iter().find(|reference| reference["controller"] == true)?;
        let group = reference["apiVersion"].as_str()?.split_once('/')?.0;
        let kind = self.kinds.keys().find(|kind| reference["kind"] == kind.name() && group == kind.group())?;
        let text = |field: &str| reference[field].as_str().map(str::to_owned);
        let key = WorkloadKey { kind: *kind, namespace: self.service.namespace.clone(), name: text("name")? };
        Some(Owner { key, uid: text("uid")? })
    }

    /// Whether an operator, this one or upstream's, created the Service.
    fn is_ours(&self, present: &Value) -> bool {
        let meta = &present["metadata"];
        let app_id = super::app_id_of(&self.service.name);
        meta["labels"][super::LABEL] == "true"
            && meta["annotations"]["dapr.io/app-id"].as_str().is_some_and(|noted| Some(noted) == app_id)
    }
}

fn action_for(present: Option<&Value>, winner: &Workload, claim: &Claim, mtls: Mtls) -> Action {
    let Some(present) = present else {
        return Action::Create(super::new_service(winner, claim, mtls));
    };
    let mut wanted = present.clone();
    super::set_owned_fields(&mut wanted, winner, claim, mtls);
    if wanted == *present { Action::Keep } else { Action::Replace(wanted) }
}

/// Whether the workload no longer wants the Service: Dapr is disabled on it, or its app id changed. False for a
/// workload that is being deleted, because garbage collection removes its Service, and for one with an invalid app id
/// or selector.
pub fn has_given_up(workload: &Workload, service: &ServiceKey) -> bool {
    match super::claim(workload) {
        Ok(None) => !workload.is_deleted,
        Ok(Some(claim)) => service_of(workload, &claim) != *service,
        Err(_) => false,
    }
}
