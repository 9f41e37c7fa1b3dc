//! The output of a namespace's index. The index does no I/O, so each input returns the work that the caller has to do.

use std::collections::BTreeSet;

use crate::core::Uptime;
use crate::core::api_kind::ApiKind;
use crate::core::distribution::object_version::Event;
use crate::core::distribution::sidecars::StreamId;
use crate::core::reporting::object_problem::ProblemReport;

/// What the caller must do after an input.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// Events to put into the queues of the given update streams.
    pub events: Vec<(StreamId, Event)>,
    /// Names of Secrets to fetch.
    pub wanted: BTreeSet<String>,
    /// Names of Secrets that no object refers to any more.
    pub released: BTreeSet<String>,
    /// Problems of objects that have appeared or ended.
    pub reports: Vec<ProblemReport>,
    /// Kinds whose blocked gRPC calls must be woken, because the index may now be able to answer them.
    pub wakes: BTreeSet<ApiKind>,
    /// The time of the input, with which the events are stamped.
    pub(super) now: Uptime,
}

impl Effects {
    pub(super) fn at(now: Uptime) -> Self {
        Self { now, ..Self::default() }
    }
}
