//! Problems with objects, to be reported to their owners.

use std::sync::Arc;

use identity::AppId;

use super::api_kind::ApiKind;
use super::object::ObjectKey;
use super::sidecar_version::SidecarVersion;
use super::template::MissingValue;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ObjectProblem {
    /// The stored object cannot be read. Names the field, what was found and what is allowed.
    Unreadable(Arc<str>),
    /// A reference to a Secret has no current value.
    Unresolved(MissingValue),
    /// Sidecars of 1.19 would skip this WorkflowAccessPolicy. Names the field, what was found and what is allowed.
    InvalidPolicy(Arc<str>),
    /// A sidecar was sent a WorkflowAccessPolicy without some grants. `reason` concerns the first of them.
    Withheld { app_id: AppId, version: SidecarVersion, reason: Arc<str> },
}

/// A new problem with an object, or the end of one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProblemReport {
    pub kind: ApiKind,
    pub key: ObjectKey,
    /// Empty if it cannot be read.
    pub uid: String,
    /// `None`: the last reported problem is solved.
    pub problem: Option<ObjectProblem>,
}
