//! A fact that was asked for, or why it is not known.

use serde::Serialize;

pub type Seen<T> = Result<T, Unseen>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unseen {
    /// The text names the request.
    #[error("you may not {0}")]
    Forbidden(String),
    #[error("it does not exist")]
    Absent,
    #[error("no answer within the --timeout")]
    Late,
    #[error("{0}")]
    Failed(String),
}

impl Serialize for Unseen {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Makes the absence of an object a fact.
pub fn optional<T>(seen: Seen<T>) -> Seen<Option<T>> {
    match seen {
        Err(Unseen::Absent) => Ok(None),
        other => other.map(Some),
    }
}

/// Writes the fact itself, or `{"unknown": reason}`.
pub fn serialize<T: Serialize, S: serde::Serializer>(seen: &Seen<T>, serializer: S) -> Result<S::Ok, S::Error> {
    match seen {
        Ok(fact) => fact.serialize(serializer),
        Err(reason) => serializer.collect_map([("unknown", reason)]),
    }
}
