//! `workflows` and `describe workflow`: the instances that an app's store and the scheduler know, and why one stands still.

pub mod history;
mod host;
mod instance;
mod standstill;
mod status;
mod steering;
#[cfg(test)]
mod tests;
mod view;
pub mod wire;

use std::collections::HashMap;

use jiff::{SignedDuration, Timestamp};
use serde::Serialize;

pub use history::Step;
pub use host::{Host, Hosts};
pub use instance::Instance;
pub use status::Status;

/// Generations of children whose causes count, and the children of each that are read only for that.
pub const GENERATIONS: usize = 3;
const CHILDREN: usize = 20;

#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Workflows {
    pub read_at: Timestamp,
    /// Those that are stuck come first, then the other unfinished ones, and in each group the newest.
    #[serde(rename = "workflows")]
    pub instances: Vec<Instance>,
    /// What could not be read, in sentences.
    pub not_known: Vec<String>,
}

/// Which instances to show. An instance whose name or age is not known passes no filter for it.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// Empty for all.
    pub statuses: Vec<Status>,
    pub name: Option<String>,
    pub older_than: SignedDuration,
    pub is_stuck: bool,
}

impl Filter {
    /// Without `is_stuck`, which needs the history.
    pub fn may_accept(&self, instance: &Instance, now: Timestamp) -> bool {
        let is_old = instance.created.is_some_and(|created| now.duration_since(created) >= self.older_than);
        (self.statuses.is_empty() || self.statuses.contains(&instance.status))
            && (self.name.is_none() || self.name == instance.name)
            && (self.older_than.is_zero() || is_old)
    }
}

impl Workflows {
    /// The namespace, the app and the ID of the children that were not read.
    pub fn unread_children(&self) -> Vec<[String; 3]> {
        let is_read = |key: &[String; 3]| {
            self.instances.iter().any(|one| [&one.namespace, &one.app_id, &one.id] == key.each_ref())
        };
        let waiting = self.instances.iter().filter(|one| !one.is_stuck());
        let children = waiting.flat_map(|one| {
            one.children.iter().take(CHILDREN).map(|(app_id, id)| [&one.namespace, app_id, id].map(Clone::clone))
        });
        children.filter(|key| !is_read(key)).take(CHILDREN).collect()
    }

    /// Gives each parent the cause of a child that is stuck.
    pub fn blame_children(&mut self) {
        for _ in 0..GENERATIONS {
            let stuck = self.instances.iter().filter(|one| one.is_stuck());
            let key = |one: &Instance| (one.namespace.clone(), (one.app_id.clone(), one.id.clone()));
            let causes: HashMap<_, _> = stuck.filter_map(|one| Some((key(one), one.standstill.clone()?))).collect();
            for parent in self.instances.iter_mut().filter(|one| !one.is_stuck() && one.status != Status::Suspended) {
                let found = parent
                    .children
                    .iter()
                    .find_map(|child| causes.get_key_value(&(parent.namespace.clone(), child.clone())));
                if let Some(((_, (_, child)), cause)) = found {
                    parent.wait_for(child, cause);
                }
            }
        }
    }

    pub fn sort(&mut self) {
        let group = |one: &Instance| (!one.is_stuck(), one.status.has_ended(), one.status != Status::Failed);
        self.instances.sort_by_key(|one| (group(one), std::cmp::Reverse(one.created)));
    }
}
