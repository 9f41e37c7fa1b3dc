//! `workflows` and `describe workflow`: the instances that an app's store and the scheduler know, and why one stands still.

pub mod history;
mod host;
mod instance;
mod standstill;
mod status;
#[cfg(test)]
mod tests;
mod view;
pub mod wire;

use jiff::{SignedDuration, Timestamp};
use serde::Serialize;

pub use history::Step;
pub use host::{Host, Hosts};
pub use instance::Instance;
pub use status::Status;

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
    pub fn sort(&mut self) {
        let group = |one: &Instance| (!one.is_stuck(), one.status.has_ended(), one.status != Status::Failed);
        self.instances.sort_by_key(|one| (group(one), std::cmp::Reverse(one.created)));
    }
}
