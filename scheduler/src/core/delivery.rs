//! Decides which job is delivered when and on which stream, and tracks the results. Start reading at `dispatcher`.

pub mod arrivals;
pub mod delivery_tracker;
pub mod dispatcher;
pub mod event;
pub mod fair_queue;
pub mod given_up;
pub mod job_queues;
pub mod limiter;
pub mod stall_detector;
pub mod streams;
pub mod undelivered;
