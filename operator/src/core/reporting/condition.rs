//! The status of a resource: its conditions, and the number of sidecars in its scope.
//!
//! Helm and Flux judge every resource by kstatus. That waits while `Ready` is `False` or `Unknown`, and until an
//! `observedGeneration` beside the conditions is up to date. So findings are in the condition `Valid`, which it ignores,
//! and there is no such field. `Valid` comes first, because the columns of `kubectl get` read the first condition.

use std::borrow::Cow;

use runtime::events::hash;
use serde::Deserialize;
use serde_json::{Value, json};

const READY: &str = "Ready";
/// The type of the condition with the findings, and the reason of a resource without any.
const VALID: &str = "Valid";
const CHECKED: &str = "No mistake was found. Sidecars do not report whether they could load the resource";
const CHECKED_ALONE: &str = "No mistake was found, but the namespace has too many resources to follow the references \
                             between them. Sidecars do not report whether they could load the resource";
const NOT_CHECKED: &str = "The resource is too large to be checked here: use `kubectl dapr analyze`";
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
    /// The resource is too large.
    Not,
}

/// Which status the operator writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum StatusMode {
    /// A resource with an error has no condition Ready.
    Inform,
    /// It has Ready=False, for which Helm's --wait and Flux wait.
    Strict,
    /// Resources have no status.
    #[value(name = "none")]
    Off,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    mode: StatusMode,
    is_valid: bool,
    reason: &'static str,
    message: Cow<'static, str>,
    generation: i64,
    sidecars: usize,
}

/// The fingerprint of a status, by which two are compared. The default is that of a resource without a status.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Digest {
    /// The condition `Valid`, which release 1.19.0 does not write.
    pub is_valid: Option<bool>,
    pub is_ready: Option<bool>,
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
    pub fn new(mode: StatusMode, problems: &[Problem], checked: Checked, generation: i64, sidecars: usize) -> Self {
        let mut notes: Vec<&str> = problems.iter().take(NAMED).map(|problem| problem.note.as_str()).collect();
        notes.extend((problems.len() > NAMED).then_some("`kubectl dapr analyze` names further problems"));
        let message = match (notes.is_empty(), checked) {
            (true, Checked::Together) => CHECKED.into(),
            (true, Checked::Alone) => CHECKED_ALONE.into(),
            (true, Checked::Not) => NOT_CHECKED.into(),
            (false, _) => notes.join(". ").into(),
        };
        let without_problems = if checked == Checked::Not { "NotChecked" } else { VALID };
        let reason = problems.first().map_or(without_problems, |problem| problem.reason);
        Self { mode, is_valid: !problems.iter().any(|problem| problem.is_error), reason, message, generation, sidecars }
    }

    pub fn digest(&self) -> Digest {
        let is_ready = match self.mode {
            StatusMode::Off => return Digest::default(),
            StatusMode::Inform => self.is_valid.then_some(true),
            StatusMode::Strict => Some(self.is_valid),
        };
        let text = hash((self.reason, &*self.message));
        Digest { is_valid: Some(self.is_valid), is_ready, text, generation: self.generation, sidecars: self.sidecars }
    }

    /// For a merge patch, in which null removes the status. `now`: in the form of RFC 3339.
    pub fn to_json(&self, stored: Option<&StoredStatus>, now: &str) -> Value {
        if self.mode == StatusMode::Off {
            return Value::Null;
        }
        let Digest { is_valid, is_ready, .. } = self.digest();
        let since = stored.filter(|stored| stored.digest.is_valid == is_valid).map_or(now, |stored| &stored.since);
        let condition = |name: &str| {
            json!({
                "type": name,
                "status": if self.is_valid { "True" } else { "False" },
                "reason": self.reason,
                "message": self.message,
                "observedGeneration": self.generation,
                "lastTransitionTime": since,
            })
        };
        let conditions: Value = [VALID].into_iter().chain(is_ready.and(Some(READY))).map(condition).collect();
        json!({ "conditions": conditions, "sidecarsInScope": self.sidecars })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Stored {
    conditions: Vec<Condition>,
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
    /// `None` if no release of the operator has written the JSON.
    pub fn read(json: &str) -> Option<Self> {
        let Stored { conditions, sidecars_in_scope: sidecars } = serde_json::from_str(json).ok()?;
        let holds = |name| conditions.iter().find(|found| found.r#type == name).map(|found| found.status == "True");
        let first = conditions.first()?;
        let (text, generation) = (hash((first.reason.as_str(), first.message.as_str())), first.observed_generation);
        let digest = Digest { is_valid: holds(VALID), is_ready: holds(READY), text, generation, sidecars };
        Some(Self { digest, since: first.last_transition_time.as_str().into() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(errors: &[bool]) -> Status {
        let problem = |is_error: &bool| Problem { is_error: *is_error, reason: "Wrong", note: "mend it".to_owned() };
        Status::new(StatusMode::Inform, &errors.iter().map(problem).collect::<Vec<_>>(), Checked::Together, 3, 2)
    }

    #[test]
    fn the_time_of_the_transition_changes_only_with_validity() {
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
