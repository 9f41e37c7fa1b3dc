//! Selects jobs for lists and deletions.

use std::sync::Arc;

use super::job::Spec;
use super::key::{Audience, Recipients, Target};

/// Jobs whose key has a prefix. Actor types and ids may contain the separator of keys, so the prefix of one target may
/// also match another one. The other fields exclude those. The default selects all jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    pub prefix: String,
    /// Only jobs for this audience.
    pub audience: Option<Audience>,
    /// Only jobs for this actor.
    pub actor_id: Option<Arc<str>>,
}

impl Selection {
    /// The jobs of a target; without an actor id, those of all actors of the type.
    pub fn of(target: &Target) -> Self {
        let is_whole_type = target.actor_id.is_empty();
        let prefix = if is_whole_type { target.audience.prefix() } else { target.prefix() };
        let actor_id = (!is_whole_type).then(|| target.actor_id.clone());
        Self { prefix, audience: Some(target.audience.clone()), actor_id }
    }

    /// Restricts the selection to names that begin with `name`.
    #[must_use]
    pub fn with_name_prefix(mut self, name: &str) -> Self {
        self.prefix += name;
        self
    }

    /// Reminders of all actors of the type whose id begins with that of `target`. An app id or an actor type is never
    /// a prefix, which would reach the jobs of other apps.
    pub fn with_id_prefix(target: &Target) -> Self {
        let prefix = target.audience.prefix() + &target.actor_id;
        Self { prefix, audience: Some(target.audience.clone()), actor_id: None }
    }

    /// Jobs of apps, and reminders of actors, in a namespace.
    pub fn namespace(namespace: &Arc<str>) -> [Self; 2] {
        [Recipients::App("".into()), Recipients::ActorType("".into())].map(|recipients| {
            let mut prefix = Audience { namespace: namespace.clone(), recipients }.prefix();
            prefix.truncate(prefix.len() - 2);
            Self { prefix, audience: None, actor_id: None }
        })
    }

    /// Whether a job whose key has the prefix is selected.
    pub(in crate::core) fn includes(&self, spec: &Spec) -> bool {
        self.audience.as_ref().is_none_or(|audience| *audience == spec.target.audience)
            && self.actor_id.as_ref().is_none_or(|id| *id == spec.target.actor_id)
    }
}
