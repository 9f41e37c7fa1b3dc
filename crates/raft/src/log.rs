//! Persistent storage of a member's Raft log and vote, and the record of faults found in its files. Start reading at
//! `store`.

pub(crate) mod append;
pub(crate) mod faults;
pub(crate) mod store;
pub mod uncached;
