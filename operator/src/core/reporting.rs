//! Decides how the problems of a Dapr resource are reported to its owner: as warnings of `kubectl apply`, in the
//! resource's status, and as Kubernetes Events. Start reading at `review`.

pub mod advice;
pub mod apps;
pub mod condition;
pub mod manifest;
pub mod object_problem;
pub mod problem_events;
pub mod review;
pub mod status_queue;
