//! The exit codes of commands.

/// The command could not do its work. With 1 it did, and found a fault.
pub(crate) const ERROR: u8 = 2;
