//! The state of one Dapr resource in the index of its namespace.
//!
//! An [`Entry`] holds the object as the API server stores it, the result of filling in its Secrets, and the version
//! that was last *announced*, which means published to the update streams of sidecars. It compares these to decide
//! whether a change needs an event. The *first list* is the operator's initial list of a kind from the API server.

use std::sync::Arc;

use bytes::Bytes;
use identity::AppId;

use super::object_version::ObjectVersion;
use super::old_versions::{self, Memory};
use super::revision::Revision;
use crate::core::Uptime;
use crate::core::api_kind::{ApiKind, Served as _};
use crate::core::encoding::object::{Object, Unreadable};
use crate::core::encoding::template::{MissingValue, Rendered};
use crate::core::reporting::object_problem::{ObjectProblem, ProblemReport};

/// How far the object's references to Secrets are resolved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum State {
    /// Every reference is resolved, or needs no value.
    Whole(Arc<ObjectVersion>),
    /// The values of some Secrets are missing. The version has those references unresolved.
    Partial(Arc<ObjectVersion>),
    /// A Secret has not been looked up yet.
    Waiting,
    /// The object cannot be served, because a value that it requires is missing. Contains the reason.
    Refused(Arc<str>),
}

/// The version of an object that was last published to the update streams of sidecars. A Component counts as announced
/// when its trial begins, although most running sidecars get it only after that trial.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Announced {
    /// The object was created after the first list, and no version of it was published yet.
    Never,
    /// This process has published no version, but the object was in the first list. So sidecars may have it from
    /// another replica or an earlier process of the operator.
    ByOthers(Arc<Object>),
    /// This process has published this version, or took it as the current one without needing an event.
    Version(Arc<ObjectVersion>),
}

/// A change of the version that sidecars should have. The index turns it into an event for each affected app.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transition {
    /// The version that was sent last.
    pub old: Option<Arc<ObjectVersion>>,
    /// Set only for deletions: the stored object without the values of its Secrets. An app that never got an event may
    /// have received the object in this form in a list, and then needs the deletion too.
    pub listed: Option<Arc<ObjectVersion>>,
    /// The version that sidecars should have now; `None` for a deletion.
    pub new: Option<Arc<ObjectVersion>>,
    /// Set if the scopes have shrunk while the object's references to Secrets are not all resolved. Then the apps that
    /// left the scopes get a deletion, and the others no event.
    pub withdraws_only: bool,
}

#[derive(Debug)]
pub struct Entry {
    /// The last version of the stored object that could be parsed.
    pub object: Arc<Object>,
    pub state: State,
    pub announced: Announced,
    /// Identifies this state of the object on all replicas. That of a Component changes only while `is_complete` holds.
    pub revision: Revision,
    /// Why the currently stored version cannot be parsed, if it cannot.
    unreadable: Option<Arc<str>>,
    /// A reference to a Secret that has no current value, if there is one.
    missing_value: Option<MissingValue>,
    /// The last reported problem.
    reported: Option<ObjectProblem>,
    pub reported_at: Uptime,
    /// When a new version was last published to the streams; zero if the object is unchanged since the first list.
    pub changed_at: Uptime,
    /// `resourceVersion` of the stored object. It is updated even if that version is unreadable.
    pub resource_version: String,
    /// The namespace's counter of memory, to which each version of this object is added.
    memory: Memory,
}

/// The readable part of a stored object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reading {
    /// The object without its unreadable fields; `None` if nothing of it can be used.
    pub object: Option<Object>,
    /// Why the object cannot be read in full.
    pub unreadable: Option<Arc<str>>,
}

impl From<Result<Object, Unreadable>> for Reading {
    fn from(read: Result<Object, Unreadable>) -> Self {
        match read {
            Ok(object) => Self { object: Some(object), unreadable: None },
            Err(error) => Self { object: error.rest.map(|rest| *rest), unreadable: Some(error.reason.into()) },
        }
    }
}

impl Entry {
    /// Creates an entry that still has to be rendered. `is_older` says that the object was in the first list, so that
    /// sidecars may already have it.
    pub fn new(object: Object, unreadable: Option<Arc<str>>, is_older: bool, memory: &Memory) -> Self {
        let object = counted(object, memory);
        Self {
            announced: if is_older { Announced::ByOthers(Arc::clone(&object)) } else { Announced::Never },
            revision: Revision::new(&object.uid, 0, []),
            resource_version: object.resource_version.clone(),
            object,
            state: State::Waiting,
            unreadable,
            missing_value: None,
            reported: None,
            reported_at: Uptime::ZERO,
            changed_at: Uptime::ZERO,
            memory: memory.clone(),
        }
    }

    pub fn replace(&mut self, object: Object) {
        self.resource_version.clone_from(&object.resource_version);
        self.object = counted(object, &self.memory);
        self.unreadable = None;
    }

    /// Records that the stored version cannot be parsed. The last readable version is still served.
    pub fn set_unreadable(&mut self, resource_version: &str, reason: Arc<str>) {
        resource_version.clone_into(&mut self.resource_version);
        self.unreadable = Some(reason);
    }

    pub fn is_unreadable(&self) -> bool {
        self.unreadable.is_some()
    }

    /// Stores the result of filling the object's template with the values of Secrets. Returns the transition to
    /// publish, or `None` if sidecars need no event.
    pub fn set_rendered(&mut self, kind: ApiKind, rendered: Rendered) -> Option<Transition> {
        let was_incomplete = matches!(self.state, State::Partial(_) | State::Whole(_)) && !self.is_complete();
        let (state, missing_value) = match rendered {
            Rendered::Whole(json, missing_value) => (State::Whole(self.version(json)), missing_value),
            Rendered::Partial(json, missing_value) => {
                (State::Partial(self.new_version(&self.object, json)), Some(missing_value))
            }
            Rendered::Waiting => (State::Waiting, None),
            Rendered::Refused(reason, missing_value) => (State::Refused(reason.into()), Some(missing_value)),
        };
        (self.state, self.missing_value) = (state, missing_value);
        match &self.state {
            State::Whole(version) => {
                let version = Arc::clone(version);
                self.announce(kind, version, was_incomplete)
            }
            State::Partial(_) | State::Waiting | State::Refused(_) => self.withdraw(),
        }
    }

    fn new_version(&self, object: &Arc<Object>, json: Bytes) -> Arc<ObjectVersion> {
        ObjectVersion::new(object, self.memory.count(json))
    }

    /// Returns the version for the fully resolved `json`. Reuses the current version if neither the object nor the JSON
    /// has changed.
    fn version(&self, json: Bytes) -> Arc<ObjectVersion> {
        match &self.state {
            State::Whole(version) if Arc::ptr_eq(&version.object, &self.object) && version.json == json => {
                Arc::clone(version)
            }
            _ => self.new_version(&self.object, json),
        }
    }

    /// Records `new`, a fully resolved version, as announced. Returns a transition if the object is new, if more than
    /// its metadata has changed, or if a Secret was rotated or has become available and the kind pushes rotated
    /// Secrets. For kinds that sidecars poll, an unchanged object from the first list is not announced while a
    /// referenced key is missing.
    ///
    /// `was_incomplete` says that the object was served before, but [`Entry::is_complete`] was false.
    fn announce(&mut self, kind: ApiKind, new: Arc<ObjectVersion>, was_incomplete: bool) -> Option<Transition> {
        let lacks_key = self.missing_value.is_some();
        let announced = std::mem::replace(&mut self.announced, Announced::Version(Arc::clone(&new)));
        let (old, is_news) = match announced {
            Announced::Never => (None, true),
            // A referenced key is missing, but another operator process may have sent its value before it was removed
            // from the Secret. Announcing this version would take that value away from sidecars.
            Announced::ByOthers(object) if lacks_key && !kind.is_remembered() && object.has_same_spec(&new.object) => {
                self.announced = Announced::ByOthers(object);
                return None;
            }
            Announced::ByOthers(object) => {
                let is_completed = was_incomplete && kind.pushes_rotated_secrets();
                let is_news = is_completed || !object.has_same_spec(&new.object);
                (Some(self.new_version(&object, object.template.unresolved())), is_news)
            }
            Announced::Version(old) if Arc::ptr_eq(&old, &new) => return None,
            Announced::Version(old) => {
                let is_change = !old.object.has_same_spec(&new.object) || new.object.resource_version.is_empty();
                let is_rotation = old.object.resource_version == new.object.resource_version && old.json != new.json;
                let is_news = is_change || old.scopes != new.scopes || is_rotation && kind.pushes_rotated_secrets();
                (Some(old), is_news)
            }
        };
        is_news.then_some(Transition { old, listed: None, new: Some(new), withdraws_only: false })
    }

    /// Handles an object whose references are not all resolved. Sidecars keep the version that they have, but apps that
    /// have left the scopes lose the object at once. Returns a transition only if there are such apps.
    fn withdraw(&mut self) -> Option<Transition> {
        let old = match &self.announced {
            Announced::Never => return None,
            Announced::ByOthers(object) => self.new_version(object, object.template.unresolved()),
            Announced::Version(version) => Arc::clone(version),
        };
        let scopes = old.scopes.and(&self.object.scopes);
        if scopes == old.scopes {
            return None;
        }
        let new = Arc::new(ObjectVersion { scopes: scopes.clone(), ..(*old).clone() });
        match &mut self.announced {
            Announced::Version(announced) => *announced = Arc::clone(&new),
            Announced::ByOthers(object) => *object = Arc::new(Object { scopes, ..(**object).clone() }),
            Announced::Never => {}
        }
        Some(Transition { old: Some(old), listed: None, new: Some(new), withdraws_only: true })
    }

    pub fn delete(self) -> Transition {
        let old = match &self.announced {
            Announced::Version(version) => Some(Arc::clone(version)),
            Announced::ByOthers(object) => Some(self.new_version(object, object.template.unresolved())),
            Announced::Never => None,
        };
        let listed = self.new_version(&self.object, self.object.template.unresolved());
        Transition { old, listed: Some(listed), new: None, withdraws_only: false }
    }

    /// Whether all sidecars in scope should have the current version. False while references are unresolved. Also false
    /// if a referenced key has been missing since the first list, because another operator process may have sent its
    /// value.
    pub fn is_complete(&self) -> bool {
        matches!(self.state, State::Whole(_)) && self.announced_version().is_some()
    }

    /// The version that this process announced last; `None` if it has announced none.
    pub fn announced_version(&self) -> Option<&Arc<ObjectVersion>> {
        match &self.announced {
            Announced::Version(version) => Some(version),
            Announced::Never | Announced::ByOthers(_) => None,
        }
    }

    /// The version that this process announced last, if `app` is in its scopes.
    pub fn announced_to(&self, app: &AppId) -> Option<&Arc<ObjectVersion>> {
        self.announced_version().filter(|version| version.scopes.include(app))
    }

    /// The versions that the entry holds: the current one, and the last announced one if that differs.
    pub fn versions(&self) -> impl Iterator<Item = &Arc<ObjectVersion>> {
        let current = match &self.state {
            State::Whole(version) | State::Partial(version) => Some(version),
            State::Waiting | State::Refused(_) => None,
        };
        let is_other = move |announced: &&Arc<ObjectVersion>| current.is_none_or(|own| !Arc::ptr_eq(own, announced));
        current.into_iter().chain(self.announced_version().filter(is_other))
    }

    /// Bytes of memory used by [`Entry::versions`] and by the object's variants for particular releases of daprd.
    pub fn size(&self) -> usize {
        let versions = self.versions().map(|version| &version.json);
        versions.chain(self.object.forms.iter().map(|form| &form.json)).map(old_versions::size).sum()
    }

    /// Whether `app` is in the object's scopes.
    pub fn is_for(&self, app: &AppId) -> bool {
        self.object.scopes.include(app)
    }

    pub fn problem(&self) -> Option<ObjectProblem> {
        let unreadable = self.unreadable.as_ref().map(|reason| ObjectProblem::Unreadable(Arc::clone(reason)));
        let invalid = || self.object.invalid.clone().map(ObjectProblem::InvalidPolicy);
        let newer = || self.object.unresolved_field.clone().map(ObjectProblem::SecretInNewerField);
        unreadable.or_else(|| self.missing_value.clone().map(ObjectProblem::Unresolved)).or_else(invalid).or_else(newer)
    }

    /// Returns a report if the object's problem has changed since the last report, and remembers it. The end of a
    /// problem is not reported while a Secret is still being looked up.
    pub fn report(&mut self, kind: ApiKind, now: Uptime) -> Option<ProblemReport> {
        let problem = self.problem();
        if problem == self.reported || (problem.is_none() && self.state == State::Waiting) {
            return None;
        }
        self.reported.clone_from(&problem);
        self.reported_at = now;
        Some(ProblemReport { kind, key: self.object.key.clone(), uid: self.object.uid.clone(), problem })
    }
}

/// Adds the object's variants for particular releases of daprd to the counter `memory`.
fn counted(mut object: Object, memory: &Memory) -> Arc<Object> {
    for form in &mut object.forms {
        form.json = memory.count(std::mem::take(&mut form.json));
    }
    Arc::new(object)
}
