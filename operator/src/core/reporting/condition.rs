//! The status of a Dapr resource: its conditions `Valid` and `Ready`, and the number of sidecars in its scope.
//!
//! Helm and Flux judge every resource with the library kstatus, which waits while `Ready` is `False` or `Unknown`, and
//! while `status.observedGeneration` is out of date. So problems are reported in the condition `Valid`, which kstatus
//! ignores, and the status has no `observedGeneration` outside its conditions. `Valid` comes first, because the columns
//! of `kubectl get` read the first condition. A resource with an error has `Ready=False` only with
//! [`StatusMode::Strict`].

use std::borrow::Cow;

use runtime::events::hash;
use serde::Deserialize;
use serde_json::{Value, json};

const READY: &str = "Ready";
/// The type of the condition that reports problems. It is also the reason of a resource that has no problem.
const VALID: &str = "Valid";
const CHECKED: &str = "No mistake was found. Sidecars do not report whether they could load the resource";
const CHECKED_ALONE: &str = "No mistake was found, but the namespace has too many resources to follow the references \
                             between them. Sidecars do not report whether they could load the resource";
const NOT_CHECKED: &str = "The resource is too large to be checked here: use `kubectl dapr analyze`";
/// Max problems that the message of a condition names.
pub const NAMED: usize = 5;

/// Something that the owner of a resource should correct.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Problem {
    /// True if the resource does not work. False for a warning, which means that it probably does not do what was
    /// intended.
    pub is_error: bool,
    pub reason: &'static str,
    /// What is wrong, and what to do.
    pub note: String,
}

/// How thoroughly the rules have checked a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Checked {
    /// The resource was checked together with the others of its namespace, including the references between them.
    Together,
    /// The resource was checked on its own, because the namespace's resources are too large to be checked together.
    Alone,
    /// The resource was not checked, because it is too large.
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

/// The status that a resource should have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    mode: StatusMode,
    is_valid: bool,
    reason: &'static str,
    message: Cow<'static, str>,
    generation: i64,
    sidecars: usize,
}

/// The fingerprint of a status, for comparing the desired status with the stored one. The default value is the
/// fingerprint of a resource without a status.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Digest {
    /// The value of the condition `Valid`. `None` if it is absent, as in a status that release 1.19.0 wrote.
    pub is_valid: Option<bool>,
    pub is_ready: Option<bool>,
    /// Hash of reason and message.
    pub text: u64,
    pub generation: i64,
    pub sidecars: usize,
}

/// A summary of the status that the resource currently has in the API server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredStatus {
    pub digest: Digest,
    /// The `lastTransitionTime` of the first condition.
    pub since: Box<str>,
}

impl Status {
    /// Builds the status from the resource's `problems`. The first of them gives the reason, and the message names the
    /// first few. `sidecars` is the number of sidecars in its scope.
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

    /// The value of `status` for a merge patch. With [`StatusMode::Off`] it is null, which removes the status.
    ///
    /// `now` is the current time in RFC 3339. It becomes the `lastTransitionTime`, unless `Valid` has the same value in
    /// `stored`.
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
    /// Parses the JSON of a resource's `status`. Returns `None` if it lacks the shape that this operator's releases
    /// write.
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
