//! Replicas of an operator, simulated sidecars and a cluster. All messages between them may be delayed.
//!
//! Every watch event, every answer with a Secret, every event on a stream and every call is a separate step, in any
//! order that is possible in reality. After every step, `checks` verifies that each sidecar behaved as promised.
//! `limits` has the exceptions that no operator can avoid.

mod checks;
mod limits;
mod operators;
mod serving;

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

pub use checks::IMPOSSIBLE;
use identity::{AppId, Namespace};
use limits::Limits;
use operator::core::api_kind::ApiKind;
use operator::core::distribution::app_configuration;
use operator::core::distribution::app_pod::AppPod;
use operator::core::distribution::index::Caller;
use operator::core::distribution::object_version::Event;
use operator::core::distribution::sidecars::StreamId;
use operator::core::encoding::object::AppIdentity;
use operators::Operator;
use serde_json::json;

use crate::sim::daprd::{Daprd, Release};
use crate::sim::truth::{Id, Stored, Truth};

pub const NAMESPACES: [&str; 2] = ["fuse", "other"];
pub const APPS: [&str; 2] = ["order", "payment"];
pub const CONFIGURATIONS: [&str; 2] = ["a", "b"];
/// Replicas of the operator. Each new connection of a sidecar may reach another one.
pub const OPERATORS: usize = 2;

/// An operator sends an HTTP/2 PING after 30 s without traffic, and waits 20 s for the answer.
const NOTICED_WITHIN: Duration = Duration::from_secs(50);

/// A fault of the operator, to test that the checks notice it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    None,
    /// The operator sends the same object again, although the sidecar resolves references in it.
    RepeatsEverything,
    /// The operator treats an object that cannot be read as deleted.
    DeletesUnreadable,
    /// The operator waits without a limit for a missing Secret.
    WaitsForSecrets,
    /// The replicas share no ledger.
    KeepsNoLedger,
    /// The operator sends every change of a Component to all sidecars at once.
    TriesNothing,
}

struct Sidecar {
    daprd: Daprd,
    pod: String,
    /// When its pod was created.
    created: Duration,
    namespace: String,
    app: &'static str,
    release: Release,
    configuration: Option<&'static str>,
    caller: Caller,
    connection: Option<Connection>,
    streams: BTreeMap<ApiKind, Open>,
    /// Broken connections that the operator still considers open.
    half_open: Vec<EndedConnection>,
    /// Number of harms that were checked.
    harms: usize,
    has_started: bool,
    /// How often each object had changed in the version that the sidecar got at its start.
    born: BTreeMap<Id, u32>,
    /// How often the Secret of each object had changed at the start of the sidecar.
    born_rotations: BTreeMap<Id, u32>,
    /// Number of harms by object.
    harmed: BTreeMap<Id, u32>,
    limits: Limits,
}

#[derive(Debug, Clone, Copy)]
struct Connection {
    /// Number in the model of the sidecar, see [`Daprd::connection`].
    daprd_number: u32,
    number: u64,
    operator: usize,
}

/// A connection that the sidecar closed or lost.
struct EndedConnection {
    ended_at: Duration,
    operator: usize,
    number: u64,
    streams: BTreeMap<ApiKind, Open>,
}

/// A stream, with its queue in the operator and its messages in the network.
#[derive(Debug)]
struct Open {
    id: StreamId,
    queued: VecDeque<Event>,
    sent: VecDeque<Event>,
}

impl Sidecar {
    fn open_mut(&mut self) -> impl Iterator<Item = &mut Open> {
        let half_open = self.half_open.iter_mut().flat_map(|ended| ended.streams.values_mut());
        self.streams.values_mut().chain(half_open)
    }

    /// The sidecar's pod, as the API server has it.
    fn pod(&self) -> AppPod {
        let exited = json!({ "terminated": { "exitCode": 1 } });
        let state = if self.daprd.has_exited() { exited } else { json!({ "running": {} }) };
        let pod = json!({
            "metadata": { "name": self.pod },
            "spec": { "containers": [{ "name": "daprd" }] },
            "status": {
                "podIPs": [{ "ip": self.caller.sidecar.address }],
                "containerStatuses": [{ "name": "daprd", "ready": !self.daprd.has_exited(), "state": state }],
            },
        });
        AppPod::read(&pod.to_string()).unwrap()
    }

    fn id(&self, kind: ApiKind, name: &str) -> Id {
        (self.namespace.clone(), kind, name.to_owned())
    }

    /// Whether the sidecar should have the object.
    fn is_to_have(&self, (namespace, kind, name): &Id, object: &Stored) -> bool {
        *namespace == self.namespace
            && object.is_for(self.app)
            && (*kind != ApiKind::Configuration || self.configuration == Some(name))
    }
}

pub struct World {
    fault: Fault,
    begun: Instant,
    pub truth: Truth,
    now: Duration,
    operators: Vec<Operator>,
    sidecars: Vec<Sidecar>,
    /// The ConfigMap with the ledgers, by namespace.
    ledgers: BTreeMap<String, String>,
    /// UID and generation of the version of each object that an operator has learnt of last, and when.
    learnt: BTreeMap<Id, ((u64, u32), Duration)>,
    /// How many running sidecars of each namespace a Component has ended.
    pub ended: BTreeMap<String, usize>,
    next: u64,
    pub violations: Vec<String>,
}

fn namespace(name: &str) -> Namespace {
    Namespace::parse(name).unwrap()
}

impl World {
    pub fn new(fault: Fault) -> Self {
        Self {
            fault,
            begun: Instant::now(),
            truth: Truth::new(&APPS),
            now: Duration::from_secs(10),
            operators: (0..OPERATORS).map(|_| Operator::new(0, fault)).collect(),
            sidecars: Vec::new(),
            ledgers: BTreeMap::new(),
            learnt: BTreeMap::new(),
            ended: BTreeMap::new(),
            next: 0,
            violations: Vec::new(),
        }
    }

    fn next_number(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    /// No two steps have the same time.
    pub fn tick(&mut self) {
        self.now += Duration::from_millis(2);
    }

    /// Lets time pass, in which the events about Components arrive, as they do on a connection that works.
    pub fn pass(&mut self, seconds: u64) {
        self.advance_trials();
        for at in 0..self.sidecars.len() {
            self.deliver_components(at);
        }
        let until = self.now + Duration::from_secs(seconds);
        while let Some((at, which, noticed_at)) = self.next_notice().filter(|(.., noticed_at)| *noticed_at <= until) {
            self.now = self.now.max(noticed_at);
            self.notice(at, which);
        }
        self.now = until;
        for operator in &mut self.operators {
            for name in NAMESPACES {
                operator.index(name).forget_deleted(until);
            }
        }
        self.advance_trials();
    }

    /// The next broken connection that an operator must notice: the sidecar, the index in `half_open`, and the latest
    /// time.
    fn next_notice(&self) -> Option<(usize, usize, Duration)> {
        let half_open = self.sidecars.iter().enumerate().flat_map(|(at, sidecar)| {
            sidecar.half_open.iter().enumerate().map(move |(which, ended)| (at, which, ended.ended_at + NOTICED_WITHIN))
        });
        half_open.min_by_key(|(.., noticed_at)| *noticed_at)
    }

    pub fn store(&mut self, object: Stored) {
        let id = (object.namespace.clone(), object.kind, object.name.clone());
        self.truth.store(object);
        self.announce(&id);
    }

    pub fn delete(&mut self, id: &Id) {
        if self.truth.delete(id) {
            self.announce(id);
        }
    }

    pub fn start_sidecar(
        &mut self,
        release: Release,
        namespace_: &str,
        app: &'static str,
        configuration: Option<&'static str>,
    ) {
        let number = self.next_number();
        let address = std::net::Ipv4Addr::from(u32::try_from(number).unwrap());
        let identity = AppIdentity { namespace: namespace(namespace_), app_id: AppId::parse(app).unwrap() };
        let pod = format!("{app}-{number}");
        let born = self.truth.changes.iter().filter(|((_, of_app), _)| *of_app == app);
        let sidecar = Sidecar {
            daprd: Daprd::new(release, namespace_, app, configuration),
            pod: pod.clone(),
            created: self.now.saturating_sub(Duration::from_secs(3)),
            namespace: namespace_.to_owned(),
            app,
            release,
            configuration,
            caller: Caller::new(identity, Some(address.into())),
            connection: None,
            streams: BTreeMap::new(),
            half_open: Vec::new(),
            harms: 0,
            has_started: false,
            born: born.map(|((id, _), changes)| (id.clone(), *changes)).collect(),
            born_rotations: self.truth.rotations.clone(),
            harmed: BTreeMap::new(),
            limits: Limits::default(),
        };
        self.sidecars.push(sidecar);
        self.tell_pods(namespace_, &pod);
    }

    /// The kubelet starts the sidecars again that have exited.
    pub fn restart_exited(&mut self) {
        for at in (0..self.sidecars.len()).rev() {
            let Sidecar { daprd, release, namespace, app, configuration, .. } = &self.sidecars[at];
            if daprd.has_exited() {
                let (release, namespace, app, configuration) = (*release, namespace.clone(), *app, *configuration);
                self.stop_sidecar(at);
                self.start_sidecar(release, &namespace, app, configuration);
            }
        }
    }

    fn dapr_pods(&self, namespace: &str) -> BTreeMap<String, app_configuration::DaprPod> {
        let here = self.sidecars.iter().filter(|sidecar| sidecar.namespace == namespace);
        here.filter_map(|sidecar| Some((sidecar.pod.clone(), dapr_pod(sidecar)?))).collect()
    }

    fn tell_pods(&mut self, namespace: &str, pod: &str) {
        for at in 0..OPERATORS {
            if self.operators[at].synced.pods {
                let dapr_pod = self.sidecars.iter().find(|sidecar| sidecar.pod == pod).and_then(dapr_pod);
                self.input(at, namespace, |index, now| index.apply_pod(pod, dapr_pod, now));
            }
        }
    }

    pub fn stop_sidecar(&mut self, at: usize) {
        if let Some(at) = at.checked_rem(self.sidecars.len()) {
            self.hang_up(at);
            let gone = self.sidecars.remove(at);
            for ended in gone.half_open {
                self.end_streams(&gone.caller, &ended, true);
            }
            self.tell_pods(&gone.namespace, &gone.pod);
        }
    }
}

fn dapr_pod(sidecar: &Sidecar) -> Option<app_configuration::DaprPod> {
    let mut annotations = BTreeMap::from([
        ("dapr.io/enabled".to_owned(), "true".to_owned()),
        ("dapr.io/app-id".to_owned(), sidecar.app.to_owned()),
    ]);
    if let Some(configuration) = sidecar.configuration {
        annotations.insert("dapr.io/config".to_owned(), configuration.to_owned());
    }
    let mut pod = app_configuration::dapr_pod(&sidecar.pod, &annotations)?;
    pod.created = sidecar.created.as_millis().try_into().unwrap();
    Some(pod)
}

fn text(json: &[u8]) -> String {
    String::from_utf8(json.to_vec()).unwrap()
}
