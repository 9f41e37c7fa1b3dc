//! The *ledger* of a namespace: the last change of each object, with its time and its outcome.
//!
//! All replicas of the operator share the ledger through one ConfigMap, which also outlasts their restarts. From it, a
//! replica learns what a sidecar may have missed elsewhere, and whether a change of a Component has passed its trial.
//! It has names and version numbers, and no values.
//!
//! Each replica notes what it sees itself. Of two records of an object, every replica keeps the same one, so they
//! agree in the end without a leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use identity::Namespace;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::object_version::ObjectVersion;
use super::revision::Revision;
use crate::core::Uptime;
use crate::core::api_kind::ApiKind;
use crate::core::encoding::object;

/// How long a change counts as *recent*, so that a reconnecting sidecar may have missed it. A sidecar notices a dead
/// operator within 17 minutes, and then gives up after 15 more.
pub const RECENT: Duration = Duration::from_hours(1);
/// Max number of deletions that a namespace's ledger keeps. The oldest are dropped first.
const DELETIONS: usize = 1024;
/// Max bytes of all ledgers together. A ConfigMap holds 1 MiB.
const SIZE: usize = 900 << 10;
/// The text of a ledger that did not fit into the ConfigMap.
const TOO_LARGE: &str = "too large";

/// What is known of a revision. For the same revision, a variant further down replaces one further up.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Outcome {
    /// No change is known. The object is older than the ledger, or only the metadata of its Secret has changed.
    Found,
    Changed,
    /// A sidecar has exited after it got this revision of a Component. Contains the message for its author.
    Failed(Arc<str>),
    /// All sidecars may get this revision of a Component.
    Passed,
    Deleted,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub revision: Revision,
    pub outcome: Outcome,
    /// When this was noted, in milliseconds since 1970.
    pub at: u64,
    /// The category of a Component, such as `state`. daprd needs it to close the Component.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    category: String,
}

impl Record {
    fn replaces(&self, other: &Self) -> bool {
        if self.revision == other.revision {
            (&self.outcome, self.at) > (&other.outcome, other.at)
        } else {
            (self.at, &self.revision) > (other.at, &other.revision)
        }
    }

    fn is_deleted(&self) -> bool {
        self.outcome == Outcome::Deleted
    }
}

/// Records by the name of the kind and the name of the object.
type Records = BTreeMap<String, BTreeMap<Arc<str>, Record>>;

#[derive(Debug)]
pub struct Ledger {
    namespace: Namespace,
    /// The start of the process, as time since 1970.
    epoch: Duration,
    /// Whether the ledger was kept before this process started. An object without a record is then a new one.
    pub is_continued: bool,
    records: Records,
    /// Whether the ConfigMap may lack something that is noted here.
    is_unsaved: bool,
}

impl Ledger {
    pub fn new(namespace: Namespace, epoch: Duration, is_continued: bool) -> Self {
        Self { namespace, epoch, is_continued, records: Records::new(), is_unsaved: false }
    }

    /// Converts an uptime into milliseconds since 1970.
    pub fn millis(&self, time: Uptime) -> u64 {
        millis(self.epoch + time)
    }

    pub fn get(&self, kind: ApiKind, name: &str) -> Option<&Record> {
        self.records.get(kind.name())?.get(name)
    }

    /// What is known of this revision; `None` if the record is about another one.
    pub fn outcome(&self, kind: ApiKind, name: &str, revision: &Revision) -> Option<&Outcome> {
        self.get(kind, name).filter(|record| record.revision == *revision).map(|record| &record.outcome)
    }

    pub fn records(&self, kind: ApiKind) -> impl Iterator<Item = (&Arc<str>, &Record)> {
        self.records.get(kind.name()).into_iter().flatten()
    }

    /// The records that are younger than [`RECENT`], and also younger than `after`.
    pub fn recent(&self, kind: ApiKind, after: Option<Uptime>, now: Uptime) -> Vec<(Arc<str>, Record)> {
        let oldest = after.map(|time| self.millis(time)).max(self.millis(now).checked_sub(millis(RECENT)));
        let recent = self.records(kind).filter(|(_, record)| Some(record.at) > oldest);
        recent.map(|(name, record)| (Arc::clone(name), record.clone())).collect()
    }

    /// Notes the outcome of the object's current revision, unless this or a later [`Outcome`] is known already.
    pub fn note(&mut self, (kind, name): (ApiKind, &Arc<str>), revision: &Revision, outcome: Outcome, now: Uptime) {
        if self.outcome(kind, name, revision).is_some_and(|known| *known >= outcome) {
            return;
        }
        let (at, revision) = (self.millis(now), revision.clone());
        let of_kind = self.records.entry(kind.name().to_owned()).or_default();
        // The clock of the replica that wrote the former record may be ahead.
        let (at, category) = of_kind.remove(name).map_or((at, String::new()), |it| (at.max(it.at + 1), it.category));
        of_kind.insert(Arc::clone(name), Record { revision, outcome, at, category });
        self.is_unsaved = true;
    }

    pub fn note_deletion(&mut self, kind: ApiKind, name: &Arc<str>, now: Uptime) {
        self.note((kind, name), &Revision::default(), Outcome::Deleted, now);
    }

    /// Sets the time of a record to `now` if it is older than half of `RECENT`, so that it stays recent.
    pub fn renew(&mut self, kind: ApiKind, name: &str, now: Uptime) {
        let now = self.millis(now);
        let record = self.records.get_mut(kind.name()).and_then(|of_kind| of_kind.get_mut(name));
        if let Some(record) = record.filter(|record| record.at + millis(RECENT / 2) < now) {
            (record.at, self.is_unsaved) = (now, true);
        }
    }

    pub fn set_category(&mut self, name: &str, category: &str) {
        if let Some(record) = self.records.get_mut(ApiKind::Component.name()).and_then(|it| it.get_mut(name)) {
            category.clone_into(&mut record.category);
        }
    }

    /// A version of the object with nothing but its name and category, which is enough for a deletion.
    pub fn nameplate(&self, kind: ApiKind, name: &str) -> Option<Arc<ObjectVersion>> {
        let category = self.get(kind, name).map(|record| &record.category).filter(|it| !it.is_empty());
        let spec = category.map_or_else(|| json!({}), |category| json!({ "type": format!("{category}.unknown") }));
        let json = json!({ "metadata": { "name": name, "namespace": self.namespace.as_str() }, "spec": spec });
        let object = Arc::new(object::read(kind, &json.to_string()).ok()?);
        Some(ObjectVersion::new(&object, object.template.unresolved()))
    }

    /// Merges the ledger of the ConfigMap into this one. A text that is neither empty nor valid clears `is_continued`.
    pub fn merge(&mut self, text: &str) {
        let Ok(saved) = serde_json::from_str::<Records>(if text.is_empty() { "{}" } else { text }) else {
            self.is_continued = false;
            self.is_unsaved |= text != TOO_LARGE;
            return;
        };
        for (kind, name, own) in self.records.iter().flat_map(|(kind, it)| it.iter().map(move |(a, b)| (kind, a, b))) {
            // A deletion that the ConfigMap lacks may have expired by the clock of another replica.
            let other = saved.get(kind).and_then(|of_kind| of_kind.get(name));
            self.is_unsaved |= other.map_or(!own.is_deleted(), |other| own.replaces(other));
        }
        for (kind, mut records) in saved {
            let of_kind = self.records.entry(kind).or_default();
            records.retain(|name, record| of_kind.get(name).is_none_or(|own| !own.replaces(record)));
            of_kind.extend(records);
        }
    }

    /// Drops the deletions that no sidecar can have missed any more, and those beyond the limit.
    pub fn expire(&mut self, now: Uptime) {
        let deletions = self.records.values().flat_map(BTreeMap::values).filter(|record| record.is_deleted());
        let mut times: Vec<u64> = deletions.map(|record| record.at).collect();
        times.sort_unstable_by(|a, b| b.cmp(a));
        let last = self.millis(now).checked_sub(millis(RECENT)).max(times.get(DELETIONS).copied());
        self.is_unsaved |= times.last().is_some_and(|oldest| Some(*oldest) <= last);
        self.records.retain(|_, of_kind| {
            of_kind.retain(|_, record| !record.is_deleted() || Some(record.at) > last);
            !of_kind.is_empty()
        });
    }

    pub fn is_unsaved(&self) -> bool {
        self.is_unsaved
    }

    /// The text for the ConfigMap, which is empty without records. The ledger then counts as saved.
    pub fn save(&mut self, now: Uptime) -> String {
        self.expire(now);
        self.is_unsaved = false;
        if self.is_empty() { String::new() } else { json!(self.records).to_string() }
    }

    pub fn is_empty(&self) -> bool {
        self.records.values().all(BTreeMap::is_empty)
    }
}

fn millis(time: Duration) -> u64 {
    time.as_millis().try_into().unwrap_or(u64::MAX)
}

/// Makes the ledgers of all namespaces fit into the ConfigMap by replacing the largest ones with `TOO_LARGE`, so that a
/// namespace with very many objects harms only itself. Returns the namespaces whose ledgers were replaced.
pub fn fit(ledgers: &mut BTreeMap<String, String>) -> Vec<String> {
    let mut size: usize = ledgers.iter().map(|(namespace, text)| namespace.len() + text.len()).sum();
    let mut by_size: Vec<_> = ledgers.iter_mut().collect();
    by_size.sort_by_key(|(_, text)| text.len());
    let mut given_up = Vec::new();
    while size > SIZE
        && let Some((namespace, text)) = by_size.pop()
    {
        size = size - text.len() + TOO_LARGE.len();
        TOO_LARGE.clone_into(text);
        given_up.push(namespace.clone());
    }
    given_up
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIND: ApiKind = ApiKind::Component;

    fn ledger(clock: u64) -> Ledger {
        Ledger::new(Namespace::parse("shop").unwrap(), Duration::from_hours(9) + Duration::from_secs(clock), true)
    }

    fn revision(generation: i64) -> Revision {
        Revision::new("uid", generation, [])
    }

    #[test]
    fn replicas_agree_on_the_furthest_outcome_of_the_latest_revision_whatever_their_clocks() {
        let (name, failed) = (Arc::from("store"), Outcome::Failed("it exited".into()));
        let (mut ahead, mut behind) = (ledger(60), ledger(0));
        ahead.note((KIND, &name), &revision(1), Outcome::Passed, Uptime::ZERO);
        behind.merge(&ahead.save(Uptime::ZERO));
        behind.note((KIND, &name), &revision(2), failed.clone(), Uptime::ZERO);
        ahead.note((KIND, &name), &revision(2), Outcome::Changed, Duration::from_secs(5));
        behind.merge(&ahead.save(Uptime::ZERO));
        ahead.merge(&behind.save(Uptime::ZERO));
        for ledger in [ahead, behind] {
            assert_eq!((ledger.outcome(KIND, &name, &revision(2)), ledger.is_unsaved()), (Some(&failed), false));
        }
    }

    /// Replicas of different releases share the ConfigMap, so this text must keep its meaning.
    #[test]
    fn format_1_is_read_and_written_unchanged() {
        let saved = concat!(
            r#"{"Component":{"bus":{"at":32400001,"category":"pubsub","outcome":"passed","revision":"77aa00bb 1"},"#,
            r#""store":{"at":32400002,"outcome":{"failed":"it exited"},"revision":"0f3a9c1e 4 valkey=8812"}},"#,
            r#""HTTPEndpoint":{"api":{"at":32400003,"outcome":"deleted","revision":""}},"#,
            r#""Resiliency":{"new":{"at":32400004,"outcome":"changed","revision":"c0ffee00 2"},"#,
            r#""old":{"at":32400005,"outcome":"found","revision":"c0ffee01 1"}}}"#,
        );
        let mut ledger = ledger(0);
        ledger.merge(saved);
        let store = Revision::new("0f3a9c1e-5d0b-4c57-9a41-6f2f6c1d8e33", 4, [("valkey", "8812")]);
        assert_eq!(ledger.outcome(KIND, "store", &store), Some(&Outcome::Failed("it exited".into())));
        assert!(ledger.get(ApiKind::HttpEndpoint, "api").unwrap().is_deleted());
        let value = |text: &str| serde_json::from_str::<serde_json::Value>(text).unwrap();
        assert_eq!(value(&ledger.save(Uptime::ZERO)), value(saved));
    }

    #[test]
    fn deletions_expire_by_age_and_number_and_do_not_come_back() {
        let (mut one, mut other) = (ledger(0), ledger(0));
        for number in 0..2_000 {
            one.note_deletion(KIND, &number.to_string().into(), Duration::from_secs(number));
        }
        other.merge(&one.save(Duration::from_secs(2_000)));
        assert_eq!(other.records(KIND).count(), DELETIONS);
        assert!(other.get(KIND, "1999").is_some());
        other.merge(&one.save(RECENT + Duration::from_secs(2_000)));
        assert!(one.is_empty() && !other.is_unsaved());
    }

    #[test]
    fn only_the_largest_namespace_loses_its_ledger() {
        let mut all = BTreeMap::from(
            [("a", SIZE / 3), ("b", SIZE / 2), ("c", SIZE / 3)].map(|(name, size)| (name.to_owned(), "x".repeat(size))),
        );
        assert_eq!(fit(&mut all), ["b"]);
        let mut given_up = ledger(0);
        given_up.merge(&all["b"]);
        assert!(!given_up.is_continued);
    }
}
