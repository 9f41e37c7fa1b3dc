//! The file with the scheduler's jobs, which the scheduler and `kubectl dapr restore` read.

#![allow(missing_docs, reason = "only these two programs use this library")]

mod frames;
mod reader;
pub mod upstream;

pub use frames::{FileError, FrameWriter};
pub use reader::Reader;
