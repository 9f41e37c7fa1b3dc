//! The result of one check of the command `check`: a status, a message, and optionally a fix and a link to the manual.

use serde::Serialize;

use crate::core::facts::seen::{Seen, Unseen};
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
    /// Whether the message has a note and the status is ok. Such a result passes `--strict`.
    #[serde(rename = "isNote", skip_serializing_if = "std::ops::Not::not")]
    pub is_note: bool,
    pub message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fix: Option<String>,
    /// The page of the manual that explains more, such as `docs/apps.md#health`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub link: Option<&'static str>,
}

impl Verdict {
    pub(super) fn ok(message: impl Into<String>) -> Self {
        Self { status: Status::Ok, is_note: false, message: message.into(), fix: None, link: None }
    }

    pub(super) fn unknown(reason: &impl ToString) -> Self {
        Self { status: Status::Unknown, ..Self::ok(format!("not checked: {}", reason.to_string())) }
    }

    pub(super) fn warning(message: impl Into<String>, fix: impl Into<String>, link: &'static str) -> Self {
        Self { status: Status::Warning, fix: Some(fix.into()), link: Some(link), ..Self::ok(message) }
    }

    /// A result with advice, but with the status ok, so that it passes `--strict`. This is for problems that a setup
    /// can live with.
    pub(super) fn note(message: &str, fix: &str, link: &'static str) -> Self {
        Self { fix: Some(fix.into()), link: Some(link), ..Self::ok("").noting([message]) }
    }

    /// Appends notes to the message.
    pub(super) fn noting(mut self, notes: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        for note in notes {
            self.message.extend([if self.message.is_empty() { "note: " } else { "; note: " }, note.as_ref()]);
            self.is_note = self.status == Status::Ok;
        }
        self
    }

    /// Whether the check could not be made because the cluster did not answer in time.
    pub(super) fn is_late(&self) -> bool {
        self.status == Status::Unknown && self.message.contains(&Unseen::Late.to_string())
    }

    /// The message without the prefix "note: ", which the status column already shows.
    pub(super) fn text(&self) -> &str {
        self.message.trim_start_matches("note: ")
    }

    pub(super) fn failed(message: impl Into<String>, fix: impl Into<String>, link: &'static str) -> Self {
        Self { status: Status::Failed, ..Self::warning(message, fix, link) }
    }

    /// Runs the check `judge` on a fact. If the fact could not be read, the status is unknown, with the reason.
    pub(super) fn of<T>(seen: &Seen<T>, judge: impl FnOnce(&T) -> Self) -> Self {
        seen.as_ref().map_or_else(Self::unknown, judge)
    }

    pub(super) fn cell(&self) -> Cell {
        match self.status {
            Status::Ok if self.is_note => "note".into(),
            Status::Ok => Cell::toned("ok", Tone::Good),
            Status::Unknown => Cell::toned("?", Tone::Muted),
            Status::Warning => Cell::toned("warn", Tone::Warning),
            Status::Failed => Cell::toned("FAIL", Tone::Bad),
        }
    }
}
