//! Selects jobs for lists and deletions.

use std::sync::Arc;

use super::job::Spec;
use super::key::{Destination, Recipients, Target};

/// Selects the jobs whose keys begin with `prefix`. The default selects all jobs.
///
/// Actor types and ids may contain the key separator, so the prefix of one target may also match the jobs of another.
/// The other two fields filter those out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    pub prefix: String,
    /// If set, selects only jobs for this app or actor type.
    pub destination: Option<Destination>,
    /// If set, selects only reminders for this actor.
    pub actor_id: Option<Arc<str>>,
}

impl Selection {
    /// The jobs of a target; without an actor id, those of all actors of the type.
    pub fn of(target: &Target) -> Self {
        let is_whole_type = target.actor_id.is_empty();
        let prefix = if is_whole_type { target.destination.prefix() } else { target.prefix() };
        let actor_id = (!is_whole_type).then(|| target.actor_id.clone());
        Self { prefix, destination: Some(target.destination.clone()), actor_id }
    }

    /// Restricts the selection to job names that begin with `name`. For a whole actor type, it matches actor ids.
    #[must_use]
    pub fn with_name_prefix(mut self, name: &str) -> Self {
        self.prefix += name;
        self
    }

    /// Selects the reminders of all actors of the target's type whose ids begin with the target's actor id. The app id
    /// or actor type must still match exactly, because a prefix of it would reach the jobs of other apps.
    pub fn with_id_prefix(target: &Target) -> Self {
        let prefix = target.destination.prefix() + &target.actor_id;
        Self { prefix, destination: Some(target.destination.clone()), actor_id: None }
    }

    /// Returns two selections that cover a whole namespace: the jobs of its apps, and the reminders of its actors.
    pub fn namespace(namespace: &Arc<str>) -> [Self; 2] {
        [Recipients::App("".into()), Recipients::ActorType("".into())].map(|recipients| {
            let mut prefix = Destination { namespace: namespace.clone(), recipients }.prefix();
            prefix.truncate(prefix.len() - 2);
            Self { prefix, destination: None, actor_id: None }
        })
    }

    /// Whether a job passes the filters for destination and actor id. The caller must already have matched the prefix.
    pub(in crate::core) fn includes(&self, spec: &Spec) -> bool {
        self.destination.as_ref().is_none_or(|destination| *destination == spec.target.destination)
            && self.actor_id.as_ref().is_none_or(|id| *id == spec.target.actor_id)
    }
}
