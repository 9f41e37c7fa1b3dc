//! The file with the scheduler's jobs, which the scheduler and `kubectl dapr restore` read, and the exports of
//! the `dapr` CLI.

#![allow(missing_docs, reason = "only these two programs use this library")]

mod export;
mod frames;
mod reader;
pub mod upstream;

pub use export::Export;
pub use frames::{FileError, FrameWriter};
pub use reader::Reader;
