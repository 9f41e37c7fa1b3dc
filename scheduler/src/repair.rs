//! Finds damage in the store, and repairs it. `docs/scheduler.md#damage` is for users.
//!
//! | module | has |
//! |---|---|
//! | `verify` | reads all files in the background |
//! | `disk` | tells a failing disk from damage |
//! | `task` | what a replica does about its [health](raft::Health), and the [steps](crate::core::cluster::recovery) of the command |
//! | `restart` | starts the process again in place, because only then are all files closed |
//! | `files` | the copy that is set aside, and the marks beside the store |
//! | `salvage` | makes a new store of what is readable |
//! | `service`, `command` | the two ends of `scheduler repair` |

mod command;
mod disk;
mod files;
mod restart;
mod salvage;
mod service;
mod task;
pub mod verify;

pub use command::Repair;
pub use files::{damaged_copy, has_damaged_copy, last_repair, prepare, remove_damaged_copy};
pub use restart::Restart;
pub use salvage::Readable;
pub use service::RepairService;
pub use task::RepairTask;
