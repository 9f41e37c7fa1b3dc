//! Snapshots of the state: when one is made and the log is purged, and how one arrives from the leader. The transport
//! sends them.

pub mod compaction;
pub mod data;
pub mod incoming_checkpoint;
pub mod incoming_format_1;
