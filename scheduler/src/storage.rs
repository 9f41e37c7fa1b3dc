//! A replica's copy of the jobs: the state machine that Raft replicates, its files, and the room on its
//! volume. Start reading at `replicated_state`.

pub(crate) mod ballast;
pub mod codec;
pub mod limits;
pub(crate) mod paths;
pub mod replicated_state;
pub(crate) mod symlinks;
pub mod upkeep;
pub mod volume;
