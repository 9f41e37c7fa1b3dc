//! The objects that are known, and what is known to be absent.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use literals::names::is_subdomain;

use crate::json::text;
use crate::kind::Kind;
use crate::object::Object;
use crate::secret_references::kubernetes_references;

/// Objects of files, of a cluster, or of both. An object that it lacks may exist, unless its kind is marked as listed
/// or the object as absent.
#[derive(Debug, Clone, Default)]
pub struct Inventory {
    namespaces: BTreeMap<String, Contents>,
    /// Kinds that are listed in all namespaces.
    listed: BTreeSet<Kind>,
    control_plane_namespace: Option<String>,
    pub(crate) always_checks_scopes: bool,
    /// The folder whose objects are applied together. Those of other folders may be alternatives to them.
    focus: Option<PathBuf>,
}

/// What is known about one namespace.
#[derive(Debug, Clone, Default)]
pub(crate) struct Contents {
    /// By kind and name.
    pub objects: BTreeMap<Kind, BTreeMap<String, Entry>>,
    listed: BTreeSet<Kind>,
    absent: BTreeMap<Kind, BTreeSet<String>>,
    possible: BTreeMap<Kind, BTreeSet<String>>,
    /// By app ID.
    pub actor_types: BTreeMap<String, Vec<String>>,
}

#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub object: Arc<Object>,
    /// The objects with the same name in earlier files.
    pub earlier: Vec<Arc<Object>>,
    /// The cluster's, if `object` is of a file.
    pub stored: Option<Arc<Object>>,
}

impl Entry {
    /// In the order in which they were added.
    pub fn copies(&self) -> impl Iterator<Item = &Arc<Object>> {
        self.earlier.iter().chain([&self.object])
    }
}

impl Inventory {
    /// Adds an object. An object of a file hides the cluster's with the same name; those of earlier files are still
    /// checked.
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

    /// Declares that all objects of the kind were added: those of one namespace, or with `None` those of all.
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

    /// Adds the actor types that an app's sidecars report. Placement does not know those of an app without a store.
    pub fn add_actor_types(&mut self, namespace: &str, app_id: &str, types: Vec<String>) {
        self.contents(namespace).actor_types.entry(app_id.to_owned()).or_default().extend(types);
    }

    /// Names the namespace whose Configuration `daprsystem` the control plane reads.
    pub fn set_control_plane_namespace(&mut self, namespace: &str) {
        self.control_plane_namespace = Some(namespace.to_owned());
    }

    /// Reports scopes that name no app also in a namespace without apps, whose resources otherwise get only a note.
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

    /// `None` does not mean that it is absent. Of a file's object and the cluster's, this is the file's.
    pub fn get(&self, kind: Kind, namespace: &str, name: &str) -> Option<&Object> {
        self.namespaces.get(namespace)?.entry(kind, name).map(|entry| &*entry.object)
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.namespaces.values().flat_map(|contents| contents.objects.values()).flat_map(BTreeMap::values)
    }

    /// The same inventory, with `choose` applied to each entry that has several copies.
    pub(crate) fn view(&self, focus: Option<&Path>, choose: impl Fn(&Entry) -> Entry) -> Self {
        let mut view = Self { focus: focus.map(Path::to_owned), ..self.clone() };
        let kinds = view.namespaces.values_mut().flat_map(|contents| contents.objects.values_mut());
        for entry in kinds.flat_map(BTreeMap::values_mut).filter(|entry| !entry.earlier.is_empty()) {
            *entry = choose(entry);
        }
        view
    }

    /// Whether the object may be an alternative to those that are judged. It then conflicts with none of them.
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
