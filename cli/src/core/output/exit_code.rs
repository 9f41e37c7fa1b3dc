//! The exit codes of commands.

/// The exit code of a command that could not do its work. In contrast, 1 means that the command ran and found a
/// problem.
pub(crate) const ERROR: u8 = 2;
