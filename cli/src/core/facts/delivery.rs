//! Which resources the operator has sent to a sidecar, and which it withholds, for example because a Secret is missing.
//! Each replica of the operator knows only what it did itself, so the reports of all replicas are merged here.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::resource::Resource;
use super::seen::{Seen, Unseen};
use crate::core::output::view::{Cell, Tone};
use crate::core::output::words::{count, some, span};

/// The answer of one operator replica to `/sidecars.json`, for one app.
#[derive(Debug, Deserialize)]
pub struct Page {
    sidecars: Vec<Delivery>,
    /// Whether the replica has left out some sidecars, because the app has more than it lists.
    #[serde(default)]
    truncated: bool,
}

/// The operator's report about one sidecar.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Delivery {
    /// The pod name of the operator replica that serves the sidecar.
    pub operator: String,
    #[serde(skip_serializing)]
    address: Option<String>,
    /// The resource kinds for which the sidecar has an open update stream.
    pub streams: Vec<String>,
    pub sent: Vec<Sent>,
    /// The resources that the operator withholds. A resource can also be in `sent`, if the sidecar has an earlier or
    /// incomplete version of it.
    pub withheld: Vec<Held>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Sent {
    pub kind: String,
    pub name: String,
    pub generation: Option<u64>,
    pub at: Option<Timestamp>,
}

/// A resource that the operator withholds from the sidecar, with the operator's reason code.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Held {
    pub kind: String,
    pub name: String,
    pub reason: String,
    pub since: Option<Timestamp>,
}

impl Delivery {
    /// Merges the replicas' reports about the sidecar with this pod IP. `replicas` has the pod name and the answer of
    /// each replica.
    ///
    /// A replica still remembers a sidecar that has reconnected to another replica. So `sent` is merged from all
    /// reports, while the other fields come from the replica that serves the sidecar now, or did so last.
    pub fn of(address: Option<&str>, replicas: &[(String, Seen<Page>)]) -> Seen<Self> {
        let pages = replicas.iter().filter_map(|(pod, page)| Some((pod, page.as_ref().ok()?)));
        let rows = pages.flat_map(|(pod, page)| page.sidecars.iter().map(move |row| (pod, row)));
        let mut rows: Vec<_> = rows.filter(|(_, row)| address.is_some() && row.address.as_deref() == address).collect();
        rows.sort_by_key(|(_, row)| (!row.streams.is_empty(), row.sent.iter().map(|sent| sent.at).max()));
        let silence = replicas.iter().find_map(|(pod, page)| match page {
            Ok(page) => {
                page.truncated.then(|| Unseen::Failed(format!("{pod} has more sidecars of the app than it lists")))
            }
            Err(reason) => Some(reason.clone()),
        });
        let (operator, row) = match (rows.last(), silence) {
            (Some(last), None) => *last,
            (Some(last), Some(_)) if !last.1.streams.is_empty() => *last,
            (_, Some(reason)) => return Err(reason),
            (None, None) => return Err(Unseen::Failed("it has not called the operator in the last 5 minutes".into())),
        };
        let sent = rows.iter().flat_map(|(_, row)| &row.sent);
        let sent: BTreeMap<_, _> = sent.map(|sent| ((&sent.kind, &sent.name), sent)).collect();
        Ok(Self { operator: operator.clone(), sent: sent.into_values().cloned().collect(), ..row.clone() })
    }

    pub fn sent(&self, resource: &Resource) -> Option<&Sent> {
        self.sent.iter().find(|sent| sent.kind == resource.kind && sent.name == resource.name)
    }

    pub fn held(&self, resource: &Resource) -> Option<&Held> {
        self.withheld.iter().find(|held| held.kind == resource.kind && held.name == resource.name)
    }
}

impl Held {
    /// Explains the operator's reason code in words. An unknown code, as from a newer operator, is returned unchanged.
    pub fn because(&self) -> &str {
        match self.reason.as_str() {
            "SecretMissing" => "a Secret that it refers to does not exist",
            "SecretKeyMissing" => "a Secret lacks a key that it refers to",
            "SecretRefused" => "the operator may not read a Secret that it refers to",
            "SecretNameInvalid" => "it refers to a name that no Secret can have",
            "SecretInNewerField" => "a field that is newer than the control plane refers to a Secret",
            "SecretTooLarge" => "a value of a Secret is too large",
            "SecretAwaited" => "the operator still waits for a Secret",
            "Unreadable" => "the operator cannot read it; its Events tell why",
            "InvalidPolicy" => "the policy is invalid; its Events tell why",
            "PodsDisagree" => "the pods of the app name different Configurations",
            "NoStream" => "the sidecar does not reload this kind; restart the pod",
            "OnTrial" => "its last change is being tried on one sidecar",
            "AfterTrial" => "a change of a Component is on trial or held, and the sidecar would reload with it",
            "ChangeHeld" => "a sidecar has exited after its last change; its status tells more",
            "Queued" => "the sidecar does not read what it is sent",
            other => other,
        }
    }
}

/// Summarizes which generation of a resource was sent to which pods, and when: "3 pods got generation 2, 5m to 2h ago".
/// `sent` is keyed by pod name, and `pods` is the number of the app's pods. Unless all got the same generation, the
/// pods are named instead of counted.
pub fn summary(resource: &Resource, sent: &BTreeMap<String, Sent>, pods: usize, now: Timestamp) -> Cell {
    let mut generations = BTreeMap::<_, Vec<_>>::new();
    for (pod, sent) in sent {
        generations.entry(sent.generation).or_default().push((pod, sent.at));
    }
    let parts = generations.iter().rev().map(|(generation, got)| {
        let whom = if got.len() == pods { count(pods, "pod") } else { some(got.iter().map(|(pod, _)| pod)) };
        let mut ages: Vec<_> = got.iter().filter_map(|(_, at)| Some(now.duration_since((*at)?))).collect();
        ages.sort();
        let mut ages: Vec<_> = ages.first().into_iter().chain(ages.last()).copied().map(span).collect();
        ages.dedup();
        let what = generation.map_or_else(|| "it".into(), |number| format!("generation {number}"));
        let when = if ages.is_empty() { String::new() } else { format!(", {} ago", ages.join(" to ")) };
        format!("{whom} got {what}{when}")
    });
    let text = parts.collect::<Vec<_>>().join("; ");
    match resource.generation.filter(|last| generations.keys().flatten().any(|sent| sent < last)) {
        _ if sent.is_empty() => Cell::none(),
        Some(last) => Cell::toned(format!("{text}; the newest is {last}"), Tone::Warning),
        None => text.into(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const ADDRESS: Option<&str> = Some("10.0.0.1");

    fn replica(name: &str, row: &Value) -> (String, Seen<Page>) {
        (name.into(), Ok(serde_json::from_value(json!({ "sidecars": [{"address": "10.0.0.2"}, row] })).unwrap()))
    }

    fn sent(name: &str, generation: u8, hour: u8) -> Value {
        json!({"kind": "Component", "name": name, "generation": generation, "at": format!("2026-01-01T{hour}:00:00Z")})
    }

    fn former() -> Value {
        let held = json!({"kind": "Component", "name": "a", "reason": "NoStream"});
        json!({"address": ADDRESS, "sent": [sent("a", 1, 10), sent("b", 1, 10)], "withheld": [held]})
    }

    #[test]
    fn the_replica_with_the_streams_tells_and_a_former_one_adds_only_what_it_sent() {
        let current = json!({"address": ADDRESS, "streams": ["Component"], "sent": [sent("a", 2, 11)]});
        let replicas = [replica("current", &current), replica("former", &former()), ("mute".into(), Err(Unseen::Late))];
        let joined = Delivery::of(ADDRESS, &replicas).unwrap();
        let sent: Vec<_> = joined.sent.iter().map(|sent| (sent.name.as_str(), sent.generation)).collect();
        assert_eq!((joined.operator.as_str(), joined.withheld.len()), ("current", 0));
        assert_eq!(sent, [("a", Some(2)), ("b", Some(1))]);
    }

    #[test]
    fn a_row_without_streams_is_not_believed_while_another_replica_is_silent() {
        let replicas = [replica("former", &former()), ("mute".into(), Err(Unseen::Late))];
        assert_eq!(Delivery::of(ADDRESS, &replicas).unwrap_err(), Unseen::Late);
        assert_eq!(Delivery::of(ADDRESS, &replicas[..1]).unwrap().withheld.len(), 1);
        let cut = ("cut".into(), Ok(Page { sidecars: Vec::new(), truncated: true }));
        assert!(Delivery::of(ADDRESS, &[cut]).unwrap_err().to_string().contains("than it lists"));
        assert!(Delivery::of(None, &[replica("a", &json!({}))]).is_err());
    }
}
