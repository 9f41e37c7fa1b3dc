//! The set of objects that are analyzed together, and the knowledge of which other objects certainly do not exist.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use literals::names::is_subdomain;

use crate::json::text;
use crate::kind::Kind;
use crate::object::Object;
use crate::secret_references::kubernetes_references;

/// Objects from files, from a cluster, or from both. An object that is not in the inventory may still exist, unless its
/// kind is marked as completely listed, or the object itself is marked as absent.
#[derive(Debug, Clone, Default)]
pub struct Inventory {
    namespaces: BTreeMap<String, Contents>,
    /// Kinds whose objects were all added, in every namespace.
    listed: BTreeSet<Kind>,
    control_plane_namespace: Option<String>,
    /// Whether unknown apps in `scopes` are reported even in a namespace without any app.
    pub(crate) always_checks_scopes: bool,
    /// The folder whose objects are being checked, in a view for that folder (see the module `copies`). It is set only
    /// if folders define some object differently. Objects in other folders may then be alternatives, such as for
    /// another environment.
    focus: Option<PathBuf>,
}

/// What is known about one namespace.
#[derive(Debug, Clone, Default)]
pub(crate) struct Contents {
    /// The objects, by kind and name.
    pub objects: BTreeMap<Kind, BTreeMap<String, Entry>>,
    /// Kinds whose objects in this namespace were all added.
    listed: BTreeSet<Kind>,
    /// Names of objects that are known not to exist, by kind.
    absent: BTreeMap<Kind, BTreeSet<String>>,
    /// Names of objects that were not added but may exist even if their kind is listed, by kind.
    possible: BTreeMap<Kind, BTreeSet<String>>,
    /// The actor types that sidecars have reported, by app ID.
    pub actor_types: BTreeMap<String, Vec<String>>,
}

/// All definitions of the object with one kind, namespace and name.
#[derive(Debug, Clone)]
pub(crate) struct Entry {
    /// The definition that counts: the one in the last file, or the cluster's if no file has one.
    pub object: Arc<Object>,
    /// The definitions that were read from files before `object`.
    pub earlier: Vec<Arc<Object>>,
    /// The version in the cluster, if `object` comes from a file and hides it.
    pub stored: Option<Arc<Object>>,
}

impl Entry {
    /// The earlier definitions and then `object`, in the order in which they were added.
    pub fn copies(&self) -> impl Iterator<Item = &Arc<Object>> {
        self.earlier.iter().chain([&self.object])
    }
}

impl Inventory {
    /// Adds an object. An object from a file hides the cluster's object with the same name. If several files define it,
    /// the last definition counts, but the earlier ones are still checked.
    pub fn add(&mut self, object: impl Into<Arc<Object>>) {
        let object = object.into();
        let of_kind = self.contents(object.namespace()).objects.entry(object.kind()).or_default();
        let key = match (object.name(), object.kind()) {
            ("", _) => format!("/{}", of_kind.len()),
            (name, Kind::Other) => format!("{}/{name}", text(&object.json()["kind"])),
            (name, _) => name.to_owned(),
        };
        match of_kind.get_mut(&key) {
            None => drop(of_kind.insert(key, Entry { object, earlier: Vec::new(), stored: None })),
            Some(entry) if object.origin().is_some() => {
                let hidden = std::mem::replace(&mut entry.object, object);
                if hidden.origin().is_some() {
                    entry.earlier.push(hidden);
                } else {
                    entry.stored = Some(hidden);
                }
            }
            Some(entry) if entry.object.origin().is_some() => entry.stored = Some(object),
            Some(entry) => entry.object = object,
        }
    }

    /// Declares that all objects of the kind were added, in one namespace or, with `None`, in all. A reference to any
    /// other object of that kind is then certainly broken, unless [`Self::mark_possible`] exempts that object.
    pub fn mark_listed(&mut self, kind: Kind, namespace: Option<&str>) {
        match namespace {
            Some(namespace) => self.contents(namespace).listed.insert(kind),
            None => self.listed.insert(kind),
        };
    }

    /// Declares that the cluster has no such object.
    pub fn mark_absent(&mut self, kind: Kind, namespace: &str, name: &str) {
        self.contents(namespace).absent.entry(kind).or_default().insert(name.to_owned());
    }

    /// Declares that an object which was not added may exist, even if its kind is listed.
    pub fn mark_possible(&mut self, object: &Object) {
        self.contents(object.namespace()).possible.entry(object.kind()).or_default().insert(object.name().to_owned());
    }

    /// Adds the actor types that an app's sidecars report. They must come from the sidecars, because placement does not
    /// learn the types of an app without an actor state store.
    pub fn add_actor_types(&mut self, namespace: &str, app_id: &str, types: Vec<String>) {
        self.contents(namespace).actor_types.entry(app_id.to_owned()).or_default().extend(types);
    }

    /// Names the namespace whose Configuration `daprsystem` the control plane reads.
    pub fn set_control_plane_namespace(&mut self, namespace: &str) {
        self.control_plane_namespace = Some(namespace.to_owned());
    }

    /// Makes the checks report unknown apps in `scopes` even in a namespace without any app. By default, one finding of
    /// severity `Info`, which says that the namespace has no app, replaces those findings.
    pub fn always_check_scopes(&mut self) {
        self.always_checks_scopes = true;
    }

    /// Namespace and name of each Secret that an object refers to and that was not added yet.
    pub fn wanted_secrets(&self) -> Vec<(String, String)> {
        let mut wanted = BTreeSet::new();
        for object in self.copies() {
            let names = kubernetes_references(object).into_iter().map(|reference| reference.name);
            let names = names.filter(|name| is_subdomain(name));
            let unknown = names.filter(|name| self.get(Kind::Secret, object.namespace(), name).is_none());
            wanted.extend(unknown.map(|name| (object.namespace().to_owned(), name.to_owned())));
        }
        wanted.into_iter().collect()
    }

    /// The namespaces that have objects.
    pub fn namespaces(&self) -> Vec<String> {
        self.all_contents().filter(|(_, contents)| !contents.objects.is_empty()).map(|(name, _)| name.into()).collect()
    }

    /// All objects, by namespace, kind and name.
    pub fn objects(&self) -> impl Iterator<Item = &Object> {
        self.namespaces.values().flat_map(Contents::objects)
    }

    /// Like [`Self::objects`], with every copy of an object that several files define.
    pub fn copies(&self) -> impl Iterator<Item = &Object> {
        self.entries().flat_map(Entry::copies).map(|object| &**object)
    }

    /// Looks up an object. If both a file and the cluster have it, this is the file's version. `None` means only that
    /// it is not in the inventory; it may still exist.
    pub fn get(&self, kind: Kind, namespace: &str, name: &str) -> Option<&Object> {
        self.namespaces.get(namespace)?.entry(kind, name).map(|entry| &*entry.object)
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.namespaces.values().flat_map(|contents| contents.objects.values()).flat_map(BTreeMap::values)
    }

    /// A clone of the inventory for checking the folder `focus`. `choose` selects the copy that counts for each object
    /// that files define several times.
    pub(crate) fn view(&self, focus: Option<&Path>, choose: impl Fn(&Entry) -> Entry) -> Self {
        let mut view = Self { focus: focus.map(Path::to_owned), ..self.clone() };
        let kinds = view.namespaces.values_mut().flat_map(|contents| contents.objects.values_mut());
        for entry in kinds.flat_map(BTreeMap::values_mut).filter(|entry| !entry.earlier.is_empty()) {
            *entry = choose(entry);
        }
        view
    }

    /// Whether the object comes from another folder than the one being checked. It may then be an alternative to that
    /// folder's objects, and so is not reported as conflicting with them. Always false unless different folders define
    /// some object differently.
    pub(crate) fn is_aside(&self, object: &Object) -> bool {
        self.focus.as_deref().is_some_and(|focus| object.folder().is_some_and(|folder| folder != focus))
    }

    pub(crate) fn all_contents(&self) -> impl Iterator<Item = (&str, &Contents)> {
        self.namespaces.iter().map(|(name, contents)| (name.as_str(), contents))
    }

    pub(crate) fn is_listed(&self, kind: Kind, namespace: &str) -> bool {
        self.listed.contains(&kind) || self.namespaces.get(namespace).is_some_and(|found| found.listed.contains(&kind))
    }

    pub(crate) fn control_plane_namespace(&self) -> Option<&str> {
        self.control_plane_namespace.as_deref()
    }

    fn contents(&mut self, namespace: &str) -> &mut Contents {
        self.namespaces.entry(namespace.to_owned()).or_default()
    }
}

impl Contents {
    pub fn objects(&self) -> impl Iterator<Item = &Object> {
        self.objects.values().flat_map(BTreeMap::values).map(|entry| &*entry.object)
    }

    pub fn entry(&self, kind: Kind, name: &str) -> Option<&Entry> {
        self.objects.get(&kind)?.get(name)
    }

    pub fn is_possible(&self, kind: Kind, name: &str) -> bool {
        self.possible.get(&kind).is_some_and(|names| names.contains(name))
    }

    pub fn is_marked_absent(&self, kind: Kind, name: &str) -> bool {
        self.absent.get(&kind).is_some_and(|names| names.contains(name))
    }
}
