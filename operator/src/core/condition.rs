//! The status of a resource: the condition `Ready`, and the number of sidecars in its scope.
//!
//! There is no `observedGeneration` beside that of the condition. Helm and Flux wait until such a field is up to date,
//! and would wait for ever after a change to upstream's operator.

use std::borrow::Cow;

use runtime::events::hash;
use serde::Deserialize;
use serde_json::{Value, json};

const READY: &str = "Ready";
/// Reason of a resource without problems.
const VALID: &str = "Valid";
const CHECKED: &str = "No mistake was found. Sidecars do not report whether they could load the resource";
const CHECKED_ALONE: &str = "No mistake was found, but the namespace has too many resources to follow the references \
                             between them. Sidecars do not report whether they could load the resource";
/// Problems that a message names.
pub const NAMED: usize = 5;

/// Something that the owner of a resource should correct.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Problem {
    /// Whether the resource does not work, as opposed to probably not doing what was meant.
    pub is_error: bool,
    pub reason: &'static str,
    /// What is wrong, and what to do.
    pub note: String,
}

/// Whether the rules saw the other objects of the namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Checked {
    Together,
    Alone,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    is_ready: bool,
    reason: &'static str,
    message: Cow<'static, str>,
    generation: i64,
    sidecars: usize,
}

/// Stands for a status in comparisons.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Digest {
    pub is_ready: bool,
    /// Hash of reason and message.
    pub text: u64,
    pub generation: i64,
    pub sidecars: usize,
}

/// What is kept of the status in the API server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredStatus {
    pub digest: Digest,
    /// `lastTransitionTime`.
    pub since: Box<str>,
}

impl Status {
    /// `problems`: the worst first.
    pub fn new(problems: &[Problem], checked: Checked, generation: i64, sidecars: usize) -> Self {
        let mut notes: Vec<&str> = problems.iter().take(NAMED).map(|problem| problem.note.as_str()).collect();
        notes.extend((problems.len() > NAMED).then_some("`kubectl dapr analyze` names further problems"));
        let message = match (notes.is_empty(), checked) {
            (true, Checked::Together) => CHECKED.into(),
            (true, Checked::Alone) => CHECKED_ALONE.into(),
            (false, _) => notes.join(". ").into(),
        };
        let reason = problems.first().map_or(VALID, |problem| problem.reason);
        Self { is_ready: !problems.iter().any(|problem| problem.is_error), reason, message, generation, sidecars }
    }

    pub fn digest(&self) -> Digest {
        let text = hash((self.reason, &*self.message));
        Digest { is_ready: self.is_ready, text, generation: self.generation, sidecars: self.sidecars }
    }

    /// `now`: in the form of RFC 3339.
    pub fn to_json(&self, stored: Option<&StoredStatus>, now: &str) -> Value {
        let since = stored.filter(|stored| stored.digest.is_ready == self.is_ready).map_or(now, |stored| &stored.since);
        let ready = json!({
            "type": READY,
            "status": if self.is_ready { "True" } else { "False" },
            "reason": self.reason,
            "message": self.message,
            "observedGeneration": self.generation,
            "lastTransitionTime": since,
        });
        json!({ "conditions": [ready], "sidecarsInScope": self.sidecars })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Stored {
    conditions: [Condition; 1],
    sidecars_in_scope: usize,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Condition {
    r#type: String,
    status: String,
    reason: String,
    message: String,
    observed_generation: i64,
    last_transition_time: String,
}

impl StoredStatus {
    /// `None` if the JSON is not what [`Status::to_json`] writes.
    pub fn read(json: &str) -> Option<Self> {
        let Stored { conditions: [ready], sidecars_in_scope: sidecars } = serde_json::from_str(json).ok()?;
        let text = hash((ready.reason.as_str(), ready.message.as_str()));
        let digest = Digest { is_ready: ready.status == "True", text, generation: ready.observed_generation, sidecars };
        (ready.r#type == READY).then(|| Self { digest, since: ready.last_transition_time.into() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(errors: &[bool]) -> Status {
        let problem = |is_error: &bool| Problem { is_error: *is_error, reason: "Wrong", note: "mend it".to_owned() };
        Status::new(&errors.iter().map(problem).collect::<Vec<_>>(), Checked::Together, 3, 2)
    }

    #[test]
    fn the_time_of_the_transition_changes_only_with_readiness() {
        let stored = StoredStatus::read(&status(&[]).to_json(None, "then").to_string()).unwrap();
        assert_eq!(stored.digest, status(&[]).digest());
        let since = |errors| status(errors).to_json(Some(&stored), "now")["conditions"][0]["lastTransitionTime"].take();
        assert_eq!([since(&[false]), since(&[true, false])], ["then", "now"]);
    }

    #[test]
    fn a_message_names_only_the_first_problems() {
        let message = status(&[true; 100]).message;
        assert_eq!(message.matches("mend it").count(), NAMED);
        assert!(message.ends_with("names further problems"), "{message}");
    }
}
