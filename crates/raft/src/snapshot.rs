//! Snapshots of the state machine: when to take one and purge the log, and how to receive one from the leader. The
//! sending side is in `transport::network`.

pub mod compaction;
pub mod data;
pub mod incoming_checkpoint;
pub mod incoming_whole;
