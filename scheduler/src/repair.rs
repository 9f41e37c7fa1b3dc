//! Finds damage in the store, and repairs it. `docs/scheduler.md#damage` is for users.
//!
//! | module | has |
//! |---|---|
//! | `verify` | reads all files in the background |
//! | `task` | decides what a damaged replica does, by itself and for `scheduler repair` |
//! | `restart` | starts the process again in place, because only then are all files closed |
//! | `files` | the copy that is set aside, and the marks beside the store |
//! | `salvage` | makes a new store of what is readable |
//! | `service`, `command` | the two ends of `scheduler repair` |

mod command;
mod files;
mod restart;
mod salvage;
mod service;
mod task;
pub mod verify;

pub use command::Repair;
pub use files::{damaged_copy, has_damaged_copy, last_repair, prepare, remove_damaged_copy};
pub use restart::Restart;
pub use service::RepairService;
pub use task::RepairTask;
