//! Bounds the cardinality of metrics that have the app id as a label.
//!
//! Users choose app ids, and any pod can send the injector forged admission reviews with arbitrary ones. At the limit,
//! a new app id evicts one from the client address that has the most. If that is its own address, it evicts one from
//! that address's largest namespace. In both cases the loser must have more app ids than the newcomer's source would
//! have; otherwise the newcomer gets the label `_other`. So a flood from one source cannot take the series of smaller
//! sources.

use std::collections::{BTreeMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;

/// Maximum number of app ids that have their own series in the metrics of one process.
pub const MAX_APP_IDS: usize = 5000;
/// The label value shared by all app ids without their own series. It cannot collide, because app ids have no
/// underscores.
const OTHER: &str = "_other";
/// Maximum length of a namespace's name in Kubernetes. A longer name is forged, and is stored as the empty string.
const LONGEST_NAMESPACE: usize = 63;

/// Where an app id comes from.
#[derive(Debug, Clone, Copy)]
pub struct Origin<'a> {
    /// Address of the client that sent it; `None` for objects that were read from the API server.
    pub address: Option<IpAddr>,
    /// Namespace of the app.
    pub namespace: &'a str,
}

/// The set of app ids that currently have their own series.
#[derive(Debug, Default)]
pub struct AppIds {
    known: HashSet<Arc<str>>,
    origins: BTreeMap<Option<IpAddr>, Namespaces>,
}

type Namespaces = BTreeMap<String, Vec<Arc<str>>>;

impl AppIds {
    /// Returns the label value for `app_id`: the id itself, or `_other` if there is no room for it. If it evicts
    /// another app id, `forget` is called with that one, and must remove its series.
    pub fn label(&mut self, app_id: &str, origin: Origin<'_>, forget: impl FnOnce(&str)) -> String {
        if self.known.contains(app_id) {
            return app_id.to_owned();
        }
        let namespace = if origin.namespace.len() > LONGEST_NAMESPACE { "" } else { origin.namespace };
        if self.known.len() >= MAX_APP_IDS {
            let Some(replaced) = self.replace(origin.address, namespace) else { return OTHER.to_owned() };
            self.known.remove(&replaced);
            forget(&replaced);
        }
        let label: Arc<str> = app_id.into();
        self.known.insert(Arc::clone(&label));
        self.origins.entry(origin.address).or_default().entry(namespace.to_owned()).or_default().push(label);
        app_id.to_owned()
    }

    /// Evicts and returns an app id from an address or namespace that has more of them than the newcomer's would have.
    /// Returns `None` if there is no such address or namespace.
    fn replace(&mut self, address: Option<IpAddr>, namespace: &str) -> Option<Arc<str>> {
        let count = |namespaces: &Namespaces| namespaces.values().map(Vec::len).sum::<usize>();
        let own = self.origins.get(&address).map_or(0, count) + 1;
        let largest = self.origins.iter().map(|(address, namespaces)| (count(namespaces), *address)).max();
        let other = largest.filter(|(max, _)| *max > own).map(|(_, other)| other);
        let namespaces = self.origins.get_mut(&other.unwrap_or(address))?;
        let own = if other.is_some() { 0 } else { namespaces.get(namespace).map_or(0, Vec::len) + 1 };
        let (largest, app_ids) = namespaces.iter_mut().max_by_key(|(_, app_ids)| app_ids.len())?;
        let replaced = if app_ids.len() > own { app_ids.pop() } else { None };
        if app_ids.is_empty() {
            let largest = largest.clone();
            namespaces.remove(&largest);
        }
        replaced
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// App ids of which as many as possible are `name-<number>` from one address.
    struct Run {
        app_ids: AppIds,
        replaced: Vec<String>,
    }

    impl Run {
        fn flooded(address: u8, namespace: impl Fn(usize) -> String) -> Self {
            let mut run = Self { app_ids: AppIds::default(), replaced: Vec::new() };
            for number in 0..MAX_APP_IDS {
                assert!(run.is_label(&format!("flood-{number}"), address, &namespace(number)));
            }
            run
        }

        /// Whether the app id has its own label.
        fn is_label(&mut self, app_id: &str, address: u8, namespace: &str) -> bool {
            let origin = Origin { address: Some(IpAddr::from([10, 0, 0, address])), namespace };
            let label = self.app_ids.label(app_id, origin, |replaced| self.replaced.push(replaced.to_owned()));
            assert!(label == app_id || label == OTHER, "{label}");
            label == app_id
        }

        /// Whether only the flood lost labels, `count` of them.
        fn has_replaced(&self, count: usize) -> bool {
            self.replaced.len() == count && self.replaced.iter().all(|app_id| app_id.starts_with("flood-"))
        }
    }

    #[test]
    fn a_flood_from_one_address_leaves_others_their_labels() {
        let mut run = Run::flooded(1, |number| format!("forged-{number}"));
        for number in 0..100 {
            assert!(run.is_label(&format!("app-{number}"), 2, "shop"));
            assert!(!run.is_label(&format!("more-{number}"), 1, &format!("more-{number}")), "the flood goes on");
        }
        assert!(run.is_label("app-0", 2, "shop") && run.has_replaced(100));
        assert_eq!(run.app_ids.known.len(), MAX_APP_IDS);
        assert_eq!(run.app_ids.origins.values().map(BTreeMap::len).sum::<usize>(), MAX_APP_IDS - 100 + 1);
    }

    #[test]
    fn a_namespace_with_too_many_leaves_others_their_labels() {
        let mut run = Run::flooded(1, |_| "greedy".to_owned());
        assert!(!run.is_label("more", 1, "greedy"));
        assert!(run.is_label("app", 1, "shop") && run.has_replaced(1));
    }

    #[test]
    fn long_names_of_forged_namespaces_are_not_stored() {
        let run = Run::flooded(1, |number| format!("{number}{}", "x".repeat(LONGEST_NAMESPACE)));
        assert_eq!(run.app_ids.origins.values().flat_map(BTreeMap::keys).collect::<Vec<_>>(), [""]);
    }
}
