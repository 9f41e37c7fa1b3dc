//! What comes out of the index.

use std::collections::BTreeSet;

use crate::core::Uptime;
use crate::core::api_kind::ApiKind;
use crate::core::distribution::object_version::Event;
use crate::core::distribution::sidecars::StreamId;
use crate::core::reporting::object_problem::ProblemReport;

/// What the caller must do after an input.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// To be put into the queues of these streams.
    pub events: Vec<(StreamId, Event)>,
    /// Names of Secrets to fetch.
    pub wanted: BTreeSet<String>,
    /// Names of Secrets without any reference left.
    pub released: BTreeSet<String>,
    pub reports: Vec<ProblemReport>,
    /// Kinds for which waiting calls may now have an answer.
    pub wakes: BTreeSet<ApiKind>,
    pub(super) now: Uptime,
}

impl Effects {
    pub(super) fn at(now: Uptime) -> Self {
        Self { now, ..Self::default() }
    }
}
