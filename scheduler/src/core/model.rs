//! The data model of a job: the request for it, its key, and the plan of its ticks and retries. Start reading at `job`.

mod default_policy;
pub mod job;
pub mod key;
pub mod plan;
pub mod point_in_time;
pub mod request;
pub mod reserved_types;
pub mod selection;
