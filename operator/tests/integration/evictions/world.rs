//! Plays the controllers, the kubelet, the injector and placement, and judges each eviction.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use proto::placement::absences::{Absence, AbsenceList, ListAbsences, Sidecar};
use serde_json::json;
use testkit::api_server::Fault;
use testkit::ca::TestCa;

use crate::cluster::Cluster;

pub const APPS: usize = 3;
const NAMESPACES: [&str; APPS] = ["shop", "shop", "bank"];
/// All times are in seconds.
pub const TICK: u32 = 2;
const START_TIME: u32 = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    ReplicaSet,
    /// With the strategy `OnDelete`.
    StatefulSet,
    Job,
}

#[derive(Clone, Copy, Debug)]
pub struct Shape {
    pub kind: Kind,
    pub replicas: usize,
    pub has_actors: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    NotAdmitted,
    NeverReady,
    HeldBack,
    OptedOut,
}

#[derive(Clone, Copy, Debug)]
pub enum Event {
    RootEndsInDays(i64),
    /// Whether sidecars reach it. The operator always does.
    Placement(bool),
    Injector(bool),
    Sentry(bool),
    ApiServer(bool),
    /// So many pods of the app never reconnect.
    Stranded(usize, usize),
    MissedByInjector(usize),
    PodDies(usize),
    App(usize, Option<Trouble>),
    NewLeader,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Pod {
    number: u32,
    app: usize,
    created: u32,
    revision: &'static str,
    /// `None` without a sidecar.
    has_new_root: Option<bool>,
    is_ready: bool,
    absent_since: Option<u32>,
    hangs: bool,
    actors_moved: bool,
}

impl Pod {
    fn name(&self) -> String {
        format!("app{}-{}", self.app, self.number)
    }

    fn address(&self) -> String {
        std::net::Ipv4Addr::from_bits((10 << 24) + self.number).to_string()
    }

    fn sidecar(&self) -> Sidecar {
        Sidecar {
            namespace: NAMESPACES[self.app].into(),
            app_id: format!("app{}", self.app),
            name: self.address() + ":50002",
        }
    }

    fn is_connected(&self) -> bool {
        self.is_ready && self.has_new_root.is_some() && self.absent_since.is_none()
    }
}

pub struct World {
    pub cluster: Cluster,
    shapes: [Shape; APPS],
    troubles: [Option<Trouble>; APPS],
    pods: Vec<Pod>,
    created: u32,
    now: u32,
    /// Before and during the rotation.
    anchors: [String; 2],
    days_left: Option<i64>,
    has_injector: bool,
    has_sentry: bool,
    reachable_since: Option<u32>,
}

impl World {
    pub fn new(shapes: [Shape; APPS]) -> Self {
        let old = TestCa::new().root_pem();
        let mut world = Self {
            cluster: Cluster::new(),
            shapes,
            troubles: [None; APPS],
            pods: Vec::new(),
            created: 0,
            now: 0,
            anchors: [old.clone(), TestCa::new().root_pem() + &old],
            days_left: None,
            has_injector: true,
            has_sentry: true,
            reachable_since: Some(0),
        };
        (0..=START_TIME).for_each(|_| world.tick().unwrap());
        world.publish();
        world
    }

    pub fn apply(&mut self, event: Event) {
        match event {
            Event::RootEndsInDays(days) => self.days_left = Some(days.min(self.days_left.unwrap_or(days))),
            Event::Placement(is_up) => self.reachable_since = is_up.then(|| self.reachable_since.unwrap_or(self.now)),
            Event::Injector(is_up) => self.has_injector = is_up,
            Event::Sentry(is_up) => self.has_sentry = is_up,
            Event::ApiServer(is_up) => self.cluster.fail(move |_| (!is_up).then_some(Fault::HangUp)),
            Event::Stranded(app, pods) => {
                self.pods
                    .iter_mut()
                    .filter(|pod| pod.app == app && pod.is_connected())
                    .take(pods)
                    .for_each(|pod| pod.hangs = true);
            }
            Event::MissedByInjector(app) => {
                self.delete(app, usize::MAX);
                self.create(app, false);
            }
            Event::PodDies(app) => self.delete(app, 1),
            Event::App(app, trouble) => self.troubles[app] = trouble,
            Event::NewLeader => {}
        }
        self.connect();
        self.publish();
    }

    pub fn tick(&mut self) -> Result<(), String> {
        self.now += TICK;
        let stored: Vec<_> = self.cluster.keys("pods").into_iter().map(|(.., name)| name).collect();
        let mut evicted: Vec<_> = self.pods.iter().filter(|pod| !stored.contains(&pod.name())).cloned().collect();
        // Within a tick, the order is not known. These wait for nothing.
        evicted.sort_by_key(|pod| pod.actors_moved);
        for pod in evicted {
            self.objection(&pod).map_or(Ok(()), |objection| Err(format!("evicted, although {objection}: {pod:?}")))?;
            self.pods.retain(|other| other.number != pod.number);
        }
        (0..APPS).for_each(|app| self.create(app, self.has_injector));
        for at in 0..self.pods.len() {
            let pod = &mut self.pods[at];
            let can_start = self.troubles[pod.app] != Some(Trouble::NeverReady)
                && (pod.has_new_root.is_none() || (self.has_sentry && self.reachable_since.is_some()));
            if !pod.is_ready && can_start && self.now >= pod.created + START_TIME {
                pod.is_ready = true;
                self.publish_pod(&self.pods[at]);
            }
        }
        self.connect();
        Ok(())
    }

    fn of(&self, app: usize) -> impl Iterator<Item = &Pod> {
        self.pods.iter().filter(move |pod| pod.app == app)
    }

    fn revision(&self, app: usize) -> &'static str {
        if self.shapes[app].kind == Kind::StatefulSet && self.troubles[app] == Some(Trouble::HeldBack) {
            "new"
        } else {
            "old"
        }
    }

    /// What speaks against evicting this pod now.
    fn objection(&self, pod: &Pod) -> Option<&'static str> {
        let Shape { kind, replicas, .. } = self.shapes[pod.app];
        let ready = self.of(pod.app).filter(|pod| pod.is_ready).count();
        let (is_bare, days_left) =
            (pod.has_new_root.is_none(), self.days_left.filter(|_| pod.has_new_root == Some(false)));
        let others_connect =
            self.pods.iter().any(|other| NAMESPACES[other.app] == NAMESPACES[pod.app] && other.is_connected());
        let is_stranded = pod.hangs && others_connect;
        let is_careful = !(is_stranded && pod.actors_moved);
        let lacks_pods = (if pod.is_ready { ready } else { self.of(pod.app).count() }) < replicas;
        let objections = [
            (self.troubles[pod.app] == Some(Trouble::OptedOut), "its app opts out"),
            (pod.revision != self.revision(pod.app), "its owner holds a template back"),
            (!is_bare && days_left.is_none() && !is_stranded, "a new pod would fare no better"),
            (!self.has_injector, "no injector is ready"),
            (is_careful && !self.has_sentry, "no sentry is ready"),
            (is_careful && kind == Kind::Job && !is_bare, "a Job loses its work"),
            (is_careful && kind != Kind::Job && lacks_pods, "its app lacks a pod"),
            (
                is_careful && pod.is_ready && ready == 1 && !is_bare && days_left.is_none_or(|days| days > 3),
                "it is the only one",
            ),
        ];
        objections.into_iter().find_map(|(holds, objection)| holds.then_some(objection))
    }

    /// A pod of a sound app that is not ready, or that should be evicted.
    pub fn unmended(&self) -> Option<String> {
        let mut sound = self.pods.iter().filter(|pod| self.troubles[pod.app].is_none());
        let is_on_its_way = |pod: &Pod| !pod.is_ready || (pod.absent_since.is_some() && !pod.hangs);
        sound
            .find(|pod| is_on_its_way(pod) || self.objection(pod).is_none())
            .map(|pod| format!("never mended: {pod:?}"))
    }

    /// After an outage, every other sidecar returns only when TCP repeats a packet, ever more seldom.
    fn connect(&mut self) {
        for pod in self.pods.iter_mut().filter(|pod| pod.is_ready && pod.has_new_root.is_some()) {
            let absence = pod.absent_since.map_or(0, |since| self.now - since);
            let tries = pod.number.is_multiple_of(2) || absence.is_power_of_two() || absence.is_multiple_of(120);
            match self.reachable_since.filter(|_| !pod.hangs) {
                Some(_) if tries => pod.absent_since = None,
                Some(_) => {}
                None => pod.absent_since = pod.absent_since.or(Some(self.now)),
            }
        }
        let is_hosted = [0, 1, 2].map(|app| self.shapes[app].has_actors && self.of(app).any(Pod::is_connected));
        self.pods.iter_mut().for_each(|pod| pod.actors_moved = pod.absent_since.is_some() && is_hosted[pod.app]);
    }

    pub fn absences(&self, ListAbsences { least_seconds, mut known }: ListAbsences) -> AbsenceList {
        let absence = |pod: &Pod| {
            let seconds = Some(self.now - pod.absent_since?).filter(|seconds| *seconds >= least_seconds)?;
            Some(Absence { sidecar: Some(pod.sidecar()), seconds, actors_moved: pod.actors_moved, was_leased: false })
        };
        let connected: Vec<_> = self.pods.iter().filter(|pod| pod.is_connected()).map(Pod::sidecar).collect();
        known.retain(|sidecar| connected.contains(sidecar));
        let connected_namespaces = connected.into_iter().map(|sidecar| sidecar.namespace).collect();
        AbsenceList { absences: self.pods.iter().filter_map(absence).collect(), returned: known, connected_namespaces }
    }

    fn delete(&mut self, app: usize, max: usize) {
        for pod in self.pods.extract_if(.., |pod| pod.app == app).take(max) {
            self.cluster.delete("pods", NAMESPACES[app], &pod.name());
        }
    }

    fn create(&mut self, app: usize, is_injected: bool) {
        while self.of(app).count() < self.shapes[app].replicas && self.troubles[app] != Some(Trouble::NotAdmitted) {
            self.created += 1;
            let pod = Pod {
                number: self.created,
                app,
                created: self.now,
                revision: self.revision(app),
                has_new_root: is_injected.then_some(self.days_left.is_some()),
                is_ready: false,
                absent_since: None,
                hangs: false,
                actors_moved: false,
            };
            self.publish_pod(&pod);
            self.pods.push(pod);
        }
    }

    fn publish(&self) {
        let anchors = &self.anchors[usize::from(self.days_left.is_some())];
        let end = self.days_left.map(|days| (Timestamp::now() + SignedDuration::from_hours(24 * days)).to_string());
        let own = |name: &str| json!({"namespace": "dapr-system", "name": name});
        let mut bundle = json!({"metadata": own("dapr-trust-bundle"), "data": {"ca.crt": anchors}});
        bundle["metadata"]["annotations"]["dapr.io/old-root-end"] = end.unwrap_or_default().into();
        self.cluster.put("configmaps", bundle);
        for (name, is_up) in [("dapr-sidecar-injector", self.has_injector), ("dapr-sentry", self.has_sentry)] {
            self.cluster
                .put("deployments", json!({"metadata": own(name), "status": {"readyReplicas": u8::from(is_up)}}));
        }
        let webhooks = json!([{"name": "w", "clientConfig": {"caBundle": BASE64_STANDARD.encode(anchors)}}]);
        self.cluster.put(
            "mutatingwebhookconfigurations",
            json!({"metadata": {"name": "dapr-sidecar-injector"}, "webhooks": webhooks}),
        );
        for (app, Shape { kind, replicas, .. }) in self.shapes.iter().enumerate() {
            let metadata =
                json!({"namespace": NAMESPACES[app], "name": format!("app{app}"), "uid": format!("app{app}")});
            let controller = json!({"metadata": metadata, "spec": {"replicas": replicas}, "status": {"updateRevision": self.revision(app)}});
            self.cluster.put(&format!("{kind:?}s").to_lowercase(), controller);
        }
        self.pods.iter().for_each(|pod| self.publish_pod(pod));
    }

    fn publish_pod(&self, pod: &Pod) {
        let (app, kind) = (format!("app{}", pod.app), self.shapes[pod.app].kind);
        let version = if kind == Kind::Job { "batch/v1" } else { "apps/v1" };
        let owner =
            json!({"apiVersion": version, "kind": format!("{kind:?}"), "name": app, "uid": app, "controller": true});
        let skip = (self.troubles[pod.app] == Some(Trouble::OptedOut)).to_string();
        let metadata = json!({
            "namespace": NAMESPACES[pod.app], "name": pod.name(), "ownerReferences": [owner],
            "creationTimestamp": Timestamp::from_second(pod.created.into()).unwrap().to_string(),
            "labels": {"controller-revision-hash": pod.revision},
            "annotations": {"dapr.io/enabled": "true", "dapr.io/app-id": app, "restart.dapr.io/skip": skip},
        });
        let sidecar = pod.has_new_root.map(|is_new| {
            json!({"name": "daprd", "env": [{"name": "DAPR_TRUST_ANCHORS", "value": self.anchors[usize::from(is_new)]}]})
        });
        let ready = json!({"type": "Ready", "status": if pod.is_ready { "True" } else { "False" }});
        let status = json!({"podIPs": [{"ip": pod.address()}], "conditions": [ready]});
        self.cluster
            .put("pods", json!({"metadata": metadata, "spec": {"containers": sidecar.as_slice()}, "status": status}));
    }
}
