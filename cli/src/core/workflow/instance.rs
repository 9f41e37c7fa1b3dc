//! One instance of a workflow, with the explanation of what it is waiting for.

use jiff::Timestamp;
use serde::Serialize;

use super::history::Step;
use super::host::{Gateway, Host};
use super::status::Status;
use super::{history, wire};

/// Why an instance is not making progress at the moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Standstill {
    /// An identifier such as `NoWorker`. It is stable across releases.
    pub reason: &'static str,
    /// Whether a fault keeps the instance from continuing. Otherwise it is waiting normally, for example for a timer.
    pub is_stuck: bool,
    pub message: String,
    pub fix: Option<String>,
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
    /// The error message, if the workflow has failed.
    pub error: Option<String>,
    /// What the instance is waiting for. `None` if it has ended, unless it keeps failing to notify its parent of that.
    pub standstill: Option<Standstill>,
    /// The steps so far. `None` if the history was not read or not kept.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<Vec<Step>>,
    /// The app ID and the instance ID of each child workflow for which this instance is waiting.
    #[serde(skip)]
    pub children: Vec<(String, String)>,
    #[serde(skip)]
    pub gateway: Option<Gateway>,
}

impl Instance {
    /// Creates the instance from the state that the sidecar reported. `state` is `None` if the instance is known only
    /// from its reminders in the scheduler.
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
            children: Vec::new(),
            gateway: host.gateway.clone(),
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
