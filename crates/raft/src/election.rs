//! Leader election: when a member may become a candidate or vote, how a leader maintains its lease, and how it
//! transfers leadership. openraft counts the votes. Start reading at `leadership`.

pub mod abstention;
pub mod campaign;
pub mod leadership;
pub mod leadership_transfer;
pub mod liveness;
pub mod pre_vote;
pub mod write_gate;
