//! Reads the two kinds of files from which the scheduler's jobs can be restored: this project's backups, and exports of
//! upstream's `dapr` CLI. The scheduler and `kubectl dapr restore` both use this crate.

#![allow(missing_docs, reason = "only these two programs use this library")]

mod export;
mod frames;
mod reader;
pub mod upstream;

pub use export::Export;
pub use frames::{FileError, FrameWriter};
pub use reader::Reader;
