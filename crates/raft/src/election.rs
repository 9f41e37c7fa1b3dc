//! Who leads: when a member may stand or vote, how a leader proves that it still leads, and how it transfers its
//! leadership. openraft counts the votes. Start reading at `leadership`.

pub mod abstention;
pub mod campaign;
pub mod leadership;
pub mod leadership_transfer;
pub mod liveness;
pub mod pre_vote;
pub mod write_gate;
