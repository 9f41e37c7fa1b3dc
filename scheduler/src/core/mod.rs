//! The decisions of the scheduler, without I/O: records, events and the time go in, changes and commands come out.
//!
//! [`Jobs`] is the replicated state: every replica applies the same [`JobRecord`]s to it. [`Dispatcher`] runs only on
//! the leader and decides which job is delivered when, and on which stream. [`DeliveryTracker`] records the deliveries
//! on the streams of one replica. Start reading at [`Dispatcher::step`].

pub mod cluster;
mod delivery;
mod model;
mod now;
pub mod retention;
#[cfg(test)]
pub(crate) mod sample;
pub mod state;

pub use cluster::assignment::Assignment;
pub use cluster::authority::{
    Addresses, Authority, GONE_AFTER, HostList, Listed, Offer, OfferState, Presence, Sighting,
};
pub use cluster::clock_skew::{ClockNews, MAX_CLOCK_SKEW, Timekeeper};
pub use cluster::hosts::{Hosts, SentHosts};
pub use cluster::orphans::{Fate, Orphans};
pub use cluster::room::{Room, Space};
pub use delivery::arrivals::Arrivals;
pub use delivery::delivery_tracker::{DeliveryTracker, UnknownId};
pub use delivery::dispatcher::{Dispatcher, IMPORT_PAUSE, MAX_AT_ONCE, MAX_IN_FLIGHT, SIZE_AT_ONCE, Violation, WINDOW};
pub use delivery::event::{Command, Event};
pub use delivery::fair_queue::FairQueue;
pub use delivery::given_up::{GivenUp, GivenUpTick};
pub use delivery::limiter::LimitState;
pub use delivery::stall_detector::{QueueState, ReadState, StallDetector};
pub use delivery::streams::{Limit, StreamId, Watch};
pub use delivery::undelivered::{Undelivered, Waiting};
pub use model::job::{Job, MAX_INLINE, PART, Spec, Trigger, Upload, UploadId, Version};
pub use model::key::{Destination, InvalidName, MAX_KEY_LENGTH, Recipients, Target};
pub use model::plan::{Begin, Counter, Outcome, Plan, Progress};
pub use model::request::{FailurePolicy, InvalidJob, MAX_TEXT_LENGTH, Request};
pub use model::reserved_types::{ForeignType, is_activity_result, workflow_destinations};
pub use model::selection::Selection;
pub use now::Now;
pub use schedule::{FieldError, Schedule, ScheduleError};
pub use state::idempotency::{RecentRequests, RequestId, SIDECARS_REPEAT, may_repeat};
pub use state::job_view::{JobView, Limited, Portion, Read};
pub use state::jobs::{AlreadyExists, Change, Existing, JobRecord, Jobs};
pub use state::readable_rows::readable_rows;
pub use state::rows::{Bytes, DiskError, Row, RowChange, RowTable, Rows, TableRows};
pub use state::sizes::{NoRoom, Quotas, Sizes};
