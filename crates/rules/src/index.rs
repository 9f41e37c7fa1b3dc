//! Lookup tables for the checks that relate an object to others, such as the apps and Components of each namespace.
//!
//! The index is built once from an inventory, so that the cost of checking one object does not grow with the number of
//! other objects.

pub mod oldest_sidecars;
pub mod policies;
pub mod topic_rights;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use self::oldest_sidecars::OldestSidecars;
use self::policies::Policies;
use self::topic_rights::TopicRights;
use crate::app_workload::AppWorkload;
use crate::component::{has_placeholder, is_actor_store, setting};
use crate::inventory::{Contents, Inventory};
use crate::json::{scalar, text};
use crate::kind::Kind;
use crate::nearest::neighbours;
use crate::object::Object;
use crate::placeholder::is_placeholder;
use crate::report::{APP, Absent};
use crate::secret_references::needed_store;
use crate::sidecar::annotations::{APP_PORT, COMPONENTS, CONFIG};

pub struct Index<'a> {
    pub inventory: &'a Inventory,
    namespaces: BTreeMap<&'a str, Namespace<'a>>,
}

/// The lookup tables for one namespace. Most references stay within it, because sidecars get only the resources of
/// their own namespace.
pub struct Namespace<'a> {
    pub name: &'a str,
    pub inventory: &'a Inventory,
    pub contents: &'a Contents,
    /// All objects of the namespace. Objects from the cluster come first, because a conflict is reported on the later
    /// object, which should be the one in the user's file.
    pub objects: Vec<&'a Object>,
    /// The apps of the namespace, by app ID.
    pub apps: BTreeMap<&'a str, App<'a>>,
    /// Folders that contain the manifest of a workload or pod with a sidecar.
    pub app_folders: BTreeSet<&'a Path>,
    /// Total number of pods of the apps that have a `dapr.io/app-port`.
    pub listening_pods: u64,
    pub has_pluggable_components: bool,
    /// For the name of each Configuration, the IDs of the apps that use it.
    pub users: BTreeMap<&'a str, BTreeSet<&'a str>>,
    pub components: BTreeMap<&'a str, Component<'a>>,
    /// The Components that are actor state stores, of which each app may get only one.
    pub actor_stores: Claims<'a>,
    /// Subscriptions by pub/sub and topic.
    pub topics: BTreeMap<(&'a str, &'a str), Claims<'a>>,
    pub policies: Policies<'a>,
    pub oldest_sidecars: OldestSidecars<'a>,
}

/// The workloads and pods with one app ID.
pub struct App<'a> {
    /// The workload that represents the app: the first one found, or the first pod if the app has no workload.
    pub first: AppWorkload<'a>,
    /// One of the app's pods, if any is known.
    pub pod: Option<AppWorkload<'a>>,
    pub has_port: bool,
    /// Sum of `spec.replicas` over the app's workloads. One without that field, such as a DaemonSet, counts as 1.
    wanted_pods: u64,
    /// Number of the app's known pods that have neither succeeded nor failed.
    running_pods: u64,
}

/// A Component, with the facts that the checks of other objects need about it.
pub struct Component<'a> {
    pub object: &'a Object,
    pub type_name: &'a str,
    scopes: BTreeSet<&'a str>,
    /// Any one app of the namespace that is not named in the Component's `scopes`.
    left_out: Option<&'a str>,
    /// Name of the secret store that must start before this Component, because it resolves the Component's secrets.
    pub needed_store: Option<&'a str>,
    pub topic_rights: TopicRights<'a>,
    /// The key, `consumerGroup` or `consumerID`, that is set to a constant and so puts all apps into one consumer
    /// group.
    pub fixed_consumer: Option<&'static str>,
}

/// Tracks objects of which each app may get at most one, such as actor state stores, in order to find conflicts. The
/// first object that is in scope for an app claims that app.
#[derive(Default)]
pub struct Claims<'a> {
    /// The first object that was added, whatever its scopes.
    first: Option<&'a Object>,
    /// The first object without scopes, which claims all apps that are not claimed yet.
    pub for_all: Option<&'a Object>,
    /// For each app ID, the first object that names it in `scopes`. Objects that were added after `for_all` are left
    /// out.
    pub by_app: BTreeMap<&'a str, &'a Object>,
}

impl<'a> Index<'a> {
    pub fn new(inventory: &'a Inventory) -> Self {
        let namespaces =
            inventory.all_contents().map(|(name, contents)| (name, Namespace::new(name, contents, inventory)));
        Self { inventory, namespaces: namespaces.collect() }
    }

    pub fn namespaces(&self) -> impl Iterator<Item = &Namespace<'a>> {
        self.namespaces.values()
    }

    pub fn namespace(&self, name: &str) -> Option<&Namespace<'a>> {
        self.namespaces.get(name)
    }
}

impl<'a> Namespace<'a> {
    fn new(name: &'a str, contents: &'a Contents, inventory: &'a Inventory) -> Self {
        let mut objects: Vec<&Object> = contents.objects().collect();
        objects.sort_by_key(|object| (object.origin().is_some(), inventory.is_aside(object)));
        let mut namespace = Self {
            name,
            inventory,
            contents,
            objects: Vec::new(),
            apps: BTreeMap::new(),
            app_folders: BTreeSet::new(),
            listening_pods: 0,
            has_pluggable_components: false,
            users: BTreeMap::new(),
            components: BTreeMap::new(),
            actor_stores: Claims::default(),
            topics: BTreeMap::new(),
            policies: Policies::default(),
            oldest_sidecars: OldestSidecars::default(),
        };
        let defaults = namespace.get(Kind::Namespace, name);
        let workloads: Vec<_> = objects.iter().filter_map(|object| AppWorkload::of(object, defaults)).collect();
        for workload in &workloads {
            namespace.add_workload(*workload);
        }
        namespace.oldest_sidecars = OldestSidecars::of(contents, workloads.into_iter());
        let listening = namespace.apps.values().filter(|app| app.has_port);
        namespace.listening_pods = listening.map(App::pods).fold(0, u64::saturating_add);
        for object in &objects {
            namespace.add_resource(object);
        }
        Self { objects, ..namespace }
    }

    fn add_workload(&mut self, workload: AppWorkload<'a>) {
        let id = workload.id();
        self.app_folders.extend(workload.object.folder());
        self.users.entry(text(workload.annotation(&CONFIG))).or_default().insert(id);
        self.has_pluggable_components |= !workload.annotation(&COMPONENTS).is_null();
        if id.is_empty() {
            return;
        }
        let app = self.apps.entry(id).or_insert(App {
            first: workload,
            pod: None,
            has_port: false,
            wanted_pods: 0,
            running_pods: 0,
        });
        app.has_port |= !matches!(&*scalar(workload.annotation(&APP_PORT)), "" | "0");
        let json = workload.object.json();
        if workload.object.kind() == Kind::Pod {
            app.pod = Some(workload);
            app.running_pods += u64::from(!matches!(text(&json["status"]["phase"]), "Succeeded" | "Failed"));
        } else {
            app.wanted_pods = app.wanted_pods.saturating_add(json["spec"]["replicas"].as_u64().unwrap_or(1));
            if app.first.object.kind() == Kind::Pod {
                app.first = workload;
            }
        }
    }

    fn add_resource(&mut self, object: &'a Object) {
        let spec = object.spec();
        match object.kind() {
            Kind::Component => {
                let scopes: BTreeSet<&str> = object.scopes().iter().map(text).collect();
                let is_fixed = |key: &&str| {
                    let value = text(&setting(object, key)["value"]);
                    !value.is_empty() && !has_placeholder(value) && !is_placeholder(value)
                };
                let component = Component {
                    object,
                    type_name: text(&spec["type"]),
                    left_out: self.apps.keys().copied().find(|app| !scopes.contains(app)),
                    scopes,
                    needed_store: needed_store(object).map(text),
                    topic_rights: TopicRights::of(object),
                    fixed_consumer: ["consumerGroup", "consumerID"].into_iter().find(is_fixed),
                };
                self.components.insert(object.name(), component);
                if is_actor_store(object) && !self.inventory.is_aside(object) {
                    self.actor_stores.add(object);
                }
            }
            Kind::Subscription if !self.inventory.is_aside(object) => {
                self.topics.entry((text(&spec["pubsubname"]), text(&spec["topic"]))).or_default().add(object);
            }
            Kind::Resiliency => self.policies.add(object),
            _ => {}
        }
    }

    pub fn get(&self, kind: Kind, name: &str) -> Option<&'a Object> {
        self.contents.entry(kind, name).map(|entry| &*entry.object)
    }

    pub fn workload(&self, object: &'a Object) -> Option<AppWorkload<'a>> {
        AppWorkload::of(object, self.get(Kind::Namespace, self.name))
    }

    /// Whether the inventory has all objects of this kind in the namespace, so that any other one does not exist.
    pub fn is_listed(&self, kind: Kind) -> bool {
        self.inventory.is_listed(kind, self.name)
    }

    /// Whether all apps of the namespace are known. That needs all its Pods and all its Deployments: Pods reveal the
    /// apps of unknown controllers, and Deployments reveal the apps that have no pods.
    pub fn knows_all_apps(&self) -> bool {
        self.is_listed(Kind::Pod) && self.is_listed(Kind::Deployment)
    }

    /// Describes an object that [`Self::get`] did not find.
    pub fn absent<'n>(&'n self, kind: Kind, name: &'n str) -> Absent<'n> {
        let is_possible = self.contents.is_possible(kind, name);
        let known = self.contents.objects.get(&kind).filter(|_| !is_possible);
        Absent {
            noun: kind.name(),
            name,
            namespace: self.name,
            is_certain: !is_possible && (self.is_listed(kind) || self.contents.is_marked_absent(kind, name)),
            known: Box::new(known.into_iter().flat_map(|known| neighbours(name, known))),
        }
    }

    /// Describes an app that was not found, for a finding about a reference to it. `None` if the app exists.
    pub fn absent_app<'n>(&'n self, name: &'n str) -> Option<Absent<'n>> {
        (!self.apps.contains_key(name)).then(|| Absent {
            noun: APP,
            name,
            namespace: self.name,
            is_certain: self.knows_all_apps(),
            known: Box::new(neighbours(name, &self.apps)),
        })
    }
}

impl App<'_> {
    /// The number of the app's pods: the replicas that its workloads ask for, or the live pods if it has no workload.
    pub fn pods(&self) -> u64 {
        if self.first.object.kind() == Kind::Pod { self.running_pods } else { self.wanted_pods }
    }
}

impl<'a> Component<'a> {
    /// Whether the Component is in scope for the app.
    pub fn reaches(&self, app: &str) -> bool {
        self.scopes.is_empty() || self.scopes.contains(app)
    }

    /// An app for which `user`, an object that refers to this Component, is in scope while the Component is not.
    pub fn misses(&self, user: &'a Object) -> Option<&'a str> {
        match user.scopes() {
            [] => self.left_out.filter(|_| !self.scopes.is_empty()),
            scopes => scopes.iter().map(text).find(|app| !self.reaches(app)),
        }
    }
}

impl<'a> Claims<'a> {
    fn add(&mut self, object: &'a Object) {
        self.first.get_or_insert(object);
        if object.scopes().is_empty() {
            self.for_all.get_or_insert(object);
        }
        for app in object.scopes().iter().filter(|_| self.for_all.is_none()) {
            self.by_app.entry(text(app)).or_insert(object);
        }
    }

    /// The first object that is in scope for the app.
    pub fn of(&self, app: &str) -> Option<&'a Object> {
        self.by_app.get(app).copied().or(self.for_all)
    }

    /// An earlier object that conflicts with `object`, because both are in scope for the same app.
    pub fn rival(&self, object: &Object) -> Option<&'a Object> {
        let is_other = |other: &&Object| !std::ptr::eq(*other, object);
        match object.scopes() {
            [] => self.first.filter(is_other),
            scopes => scopes.iter().filter_map(|app| self.of(text(app))).find(is_other),
        }
    }
}
