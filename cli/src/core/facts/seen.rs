//! The result type for anything that is read from the cluster: either the fact, or the reason why it is not known. This
//! lets a command report what it could not read, and go on with the rest.

use serde::Serialize;

pub type Seen<T> = Result<T, Unseen>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unseen {
    /// The user lacks a permission. The text names the denied action, such as `list pods`.
    #[error("you may not {0}")]
    Forbidden(String),
    #[error("it does not exist")]
    Absent,
    /// The deadline passed before an answer came. Most requests get only a part of the command's time.
    #[error("no answer within its share of the --timeout")]
    Late,
    #[error("{0}")]
    Failed(String),
}

impl Serialize for Unseen {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Turns `Unseen::Absent` into `Ok(None)`, for an object that need not exist.
pub fn optional<T>(seen: Seen<T>) -> Seen<Option<T>> {
    match seen {
        Err(Unseen::Absent) => Ok(None),
        other => other.map(Some),
    }
}

/// Serializes a known fact as itself, and an unknown one as `{"unknown": reason}`.
pub fn serialize<T: Serialize, S: serde::Serializer>(seen: &Seen<T>, serializer: S) -> Result<S::Ok, S::Error> {
    match seen {
        Ok(fact) => fact.serialize(serializer),
        Err(reason) => serializer.collect_map([("unknown", reason)]),
    }
}
