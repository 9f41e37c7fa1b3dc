//! Snapshots of the state: when one is made and the log is purged, and how one arrives from the leader. They are sent
//! by `transport::network`.

pub mod compaction;
pub mod data;
pub mod incoming_checkpoint;
pub mod incoming_format_1;
