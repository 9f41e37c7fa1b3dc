//! One object of the index: as stored, as resolved, and as last sent to streams.

use std::sync::Arc;

use bytes::Bytes;
use identity::AppId;

use super::object_version::ObjectVersion;
use super::old_versions::{self, Memory};
use crate::core::Uptime;
use crate::core::api_kind::{ApiKind, Served as _};
use crate::core::encoding::object::{Object, Unreadable};
use crate::core::encoding::template::{MissingValue, Rendered};
use crate::core::reporting::object_problem::{ObjectProblem, ProblemReport};

/// Whether the references to Secrets are resolved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum State {
    Whole(Arc<ObjectVersion>),
    /// Some values are missing and left unresolved.
    Partial(Arc<ObjectVersion>),
    /// A Secret has not been looked up yet.
    Waiting,
    /// The object cannot be served. With the reason.
    Refused(Arc<str>),
}

/// What streams were sent last.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Announced {
    Never,
    /// Not sent by this process. The object existed before the first list, so sidecars may have it from another
    /// operator.
    ByOthers(Arc<Object>),
    Version(Arc<ObjectVersion>),
}

/// A change of what sidecars should have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transition {
    /// The version that was sent last.
    pub old: Option<Arc<ObjectVersion>>,
    /// Set for deletions: apps that were never sent a version may have got this unresolved one in a list.
    pub listed: Option<Arc<ObjectVersion>>,
    /// `None` for a deletion.
    pub new: Option<Arc<ObjectVersion>>,
    /// Only apps that left the scopes are sent an event; nothing changed for the others.
    pub withdraws_only: bool,
}

#[derive(Debug)]
pub struct Entry {
    /// The last readable version.
    pub object: Arc<Object>,
    pub state: State,
    pub announced: Announced,
    unreadable: Option<Arc<str>>,
    missing_value: Option<MissingValue>,
    /// The last reported problem.
    reported: Option<ObjectProblem>,
    pub reported_at: Uptime,
    /// When streams were last sent a new version; zero if it is older than the first list.
    pub changed_at: Uptime,
    /// `resourceVersion` of the stored object, also if that cannot be read.
    pub resource_version: String,
    /// Counts all versions of the namespace.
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
    /// `is_older`: the object existed before the first list, so sidecars may know it.
    pub fn new(object: Object, unreadable: Option<Arc<str>>, is_older: bool, memory: &Memory) -> Self {
        let object = counted(object, memory);
        Self {
            announced: if is_older { Announced::ByOthers(Arc::clone(&object)) } else { Announced::Never },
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

    /// Keeps the last readable version.
    pub fn set_unreadable(&mut self, resource_version: &str, reason: Arc<str>) {
        resource_version.clone_into(&mut self.resource_version);
        self.unreadable = Some(reason);
    }

    pub fn is_unreadable(&self) -> bool {
        self.unreadable.is_some()
    }

    /// Takes a new result of rendering. Returns what streams are to be sent.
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

    /// Reuses the current version if nothing differs.
    fn version(&self, json: Bytes) -> Arc<ObjectVersion> {
        match &self.state {
            State::Whole(version) if Arc::ptr_eq(&version.object, &self.object) && version.json == json => {
                Arc::clone(version)
            }
            _ => self.new_version(&self.object, json),
        }
    }

    /// All references are resolved. Streams are sent the version if more than metadata changed, or if a Secret was
    /// rotated and the kind allows that.
    fn announce(&mut self, kind: ApiKind, new: Arc<ObjectVersion>, was_incomplete: bool) -> Option<Transition> {
        let lacks_key = self.missing_value.is_some();
        let announced = std::mem::replace(&mut self.announced, Announced::Version(Arc::clone(&new)));
        let (old, is_news) = match announced {
            Announced::Never => (None, true),
            // The other operator may have sent a value that was removed from the Secret since.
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

    /// Not all references are resolved. Sidecars keep what they have, but apps that left the scopes lose the object
    /// at once.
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

    /// Whether all sidecars in scope should have this version. False if references are unresolved, and if another
    /// operator may have sent a value that the Secret has lacked since the first list.
    pub fn is_complete(&self) -> bool {
        matches!(self.state, State::Whole(_)) && self.announced_version().is_some()
    }

    /// `None` if this process never sent one.
    pub fn announced_version(&self) -> Option<&Arc<ObjectVersion>> {
        match &self.announced {
            Announced::Version(version) => Some(version),
            Announced::Never | Announced::ByOthers(_) => None,
        }
    }

    pub fn announced_to(&self, app: &AppId) -> Option<&Arc<ObjectVersion>> {
        self.announced_version().filter(|version| version.scopes.include(app))
    }

    /// The versions that the entry itself needs.
    pub fn versions(&self) -> impl Iterator<Item = &Arc<ObjectVersion>> {
        let current = match &self.state {
            State::Whole(version) | State::Partial(version) => Some(version),
            State::Waiting | State::Refused(_) => None,
        };
        let is_other = move |announced: &&Arc<ObjectVersion>| current.is_none_or(|own| !Arc::ptr_eq(own, announced));
        current.into_iter().chain(self.announced_version().filter(is_other))
    }

    /// Memory of these versions.
    pub fn size(&self) -> usize {
        let versions = self.versions().map(|version| &version.json);
        versions.chain(self.object.forms.iter().map(|form| &form.json)).map(old_versions::size).sum()
    }

    pub fn is_for(&self, app: &AppId) -> bool {
        self.object.scopes.include(app)
    }

    pub fn problem(&self) -> Option<ObjectProblem> {
        let unreadable = self.unreadable.as_ref().map(|reason| ObjectProblem::Unreadable(Arc::clone(reason)));
        let invalid = || self.object.invalid.clone().map(ObjectProblem::InvalidPolicy);
        let newer = || self.object.unresolved_field.clone().map(ObjectProblem::SecretInNewerField);
        unreadable.or_else(|| self.missing_value.clone().map(ObjectProblem::Unresolved)).or_else(invalid).or_else(newer)
    }

    /// The current problem if it differs from the last reported one. Reports nothing while a Secret is being looked
    /// up.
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

fn counted(mut object: Object, memory: &Memory) -> Arc<Object> {
    for form in &mut object.forms {
        form.json = memory.count(std::mem::take(&mut form.json));
    }
    Arc::new(object)
}
