//! The result of one check of the command `check`: a status, a message, and optionally a fix and a link to the manual.

use serde::Serialize;

use crate::core::facts::seen::Seen;
use crate::core::output::view::{Cell, Tone};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Status {
    Ok,
    /// The check could not be made, for example for lack of a permission.
    Unknown,
    Warning,
    Failed,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Verdict {
    pub status: Status,
    pub message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fix: Option<String>,
    /// The page of the manual that explains more, such as `docs/apps.md#health`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub link: Option<&'static str>,
}

impl Verdict {
    pub(super) fn ok(message: impl Into<String>) -> Self {
        Self { status: Status::Ok, message: message.into(), fix: None, link: None }
    }

    pub(super) fn unknown(reason: &impl ToString) -> Self {
        Self { status: Status::Unknown, ..Self::ok(format!("not checked: {}", reason.to_string())) }
    }

    pub(super) fn warning(message: impl Into<String>, fix: impl Into<String>, link: &'static str) -> Self {
        Self { status: Status::Warning, message: message.into(), fix: Some(fix.into()), link: Some(link) }
    }

    /// A result with advice, but with the status ok, so that it passes `--strict`. This is for problems that a setup
    /// can live with.
    pub(super) fn note(message: &str, fix: &str, link: &'static str) -> Self {
        Self { status: Status::Ok, ..Self::warning(format!("note: {message}"), fix, link) }
    }

    pub(super) fn failed(message: impl Into<String>, fix: impl Into<String>, link: &'static str) -> Self {
        Self { status: Status::Failed, ..Self::warning(message, fix, link) }
    }

    /// Runs the check `judge` on a fact. If the fact could not be read, the status is unknown, with the reason.
    pub(super) fn of<T>(seen: &Seen<T>, judge: impl FnOnce(&T) -> Self) -> Self {
        seen.as_ref().map_or_else(Self::unknown, judge)
    }
}

impl Status {
    pub(super) fn cell(self) -> Cell {
        match self {
            Self::Ok => Cell::toned("ok", Tone::Good),
            Self::Unknown => Cell::toned("?", Tone::Muted),
            Self::Warning => Cell::toned("warn", Tone::Warning),
            Self::Failed => Cell::toned("FAIL", Tone::Bad),
        }
    }
}
