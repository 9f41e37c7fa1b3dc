//! Backups: one file with all jobs and their progress, as they were at one moment. `docs/backup.md` is for users.
//!
//! [`BackupService`] writes and reads the [`mod@file`] on the leader. The [`Command`]s of the binary call that service,
//! unless they only verify a file or work on the store of a stopped replica.

mod chunks;
mod client;
mod command;
pub mod file;
mod folder;
mod offline;
mod restore;
mod service;

pub use command::Command;
pub use service::BackupService;
