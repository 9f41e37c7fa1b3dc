//! Values of the Secrets that objects of one namespace refer to.
//!
//! Only the referenced keys are kept. If a key or Secret is deleted, its last value is still served, because sidecars
//! close a component that loses a value (docs/compatibility/operator.md#missing-secrets). `Debug` shows no values.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use literals::names::is_subdomain;

use crate::core::api_kind::ApiKind;
use crate::core::encoding::template::{Absence, Lookup};

pub type SecretData = BTreeMap<String, Vec<u8>>;

/// Kind and name of an object that refers to a Secret.
pub type Referrer = (ApiKind, Arc<str>);

/// The result of fetching a Secret.
#[derive(Clone, PartialEq, Eq)]
pub enum SecretState {
    /// Contains the data and the Secret's `resourceVersion`.
    Data(SecretData, String),
    Missing,
    /// The operator may not read the Secret, or its name is invalid. Contains the reason.
    Refused(String),
    /// The API server has not answered in time. Fetching continues.
    Late,
}

impl fmt::Debug for SecretState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Data(..) => f.write_str("Data(…)"),
            Self::Missing => f.write_str("Missing"),
            Self::Refused(reason) => f.debug_tuple("Refused").field(reason).finish(),
            Self::Late => f.write_str("Late"),
        }
    }
}

/// The result of the last fetch of a Secret, without its data.
#[derive(Clone, Default, PartialEq, Eq)]
enum Fetched {
    #[default]
    NotYet,
    Data,
    Nothing(Absence),
}

/// The state of one referenced key of a Secret.
#[derive(PartialEq, Eq)]
enum Key {
    /// The Secret has not been fetched since the key was first referenced. List calls of sidecars wait for it.
    Unread,
    /// Like `Unread`, but the fetch has timed out, so list calls no longer wait.
    Late,
    Absent,
    Value {
        value: Vec<u8>,
        /// False if the key was removed from the Secret, and `value` is its last known value.
        is_current: bool,
    },
}

/// A Secret that at least one object refers to.
#[derive(Default)]
struct ReferencedSecret {
    fetched: Fetched,
    /// The `resourceVersion` of the last data.
    version: String,
    keys: BTreeMap<String, Key>,
    /// Number of objects that refer to each key.
    users: BTreeMap<String, usize>,
    /// The keys that each object refers to.
    referrers: BTreeMap<Referrer, BTreeSet<String>>,
}

#[derive(Default)]
pub struct SecretIndex {
    by_name: BTreeMap<String, ReferencedSecret>,
    /// Names of the Secrets that each object refers to.
    names: BTreeMap<Referrer, BTreeSet<String>>,
}

impl SecretIndex {
    /// Sets the keys of `secret` that `referrer` refers to. Returns whether the Secret must be fetched, because it or
    /// one of the keys was not referenced before. An invalid name of a Secret is ignored, and gives false.
    pub fn refer(&mut self, referrer: &Referrer, secret: &str, keys: BTreeSet<String>) -> bool {
        if !is_subdomain(secret) {
            return false;
        }
        let known = self.by_name.entry(secret.to_owned()).or_default();
        let mut is_wanted = known.referrers.is_empty();
        for key in &keys {
            if !known.keys.contains_key(key) {
                known.keys.insert(key.clone(), Key::Unread);
                is_wanted = true;
            }
        }
        known.refer(referrer, keys);
        self.names.entry(referrer.clone()).or_default().insert(secret.to_owned());
        is_wanted
    }

    /// Removes the references of `referrer` to `secret`. Returns whether they were the last, in which case the Secret
    /// is forgotten.
    pub fn release(&mut self, referrer: &Referrer, secret: &str) -> bool {
        if let Some(names) = self.names.get_mut(referrer) {
            names.remove(secret);
            if names.is_empty() {
                self.names.remove(referrer);
            }
        }
        let Some(known) = self.by_name.get_mut(secret) else {
            return false;
        };
        known.refer(referrer, BTreeSet::new());
        let is_unused = known.referrers.is_empty();
        if is_unused {
            self.by_name.remove(secret);
        }
        is_unused
    }

    /// Stores the result of fetching a Secret. Returns the objects that refer to a changed key, whose JSON may have to
    /// be rendered again.
    pub fn observe(&mut self, secret: &str, observed: SecretState) -> Vec<Referrer> {
        let Some(known) = self.by_name.get_mut(secret) else {
            return Vec::new();
        };
        let changed = match observed {
            SecretState::Data(data, version) => known.set_data(data, version),
            SecretState::Missing => known.set_absence(Absence::Secret),
            SecretState::Refused(reason) => known.set_absence(Absence::Refused(reason.into())),
            // An earlier fetch has had a result, which stays valid while this answer is awaited.
            SecretState::Late if known.fetched != Fetched::NotYet => known.give_up_unread(),
            SecretState::Late => known.set_absence(Absence::Late),
        };
        let concerned = known.referrers.iter().filter(|(_, keys)| !keys.is_disjoint(&changed));
        concerned.map(|(referrer, _)| referrer.clone()).collect()
    }

    pub fn look_up(&self, secret: &str, key: &str) -> Lookup<'_> {
        if !is_subdomain(secret) {
            return Lookup::Absent(Absence::Name);
        }
        let Some(known) = self.by_name.get(secret) else {
            return Lookup::Unknown;
        };
        let absence = match &known.fetched {
            Fetched::NotYet | Fetched::Data => None,
            Fetched::Nothing(absence) => Some(absence.clone()),
        };
        match known.keys.get(key) {
            Some(Key::Value { value, is_current }) => {
                let vanished = absence.or_else(|| (!is_current).then_some(Absence::Key));
                Lookup::Value { value, vanished }
            }
            Some(Key::Absent) => Lookup::Absent(absence.unwrap_or(Absence::Key)),
            Some(Key::Late) => Lookup::Absent(absence.unwrap_or(Absence::Late)),
            None | Some(Key::Unread) => absence.map_or(Lookup::Unknown, Lookup::Absent),
        }
    }

    /// Names of the Secrets that `referrer` refers to.
    pub fn names_of(&self, referrer: &Referrer) -> impl Iterator<Item = &str> {
        self.names.get(referrer).into_iter().flatten().map(String::as_str)
    }

    /// Name and `resourceVersion` of each Secret that `referrer` refers to.
    pub fn versions_of(&self, referrer: &Referrer) -> impl Iterator<Item = (&str, &str)> {
        self.names_of(referrer).filter_map(|name| Some((name, self.by_name.get(name)?.version.as_str())))
    }

    pub fn is_referenced(&self, secret: &str) -> bool {
        self.by_name.contains_key(secret)
    }
}

impl ReferencedSecret {
    /// Replaces the keys that `referrer` refers to. Forgets keys without a reference.
    fn refer(&mut self, referrer: &Referrer, keys: BTreeSet<String>) {
        for key in &keys {
            *self.users.entry(key.clone()).or_default() += 1;
        }
        let before = if keys.is_empty() {
            self.referrers.remove(referrer)
        } else {
            self.referrers.insert(referrer.clone(), keys)
        };
        for key in before.into_iter().flatten() {
            if let Some(users) = self.users.get_mut(&key) {
                *users -= 1;
                if *users == 0 {
                    self.users.remove(&key);
                    self.keys.remove(&key);
                }
            }
        }
    }

    /// Stores the values of the referenced keys. Returns those that may have changed: all if `version` is a new one.
    fn set_data(&mut self, mut data: SecretData, version: String) -> BTreeSet<String> {
        let mut changed = self.set_fetched(Fetched::Data);
        if self.version != version {
            changed.extend(self.keys.keys().cloned());
            self.version = version;
        }
        for (name, known) in &mut self.keys {
            let found = match (data.remove(name), &mut *known) {
                (Some(value), _) => Key::Value { value, is_current: true },
                (None, Key::Value { value, .. }) => Key::Value { value: std::mem::take(value), is_current: false },
                (None, Key::Absent | Key::Unread | Key::Late) => Key::Absent,
            };
            if found != *known || matches!(found, Key::Value { is_current: false, .. }) {
                changed.insert(name.clone());
            }
            *known = found;
        }
        changed
    }

    /// Records why the Secret has no data, and keeps the known values. Returns all keys if that reason is new, or else
    /// none.
    fn set_absence(&mut self, absence: Absence) -> BTreeSet<String> {
        self.set_fetched(Fetched::Nothing(absence))
    }

    /// Stores the result of a fetch. Returns all referenced keys if it differs from the previous result, or else none.
    fn set_fetched(&mut self, fetched: Fetched) -> BTreeSet<String> {
        if self.fetched == fetched {
            return BTreeSet::new();
        }
        self.fetched = fetched;
        self.keys.keys().cloned().collect()
    }

    /// Marks all `Unread` keys as `Late`, so that list calls no longer wait for them. Returns those keys.
    fn give_up_unread(&mut self) -> BTreeSet<String> {
        let mut late = BTreeSet::new();
        for (name, key) in self.keys.iter_mut().filter(|(_, key)| **key == Key::Unread) {
            *key = Key::Late;
            late.insert(name.clone());
        }
        late
    }
}

impl fmt::Debug for SecretIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.by_name.keys()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn referrer(name: &str) -> Referrer {
        (ApiKind::Component, name.into())
    }

    fn keys(names: &[&str]) -> BTreeSet<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    fn data(pairs: &[(&str, &str)]) -> SecretState {
        let data = pairs.iter().map(|(key, value)| ((*key).to_owned(), value.as_bytes().to_vec()));
        SecretState::Data(data.collect(), String::new())
    }

    fn value(value: &str, vanished: Option<Absence>) -> Lookup<'_> {
        Lookup::Value { value: value.as_bytes(), vanished }
    }

    #[test]
    fn a_secret_is_wanted_once_for_each_key_and_forgotten_with_its_last_reference() {
        let mut secrets = SecretIndex::default();
        assert!(secrets.refer(&referrer("a"), "s", keys(&["k"])));
        assert!(!secrets.refer(&referrer("b"), "s", keys(&["k"])));
        assert!(secrets.refer(&referrer("b"), "s", keys(&["k", "l"])), "a key that was not read");
        assert!(!secrets.release(&referrer("a"), "s"));
        assert!(secrets.release(&referrer("b"), "s"));
        assert!(!secrets.is_referenced("s"));
        assert!(secrets.observe("s", data(&[("k", "v")])).is_empty());
    }

    #[test]
    fn a_vanished_secret_and_a_vanished_key_keep_their_last_value() {
        let mut secrets = SecretIndex::default();
        secrets.refer(&referrer("a"), "s", keys(&["k"]));
        assert_eq!(secrets.look_up("s", "k"), Lookup::Unknown);
        assert_eq!(secrets.observe("s", data(&[("k", "v")])), [referrer("a")]);
        assert_eq!(secrets.look_up("s", "k"), value("v", None));
        assert_eq!(secrets.observe("s", SecretState::Missing), [referrer("a")]);
        assert_eq!(secrets.look_up("s", "k"), value("v", Some(Absence::Secret)));
        assert_eq!(secrets.observe("s", data(&[("other", "w")])), [referrer("a")]);
        assert_eq!(secrets.look_up("s", "k"), value("v", Some(Absence::Key)));
        assert_eq!(secrets.observe("s", data(&[("k", "w")])), [referrer("a")]);
        assert_eq!(secrets.look_up("s", "k"), value("w", None));
    }

    #[test]
    fn the_same_answer_again_changes_nothing_and_no_value_shows() {
        let mut secrets = SecretIndex::default();
        secrets.refer(&referrer("a"), "s", keys(&["k"]));
        assert_eq!(secrets.observe("s", SecretState::Missing), [referrer("a")]);
        assert!(secrets.observe("s", SecretState::Missing).is_empty());
        assert_eq!(secrets.observe("s", data(&[("k", "hidden")])).len(), 1);
        assert!(secrets.observe("s", data(&[("k", "hidden")])).is_empty());
        assert!(!format!("{:?} {secrets:?}", data(&[("k", "hidden")])).contains("hidden"));
    }

    #[test]
    fn only_keys_that_are_referred_to_are_held() {
        let mut secrets = SecretIndex::default();
        secrets.refer(&referrer("a"), "s", keys(&["k"]));
        secrets.observe("s", data(&[("k", "v"), ("unused", "large")]));
        assert_eq!(secrets.look_up("s", "unused"), Lookup::Unknown);
    }

    #[test]
    fn an_answer_that_is_late_counts_as_missing_until_it_comes() {
        let mut secrets = SecretIndex::default();
        secrets.refer(&referrer("a"), "s", keys(&["k"]));
        assert_eq!(secrets.observe("s", SecretState::Late), [referrer("a")]);
        assert_eq!(secrets.look_up("s", "k"), Lookup::Absent(Absence::Late));
        secrets.observe("s", data(&[("k", "v")]));
        assert!(secrets.observe("s", SecretState::Late).is_empty());
        assert_eq!(secrets.look_up("s", "k"), value("v", None));
        assert!(secrets.refer(&referrer("b"), "s", keys(&["l"])));
        assert_eq!(secrets.look_up("s", "l"), Lookup::Unknown);
        assert_eq!(secrets.observe("s", SecretState::Late), [referrer("b")]);
        assert_eq!(secrets.look_up("s", "l"), Lookup::Absent(Absence::Late));
        assert_eq!(secrets.look_up("s", "k"), value("v", None));
        assert_eq!(secrets.observe("s", data(&[("k", "v")])), [referrer("b")]);
        assert_eq!(secrets.look_up("s", "l"), Lookup::Absent(Absence::Key));
    }

    /// Speed matters, because all namespaces share the task that fills the index, and the one that fetches Secrets.
    #[test]
    fn thousands_of_references_to_keys_of_one_secret_take_little_time() {
        let (mut secrets, begun) = (SecretIndex::default(), testkit::clock::ThreadTime::now());
        let names: Vec<String> = (0..2000).map(|number| format!("k{number}")).collect();
        for name in &names {
            secrets.refer(&referrer(name), "s", keys(&[name.as_str()]));
            assert_eq!(secrets.names_of(&referrer(name)).collect::<Vec<_>>(), ["s"]);
        }
        assert_eq!(secrets.observe("s", data(&[])).len(), names.len());
        assert_eq!(secrets.observe("s", data(&[("k7", "v")])), [referrer("k7")]);
        for name in &names {
            secrets.release(&referrer(name), "s");
        }
        assert!(secrets.by_name.is_empty() && secrets.names.is_empty());
        assert!(begun.elapsed() < Duration::from_secs(5), "{:?}", begun.elapsed());
    }

    #[test]
    fn a_name_that_no_secret_can_have_is_never_wanted() {
        let mut secrets = SecretIndex::default();
        for name in ["my secret", "?", "../../kube-system/secrets/x", "", "UPPER", "a..b", "-a", &"a".repeat(254)] {
            assert!(!secrets.refer(&referrer("a"), name, keys(&["k"])), "{name:?}");
            assert_eq!(secrets.look_up(name, "k"), Lookup::Absent(Absence::Name));
            assert!(!secrets.is_referenced(name));
        }
        assert!(secrets.refer(&referrer("a"), "a-1.b", keys(&["k"])));
    }
}
