//! What the rules across objects look up. It is built once, so that the work for an object does not grow with the
//! number of others.

pub mod oldest_sidecars;
pub mod policies;
pub mod topic_rights;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use self::oldest_sidecars::OldestSidecars;
use self::policies::Policies;
use self::topic_rights::TopicRights;
use crate::app_workload::AppWorkload;
use crate::component::{is_actor_store, setting};
use crate::inventory::{Contents, Inventory};
use crate::json::{scalar, text};
use crate::kind::Kind;
use crate::nearest::neighbours;
use crate::object::Object;
use crate::report::{APP, Absent};
use crate::secret_references::needed_store;
use crate::sidecar::annotations::{APP_PORT, COMPONENTS, CONFIG};

pub struct Index<'a> {
    pub inventory: &'a Inventory,
    namespaces: BTreeMap<&'a str, Namespace<'a>>,
}

/// Sidecars get only the resources of their own namespace.
pub struct Namespace<'a> {
    pub name: &'a str,
    pub inventory: &'a Inventory,
    pub contents: &'a Contents,
    /// Those of the cluster come first, so that a conflict is reported on the object of a file.
    pub objects: Vec<&'a Object>,
    pub apps: BTreeMap<&'a str, App<'a>>,
    /// Folders with the manifest of an app.
    pub app_folders: BTreeSet<&'a Path>,
    /// Pods of all apps that have a port.
    pub listening_pods: u64,
    pub has_pluggable_components: bool,
    /// App IDs by the name of their Configuration.
    pub users: BTreeMap<&'a str, BTreeSet<&'a str>>,
    pub components: BTreeMap<&'a str, Component<'a>>,
    pub actor_stores: Claims<'a>,
    /// Subscriptions by pub/sub and topic.
    pub topics: BTreeMap<(&'a str, &'a str), Claims<'a>>,
    pub policies: Policies<'a>,
    pub oldest_sidecars: OldestSidecars<'a>,
}

/// The workloads and pods with one app ID.
pub struct App<'a> {
    /// A workload, or if there is none a pod.
    pub first: AppWorkload<'a>,
    /// One of its pods.
    pub pod: Option<AppWorkload<'a>>,
    pub has_port: bool,
    wanted_pods: u64,
    running_pods: u64,
}

pub struct Component<'a> {
    pub object: &'a Object,
    pub type_name: &'a str,
    scopes: BTreeSet<&'a str>,
    /// An app of the namespace that is not in the scopes.
    left_out: Option<&'a str>,
    /// The secret store that it waits for.
    pub needed_store: Option<&'a str>,
    pub topic_rights: TopicRights<'a>,
    /// The key that gives all apps the same consumer group.
    pub fixed_consumer: Option<&'static str>,
}

/// Objects of which an app must get at most one. Each slot keeps its first object.
#[derive(Default)]
pub struct Claims<'a> {
    first: Option<&'a Object>,
    /// The first without scopes.
    pub for_all: Option<&'a Object>,
    /// Only those that came before `for_all`.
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
                    !value.is_empty() && !value.contains('{')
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

    pub fn is_listed(&self, kind: Kind) -> bool {
        self.inventory.is_listed(kind, self.name)
    }

    /// Whether all apps are known. Pods show those of unknown controllers, and workloads those without pods.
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

    /// `None` if the app exists.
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
    pub fn pods(&self) -> u64 {
        if self.first.object.kind() == Kind::Pod { self.running_pods } else { self.wanted_pods }
    }
}

impl<'a> Component<'a> {
    pub fn reaches(&self, app: &str) -> bool {
        self.scopes.is_empty() || self.scopes.contains(app)
    }

    /// An app that gets `user` but not this Component.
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

    /// The first object that reaches the app.
    pub fn of(&self, app: &str) -> Option<&'a Object> {
        self.by_app.get(app).copied().or(self.for_all)
    }

    /// An earlier object that reaches an app of `object`.
    pub fn rival(&self, object: &Object) -> Option<&'a Object> {
        let is_other = |other: &&Object| !std::ptr::eq(*other, object);
        match object.scopes() {
            [] => self.first.filter(is_other),
            scopes => scopes.iter().filter_map(|app| self.of(text(app))).find(is_other),
        }
    }
}
