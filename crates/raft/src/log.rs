//! A member's log and vote on its disk, and the faults of their files. Start reading at `store`.

pub(crate) mod append;
pub(crate) mod faults;
pub(crate) mod store;
pub mod uncached;
