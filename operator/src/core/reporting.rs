//! What the owner of a resource is told: warnings when it is applied, its status, and Events. Start reading at
//! `review`.

pub mod advice;
pub mod apps;
pub mod condition;
pub mod manifest;
pub mod object_problem;
pub mod problem_events;
pub mod review;
pub mod status_queue;
