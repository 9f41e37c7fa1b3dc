//! One instance of a workflow, and why it stands still.

use jiff::Timestamp;
use serde::Serialize;

use super::history::Step;
use super::host::{Gateway, Host};
use super::status::Status;
use super::{history, wire};

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Standstill {
    /// Such as `NoWorker`. It stays the same in later releases.
    pub reason: &'static str,
    /// Whether something is wrong. Otherwise the workflow waits as its code says.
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
    /// Of a workflow that has failed.
    pub error: Option<String>,
    /// `None` if it has ended, unless it cannot tell its parent.
    pub standstill: Option<Standstill>,
    /// `None` if it was not read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<Vec<Step>>,
    /// The app and the ID of each child for which it waits.
    #[serde(skip)]
    pub children: Vec<(String, String)>,
    #[serde(skip)]
    pub gateway: Option<Gateway>,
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
