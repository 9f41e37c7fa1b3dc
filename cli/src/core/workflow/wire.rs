//! Protobuf messages of daprd's workflow gRPC service `TaskHubSidecarService`, reduced to the fields that the plugin
//! uses.
//!
//! The messages for `GetWorkItems` are left out on purpose: a client that calls it becomes a workflow worker of the
//! app.

use prost::{Message, Oneof};
use prost_types::Timestamp;

#[derive(Clone, Message)]
pub struct ListRequest {
    #[prost(uint32, optional, tag = "2")]
    pub page_size: Option<u32>,
}

#[derive(Clone, Message)]
pub struct ListResponse {
    #[prost(string, repeated, tag = "1")]
    pub ids: Vec<String>,
    #[prost(string, tag = "2")]
    pub continuation: String,
}

/// The request of both `GetInstance` and `GetInstanceHistory`.
#[derive(Clone, Message)]
pub struct InstanceRequest {
    #[prost(string, tag = "1")]
    pub id: String,
    /// Whether to include inputs and outputs. daprd returns the failure details of a state only if this is set.
    #[prost(bool, tag = "2")]
    pub with_payloads: bool,
}

#[derive(Clone, Message)]
pub struct InstanceResponse {
    /// `None` if the instance does not exist.
    #[prost(message, optional, tag = "2")]
    pub state: Option<State>,
}

#[derive(Clone, Message)]
pub struct State {
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(int32, tag = "4")]
    pub status: i32,
    #[prost(message, optional, tag = "6")]
    pub created: Option<Timestamp>,
    #[prost(message, optional, tag = "7")]
    pub updated: Option<Timestamp>,
    #[prost(message, optional, tag = "11")]
    pub failure: Option<Failure>,
}

#[derive(Clone, Message)]
pub struct Failure {
    #[prost(string, tag = "1")]
    pub kind: String,
    #[prost(string, tag = "2")]
    pub message: String,
}

#[derive(Clone, Message)]
pub struct HistoryResponse {
    #[prost(message, repeated, tag = "1")]
    pub events: Vec<Event>,
}

#[derive(Clone, Message)]
pub struct Event {
    /// The ID by which later events refer to this one, in their field `of`.
    #[prost(int32, tag = "1")]
    pub id: i32,
    #[prost(message, optional, tag = "2")]
    pub time: Option<Timestamp>,
    #[prost(message, optional, tag = "30")]
    pub router: Option<Router>,
    #[prost(oneof = "What", tags = "3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 17, 21, 22, 31")]
    pub what: Option<What>,
}

#[derive(Clone, Message)]
pub struct Router {
    #[prost(string, optional, tag = "2")]
    pub target_app: Option<String>,
}

#[derive(Clone, Oneof)]
pub enum What {
    #[prost(message, tag = "3")]
    Started(Call),
    #[prost(message, tag = "4")]
    Ended(End),
    #[prost(message, tag = "5")]
    Terminated(()),
    #[prost(message, tag = "6")]
    ActivityScheduled(Call),
    #[prost(message, tag = "7")]
    ActivityCompleted(Completed),
    #[prost(message, tag = "8")]
    ActivityFailed(Failed),
    #[prost(message, tag = "9")]
    ChildCreated(Child),
    #[prost(message, tag = "10")]
    ChildCompleted(Completed),
    #[prost(message, tag = "11")]
    ChildFailed(Failed),
    #[prost(message, tag = "12")]
    TimerCreated(Timer),
    #[prost(message, tag = "13")]
    TimerFired(Fired),
    #[prost(message, tag = "17")]
    Raised(Raised),
    #[prost(message, tag = "21")]
    Suspended(()),
    #[prost(message, tag = "22")]
    Resumed(()),
    #[prost(message, tag = "31")]
    Stalled(Stall),
}

#[derive(Clone, Message)]
pub struct Call {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, optional, tag = "3")]
    pub input: Option<String>,
}

#[derive(Clone, Message)]
pub struct End {
    #[prost(int32, tag = "1")]
    pub status: i32,
    #[prost(message, optional, tag = "2")]
    pub output: Option<String>,
    #[prost(message, optional, tag = "3")]
    pub failure: Option<Failure>,
}

#[derive(Clone, Message)]
pub struct Completed {
    #[prost(int32, tag = "1")]
    pub of: i32,
    #[prost(message, optional, tag = "2")]
    pub output: Option<String>,
}

#[derive(Clone, Message)]
pub struct Failed {
    #[prost(int32, tag = "1")]
    pub of: i32,
    #[prost(message, optional, tag = "2")]
    pub failure: Option<Failure>,
}

#[derive(Clone, Message)]
pub struct Child {
    #[prost(string, tag = "1")]
    pub instance: String,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(message, optional, tag = "4")]
    pub input: Option<String>,
}

#[derive(Clone, Message)]
pub struct Timer {
    #[prost(message, optional, tag = "1")]
    pub fires: Option<Timestamp>,
    #[prost(string, optional, tag = "2")]
    pub name: Option<String>,
    /// Set if the timer is the timeout of a wait for this external event. Only the SDKs for Dapr 1.18 and later set it.
    #[prost(message, optional, tag = "5")]
    pub event: Option<Raised>,
    /// Set if the timer is the backoff before the retry of an activity. Only the SDKs for Dapr 1.18 and later set it.
    #[prost(message, optional, tag = "6")]
    pub activity_retry: Option<()>,
    /// Like `activity_retry`, for the retry of a child workflow.
    #[prost(message, optional, tag = "7")]
    pub child_retry: Option<()>,
}

#[derive(Clone, Message)]
pub struct Fired {
    #[prost(int32, tag = "2")]
    pub of: i32,
}

#[derive(Clone, Message)]
pub struct Raised {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, optional, tag = "2")]
    pub input: Option<String>,
}

#[derive(Clone, Message)]
pub struct Stall {
    #[prost(int32, tag = "1")]
    pub reason: i32,
    #[prost(string, tag = "2")]
    pub description: String,
}
