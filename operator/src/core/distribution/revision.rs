//! Names one state of an object in the same way on every replica, without revealing its content.

use serde::{Deserialize, Serialize};

/// The start of an object's UID, its generation and, for a Component, the `resourceVersion` of each Secret that it
/// refers to, as in `0f3a9c1e 4 valkey=8812`. The default value stands for no object.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Revision(String);

/// How a revision differs from an earlier one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Difference {
    Created,
    /// The object itself was edited, and now has this generation.
    Edited(String),
    /// Only the Secrets with these names have changed.
    Secrets(Vec<String>),
}

impl Revision {
    pub fn new<'a>(uid: &str, generation: i64, secrets: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let secrets = secrets.into_iter().map(|(name, version)| format!(" {name}={version}"));
        Self([format!("{uid:.8} {generation}")].into_iter().chain(secrets).collect())
    }

    pub fn since(&self, earlier: &Self) -> Difference {
        let [new, old] = [self, earlier].map(|revision| revision.0.split(' ').collect::<Vec<_>>());
        if new.first() != old.first() || old.len() < 2 {
            return Difference::Created;
        }
        if new.get(1) != old.get(1) {
            return Difference::Edited(new.get(1).copied().unwrap_or_default().to_owned());
        }
        let changed = new.iter().filter(|word| !old.contains(word)).filter_map(|word| word.split_once('='));
        Difference::Secrets(changed.map(|(name, _)| name.to_owned()).collect())
    }
}
