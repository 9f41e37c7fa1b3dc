//! The decisions of the scheduler, without I/O: records, events and the time go in, changes and commands come out.
//!
//! [`Jobs`] is the replicated state: every replica applies the same [`JobRecord`]s to it. [`Dispatcher`] runs only on
//! the leader and decides which job is delivered when, and on which stream. [`DeliveryTracker`] records the deliveries
//! on the streams of one replica. Start reading at [`Dispatcher::step`].

mod arrivals;
mod authority;
mod delivery_tracker;
mod dispatcher;
pub mod encoding;
mod event;
mod fair_queue;
mod given_up;
mod hosts;
mod idempotency;
mod job;
mod job_queues;
mod job_view;
mod jobs;
mod key;
pub mod layout;
mod limiter;
mod now;
mod orphans;
mod plan;
mod point_in_time;
mod readable_rows;
pub mod recovery;
mod request;
mod reserved_types;
mod room;
mod rows;
#[cfg(test)]
pub(crate) mod sample;
mod selection;
mod shared_map;
mod sizes;
mod stall_detector;
mod streams;
mod timekeeper;
mod undelivered;
mod way_back;

pub use arrivals::Arrivals;
pub use authority::{Addresses, Authority, GONE_AFTER, HostList, Listed, Offer, OfferState, Presence, Sighting};
pub use delivery_tracker::{DeliveryTracker, UnknownId};
pub use dispatcher::{Dispatcher, IMPORT_PAUSE, MAX_AT_ONCE, MOST_UNDER_WAY, SIZE_AT_ONCE, Violation, WINDOW};
pub use event::{Command, Event};
pub use fair_queue::FairQueue;
pub use given_up::{GivenUp, GivenUpTick};
pub use hosts::{Hosts, SentHosts};
pub use idempotency::{RecentRequests, RequestId, SIDECARS_REPEAT, may_repeat};
pub use job::{Job, MAX_INLINE, PART, Spec, Trigger, Upload, UploadId, Version};
pub use job_view::{JobView, Limited, Portion, Read};
pub use jobs::{AlreadyExists, Change, Existing, JobRecord, Jobs};
pub use key::{Audience, InvalidName, MAX_KEY_LENGTH, Recipients, Target};
pub use limiter::LimitState;
pub use now::Now;
pub use orphans::{Fate, Orphans};
pub use plan::{Begin, Counter, Outcome, Plan, Progress};
pub use readable_rows::readable_rows;
pub use request::{FailurePolicy, InvalidJob, MAX_TEXT_LENGTH, Request};
pub use reserved_types::{ForeignType, is_activity_result, workflow_audiences};
pub use room::{Room, Space};
pub use rows::{Bytes, DiskError, Row, RowChange, RowTable, Rows, TableRows};
pub use schedule::{FieldError, MAX_MISSED, Schedule, ScheduleError};
pub use selection::Selection;
pub use sizes::{NoRoom, Quotas, Sizes};
pub use stall_detector::{QueueState, ReadState, StallDetector};
pub use streams::{Limit, StreamId, Watch};
pub use timekeeper::{ClockNews, TOLERANCE, Timekeeper};
pub use undelivered::{Undelivered, Waiting};
pub use way_back::WayBack;
