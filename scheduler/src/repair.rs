//! Finds damage in the store, and repairs it. `docs/scheduler.md#corruption` describes this for users.
//!
//! | module | contents |
//! |---|---|
//! | `verify` | verifies checksums in the background |
//! | `disk` | distinguishes a failing disk from a damaged file |
//! | `task` | what a replica does about its [health](raft::StoreHealth), and the [steps](crate::core::cluster::recovery) of the command |
//! | `restart` | restarts the process in place, which is the only way to close all files of the store |
//! | `files` | sets stores aside, and keeps marker files that make this crash-safe |
//! | `salvage` | builds a new store from the readable jobs of a damaged one |
//! | `service`, `command` | the server and the client of `scheduler repair` |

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
