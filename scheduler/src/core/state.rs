//! The replicated state: all jobs, how they are encoded as key-value rows, and how they are read. Start reading at
//! `jobs`.

pub mod encoding;
pub(crate) mod idempotency;
pub(crate) mod job_view;
pub(crate) mod jobs;
pub mod layout;
pub(crate) mod readable_rows;
pub(crate) mod rows;
pub(crate) mod shared_map;
pub(crate) mod sizes;
