//! The severity of a finding: info, warning or error.

use std::fmt;

use serde::Serialize;

/// How serious a finding is. The variants are ordered from the mildest to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// The setting may be intended, or could not be fully checked.
    Info,
    /// The object probably does not do what its author meant.
    Warning,
    /// The object, or a part of it, does not work.
    Error,
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Error => "error",
        })
    }
}
