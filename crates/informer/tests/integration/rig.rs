//! An informer of Components, with the objects that its caller knows. The clock is paused.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use informer::{Collection, Counts, Event, Informer, Key, State, WatchHealth};
use kube::api::ApiResource;
use kube::core::GroupVersionKind;
use parking_lot::Mutex;
use serde_json::{Value, json};
use testkit::api_server::{ApiServer, Verb};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub const ROOT: &str = "/apis/dapr.io/v1alpha1";

/// The state that the caller has after all reported changes.
#[derive(Default)]
pub struct Seen {
    pub objects: BTreeMap<Key, u64>,
    /// When the resource was reported as absent.
    pub absences: Vec<Instant>,
}

impl Seen {
    fn apply(&mut self, event: Event<(Key, u64)>) {
        match event {
            Event::Apply((key, v)) => drop(self.objects.insert(key, v)),
            Event::Delete(key) => drop(self.objects.remove(&key)),
            Event::Reset(objects) => self.objects = objects.into_iter().collect(),
            Event::Absent => {
                self.objects.clear();
                self.absences.push(Instant::now());
            }
        }
    }
}

pub struct Rig {
    pub server: ApiServer,
    pub seen: Arc<Mutex<Seen>>,
    pub counts: Arc<Counts>,
    pub health: watch::Receiver<WatchHealth>,
    pub begun: Instant,
    pub stop: CancellationToken,
    pub tasks: JoinSet<()>,
}

impl Rig {
    pub fn new() -> Self {
        let server = ApiServer::new();
        server.serve(ROOT, "components");
        Self::on(server)
    }

    pub fn on(server: ApiServer) -> Self {
        let gvk = GroupVersionKind::gvk("dapr.io", "v1alpha1", "Component");
        let collection = Collection::new(&ApiResource::from_gvk_with_plural(&gvk, "components"));
        let (seen, counts) = (Arc::new(Mutex::new(Seen::default())), Arc::new(Counts::default()));
        let informer = Informer::new(server.client(), collection).counted_in(Arc::clone(&counts));
        let (health, stop) = (informer.health(), CancellationToken::new());
        let map = |object: &informer::Object<'_>| {
            let json: Value = serde_json::from_str(object.json().get()).unwrap();
            json["v"].as_u64().map(|v| (object.key.clone(), v))
        };
        let of_caller = Arc::clone(&seen);
        let on_event = move |event| of_caller.lock().apply(event);
        let mut tasks = JoinSet::new();
        tasks.spawn(informer.run(map, on_event, stop.clone()));
        Self { server, seen, counts, health, begun: Instant::now(), stop, tasks }
    }

    /// Creates or updates a Component. The caller ignores objects without `v`.
    pub fn put(&self, name: &str, v: u64) {
        self.server.put("components", "fuse", name, &json!({"v": v}));
    }

    /// Requests for a page of a list.
    pub fn lists(&self) -> usize {
        self.server.count(Verb::List, "components")
    }

    pub fn watches(&self) -> usize {
        self.server.count(Verb::Watch, "components")
    }

    pub fn state(&self) -> State {
        self.health.borrow().state
    }

    /// Asserts that the caller knows exactly these objects.
    pub fn assert_seen(&self, expected: &[(&str, u64)]) {
        let key = |name: &str| Key { namespace: "fuse".into(), name: name.into() };
        let expected: BTreeMap<Key, u64> = expected.iter().map(|(name, v)| (key(name), *v)).collect();
        assert_eq!(self.seen.lock().objects, expected);
    }

    /// How often the resource was reported as absent.
    pub fn absences(&self) -> usize {
        self.seen.lock().absences.len()
    }
}

pub async fn seconds(count: u64) {
    tokio::time::sleep(Duration::from_secs(count)).await;
}
