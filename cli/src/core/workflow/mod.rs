//! The results of `workflows` and `describe workflow`: the workflow instances that the apps' state stores and the
//! scheduler know, and what each unfinished one is waiting for. An instance is *stuck* if a fault keeps it from
//! continuing.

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
use instance::Standstill;
pub use status::Status;

/// How many levels of child workflows are followed to find out whether a parent waits for a stuck child.
pub const GENERATIONS: usize = 3;
/// Max number of additional child instances that are read per level for that purpose.
const CHILDREN: usize = 20;

#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Workflows {
    pub read_at: Timestamp,
    /// The instances. After `sort`, the stuck ones come first, then the other unfinished ones, the failed ones and the
    /// rest, with the newest first in each group.
    #[serde(rename = "workflows")]
    pub instances: Vec<Instance>,
    /// Sentences about what could not be read.
    pub not_known: Vec<String>,
}

/// Selects which instances to show. An instance whose name or age is not known does not pass a filter on that property.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// The statuses to show; empty for all.
    pub statuses: Vec<Status>,
    pub name: Option<String>,
    pub older_than: SignedDuration,
    pub is_stuck: bool,
}

impl Filter {
    /// Whether the instance passes all filters except `is_stuck`, which can be applied only after its history has been
    /// read.
    pub fn may_accept(&self, instance: &Instance, now: Timestamp) -> bool {
        let is_old = instance.created.is_some_and(|created| now.duration_since(created) >= self.older_than);
        (self.statuses.is_empty() || self.statuses.contains(&instance.status))
            && (self.name.is_none() || self.name == instance.name)
            && (self.older_than.is_zero() || is_old)
    }
}

impl Workflows {
    /// The child workflows that have not been read yet, and for which a parent that is not itself stuck is waiting.
    /// Each is given as namespace, app ID and instance ID, and there are at most `CHILDREN`.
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

    /// Gives each parent the cause of a child that holds it up, through `GENERATIONS` levels. `missing` are the
    /// children that do not exist in their state stores. A parent that is suspended or already stuck keeps its own
    /// cause.
    pub fn blame_children(&mut self, missing: &[[String; 3]]) {
        let lost =
            missing.iter().map(|key| (key.clone(), Standstill::lost(&format!("its child {} does not exist", key[2]))));
        for _ in 0..GENERATIONS {
            let key = |one: &Instance| [&one.namespace, &one.app_id, &one.id].map(Clone::clone);
            let causes = self.instances.iter().filter_map(|one| Some((key(one), one.as_child(self.read_at)?)));
            let causes: HashMap<_, _> = causes.chain(lost.clone()).collect();
            for parent in self.instances.iter_mut().filter(|one| !one.is_stuck() && one.status != Status::Suspended) {
                let keys = parent.children.iter().map(|(app_id, id)| [&parent.namespace, app_id, id].map(Clone::clone));
                let found = keys.filter_map(|key| causes.get(&key)).max_by_key(|cause| cause.is_stuck).cloned();
                parent.standstill = found.or(parent.standstill.take());
                parent.advise_new_start();
            }
        }
    }

    pub fn sort(&mut self) {
        let group = |one: &Instance| (!one.is_stuck(), one.status.has_ended(), one.status != Status::Failed);
        self.instances.sort_by_key(|one| (group(one), std::cmp::Reverse(one.created)));
    }
}
