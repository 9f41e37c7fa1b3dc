//! `workflows` and `describe workflow`: the instances that an app's store and the scheduler know, and why one stands still.

pub mod history;
mod host;
mod standstill;
#[cfg(test)]
mod tests;
mod view;
pub mod wire;

use clap::ValueEnum;
use jiff::{SignedDuration, Timestamp};
use serde::Serialize;

pub use history::Step;
pub use host::{Host, Hosts};
pub use standstill::Standstill;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "camelCase")]
pub enum Status {
    Running,
    Completed,
    ContinuedAsNew,
    Failed,
    Canceled,
    Terminated,
    Pending,
    Suspended,
    Stalled,
    /// Only the scheduler was read, which has work for it.
    Unfinished,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Instance {
    pub namespace: String,
    pub app_id: String,
    pub id: String,
    pub name: Option<String>,
    pub status: Status,
    pub created: Option<Timestamp>,
    pub updated: Option<Timestamp>,
    /// Of a workflow that has failed.
    pub error: Option<String>,
    /// `None` if it has ended.
    pub standstill: Option<Standstill>,
    /// `None` if it was not read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<Vec<Step>>,
}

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

impl Status {
    /// In the order of their numbers in the protocol.
    pub fn of(number: i32) -> Self {
        usize::try_from(number).ok().and_then(|at| Self::value_variants().get(at)).copied().unwrap_or(Self::Unfinished)
    }

    pub fn has_ended(self) -> bool {
        matches!(self, Self::Completed | Self::Failed | Self::Canceled | Self::Terminated)
    }
}

impl Instance {
    /// `state`: `None` if only the scheduler knows it.
    pub fn new(host: &Host, id: &str, state: Option<wire::State>) -> Self {
        let status = state.as_ref().map_or(Status::Unfinished, |state| Status::of(state.status));
        let state = state.unwrap_or_default();
        Self {
            namespace: host.namespace.clone(),
            app_id: host.app_id.clone(),
            id: id.into(),
            name: Some(state.name).filter(|name| !name.is_empty()),
            status,
            created: history::time(state.created),
            updated: history::time(state.updated),
            error: (status == Status::Failed).then(|| history::error(state.failure.as_ref())),
            standstill: None,
            history: None,
        }
    }

    pub fn is_stuck(&self) -> bool {
        self.standstill.as_ref().is_some_and(|standstill| standstill.is_stuck)
    }

    pub fn drop_payloads(&mut self) {
        for step in self.history.iter_mut().flatten() {
            (step.input, step.output) = (None, None);
        }
    }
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
