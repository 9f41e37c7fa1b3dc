//! A model of one sidecar process as a client of the operator: the order of its calls, the objects that it keeps, and
//! the consequences of answers and events. Depends on the release of daprd.
//!
//! [`Daprd::ready`] returns the calls that may be made now, in any order. The simulation passes answers, events and the
//! tick of the minute to the model. [`Daprd::harms`] then returns what was closed, reloaded or ended, and
//! [`Daprd::visible`] what runs. The model assumes that no component or MCP server starts without the Secrets to which
//! it refers, although in daprd that depends on the component. CEL rules, URLs, access control specs and the types
//! within a component category count as valid.

mod loading;
mod object;
mod reconciling;
mod secrets;
mod tests;

use std::collections::{BTreeMap, VecDeque};

use operator::core::api_kind::ApiKind;
use serde_json::Value;
use tonic::Code;

pub use object::Object;

/// Attempts of each call at the start. An attempt that takes 5 s fails with `DeadlineExceeded`.
pub const ATTEMPTS: u32 = 100;

/// A component with this value in a setting does not start.
pub const WRONG_HOST: &str = "404";

/// A release of daprd.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Release {
    V1_16,
    V1_17,
    /// Stands for 1.18.1 as well.
    V1_18_0,
    /// 1.18.3.
    V1_18,
    V1_19,
}

impl Release {
    pub const ALL: [Self; 5] = [Self::V1_16, Self::V1_17, Self::V1_18_0, Self::V1_18, Self::V1_19];

    /// The value of `HotReload` if the Configuration does not name that feature.
    const fn hot_reloads_by_default(self) -> bool {
        matches!(self, Self::V1_18_0 | Self::V1_18 | Self::V1_19)
    }

    fn start_up(self) -> Vec<ApiKind> {
        let mut kinds = vec![ApiKind::Resiliency, ApiKind::Component, ApiKind::HttpEndpoint, ApiKind::Subscription];
        if self >= Self::V1_18_0 {
            kinds.extend([ApiKind::WorkflowAccessPolicy, ApiKind::McpServer]);
        }
        kinds
    }

    fn streams(self) -> &'static [ApiKind] {
        if self >= Self::V1_18_0 { &ApiKind::ALL } else { &[ApiKind::Component, ApiKind::Subscription] }
    }

    /// The streams open after the start-up list of this kind, at the same time as the next lists.
    const fn opens_streams_after(self) -> ApiKind {
        match self {
            Self::V1_16 | Self::V1_17 => ApiKind::Resiliency,
            Self::V1_18_0 | Self::V1_18 | Self::V1_19 => ApiKind::WorkflowAccessPolicy,
        }
    }
}

/// These kinds are never listed after the start, and each change of an object restarts the runtime.
const fn restarts_runtime(kind: ApiKind) -> bool {
    matches!(kind, ApiKind::Configuration | ApiKind::HttpEndpoint | ApiKind::Resiliency)
}

/// If the operator answers `Unimplemented`, daprd assumes that it does not know the kind yet.
const fn may_be_unimplemented(kind: ApiKind) -> bool {
    matches!(kind, ApiKind::McpServer | ApiKind::WorkflowAccessPolicy)
}

/// A call to the operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Call {
    GetConfiguration(String),
    List(ApiKind),
    Open(ApiKind),
}

/// How a call is made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// With `grpc-timeout: 5s`.
    StartUp,
    /// Without a timeout.
    Running,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    pub call: Call,
    pub mode: Mode,
}

#[derive(Debug, Clone)]
pub enum Answer {
    /// The JSON of a Configuration.
    Object(String),
    Objects(Vec<String>),
    /// The request for the stream was sent. The operator may handle a later list first.
    Opened,
    Failed(Code),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    Created,
    Updated,
    Deleted,
}

/// Why a sidecar replaced or closed an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Because {
    /// The object differs from the kept one.
    Differs,
    /// The same object was received again.
    Same,
    /// The sidecar keeps no object with that name.
    Unknown,
    Deleted,
    /// A list lacks the object, or contains another version of it.
    Unlisted,
}

/// What happened to the sidecar.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Harm {
    /// The runtime restarts inside the process: every stream ends, and the start-up calls are made again.
    Reload { kind: ApiKind, name: String, because: Because },
    /// The process ends.
    Exit { because: String },
    /// A running component was closed. Unless it was removed, it is initialised again.
    Component { name: String, because: Because },
    /// The same for an MCP server.
    McpServer { name: String, because: Because },
    /// A subscription was closed. Unless it was removed, it is opened again.
    Subscription { name: String, because: Because },
    /// The sidecar ended a stream, because it could not decode a message.
    Stream { kind: ApiKind, because: String },
}

/// A sidecar process.
#[derive(Debug, Clone)]
pub struct Daprd {
    release: Release,
    namespace: String,
    app_id: String,
    /// The name in `--config`.
    configuration: Option<String>,
    state: State,
    connection: u32,
    has_exited: bool,
    harms: Vec<Harm>,
}

/// The state that a reload of the runtime discards.
#[derive(Debug, Clone, Default)]
struct State {
    hot_reloads: bool,
    /// Start-up calls, beginning with the current one.
    remaining: VecDeque<Call>,
    attempts: u32,
    streams: BTreeMap<ApiKind, Stream>,
    loaded: BTreeMap<ApiKind, BTreeMap<String, Loaded>>,
    /// Components that wait for the secret store of this name.
    parked: Vec<(String, Loaded)>,
    /// The last component that was ignored because it would be a second actor state store.
    skipped: Option<Object>,
}

#[derive(Debug, Clone)]
struct Loaded {
    received: Object,
    /// The object with resolved secrets and variables. New versions are compared with it.
    kept: Object,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Connected {
    NotYet,
    Open,
    Lost,
    /// This runtime does not open the stream again.
    Abandoned,
}

/// The stream of one kind, and the queue of the loop that handles this kind.
#[derive(Debug, Clone)]
struct Stream {
    connected: Connected,
    work: VecDeque<Work>,
}

#[derive(Debug, Clone)]
enum Work {
    /// Blocks the queue until the list is answered.
    List,
    Event(Change, Object),
}

impl Daprd {
    pub fn new(release: Release, namespace: &str, app_id: &str, configuration: Option<&str>) -> Self {
        let mut daprd = Self {
            release,
            namespace: namespace.to_owned(),
            app_id: app_id.to_owned(),
            configuration: configuration.map(str::to_owned),
            state: State::default(),
            connection: 0,
            has_exited: false,
            harms: Vec::new(),
        };
        daprd.begin();
        daprd
    }

    /// Returns current and due calls. Calls for different kinds are independent of each other.
    pub fn ready(&self) -> Vec<Request> {
        let start_up = self.state.remaining.front().map(|call| Request { call: call.clone(), mode: Mode::StartUp });
        let running = self.state.streams.iter().flat_map(|(kind, stream)| {
            let is_due = matches!(stream.connected, Connected::NotYet | Connected::Lost);
            let open = is_due.then_some(Call::Open(*kind));
            let list = matches!(stream.work.front(), Some(Work::List)).then_some(Call::List(*kind));
            open.into_iter().chain(list)
        });
        start_up.into_iter().chain(running.map(|call| Request { call, mode: Mode::Running })).collect()
    }

    /// Handles the answer to a call from [`Self::ready`]. A call that is retried stays ready.
    pub fn answer(&mut self, request: &Request, answer: Answer) {
        match (request.mode, &request.call) {
            (Mode::StartUp, call) => self.answer_start_up(call, answer),
            (Mode::Running, Call::Open(kind)) => self.answer_open(*kind, &answer),
            (Mode::Running, Call::List(kind)) => self.answer_poll(*kind, answer),
            (Mode::Running, Call::GetConfiguration(_)) => {}
        }
    }

    /// Handles a message of an open stream. If a list of the same kind is not answered yet, the message waits.
    pub fn event(&mut self, kind: ApiKind, change: Change, json: &str) {
        let Some(stream) = self.state.streams.get_mut(&kind).filter(|stream| stream.connected == Connected::Open)
        else {
            return;
        };
        match Object::read(kind, json) {
            Ok(object) => stream.work.push_back(Work::Event(change, object)),
            Err(because) => {
                stream.connected = Connected::Lost;
                self.harms.push(Harm::Stream { kind, because });
            }
        }
        self.work_off(kind);
    }

    /// Called once a minute. Lists the kinds that daprd polls.
    pub fn poll_due(&mut self) {
        // While the loop is busy, the ticker of 1.16 and 1.17 keeps only one tick. Later releases queue all ticks.
        let limit = if self.release >= Release::V1_18_0 { usize::MAX } else { 2 };
        for (kind, stream) in &mut self.state.streams {
            let queued = stream.work.iter().filter(|work| matches!(work, Work::List)).count();
            if !restarts_runtime(*kind) && stream.connected != Connected::NotYet && queued < limit {
                stream.work.push_back(Work::List);
            }
        }
    }

    /// The connection and all of its streams are lost.
    pub fn disconnected(&mut self) {
        self.connection += 1;
        for stream in self.state.streams.values_mut().filter(|stream| stream.connected == Connected::Open) {
            stream.connected = Connected::Lost;
        }
    }

    /// The operator ended a stream.
    pub fn stream_ended(&mut self, kind: ApiKind, code: Code) {
        let waits = code == Code::Unimplemented && !matches!(kind, ApiKind::Component | ApiKind::HttpEndpoint);
        if let Some(stream) = self.state.streams.get_mut(&kind) {
            stream.connected = if waits { Connected::Abandoned } else { Connected::Lost };
        }
    }

    /// Called after fifteen minutes of failures. Drops the current list and gives up a lost stream.
    pub fn retries_ended(&mut self, kind: ApiKind) {
        let Some(stream) = self.state.streams.get_mut(&kind) else { return };
        if stream.connected == Connected::Lost {
            stream.connected = Connected::Abandoned;
        }
        if matches!(stream.work.front(), Some(Work::List)) {
            stream.work.pop_front();
        }
        self.work_off(kind);
    }

    /// Number of the connection. It increases when the sidecar stops using the current one.
    pub const fn connection(&self) -> u32 {
        self.connection
    }

    pub const fn has_exited(&self) -> bool {
        self.has_exited
    }

    /// All harms since the start of the process, oldest first.
    pub fn harms(&self) -> &[Harm] {
        &self.harms
    }

    /// The running objects as they were received, in the form of [`Object::body`].
    pub fn visible(&self, kind: ApiKind) -> BTreeMap<&str, &Value> {
        self.loaded(kind)
            .filter(|loaded| !is_built_in(&loaded.kept))
            .map(|loaded| (loaded.received.name.as_str(), &loaded.received.body))
            .collect()
    }

    fn begin(&mut self) {
        let configuration = self.configuration.clone().map(Call::GetConfiguration);
        let lists = self.release.start_up().into_iter().map(Call::List);
        self.connection += 1;
        self.state = State {
            hot_reloads: self.release.hot_reloads_by_default(),
            remaining: configuration.into_iter().chain(lists).collect(),
            ..State::default()
        };
    }

    fn exit(&mut self, because: String) {
        self.harms.push(Harm::Exit { because });
        self.state = State::default();
        self.has_exited = true;
    }

    fn answer_open(&mut self, kind: ApiKind, answer: &Answer) {
        let Some(stream) = self.state.streams.get_mut(&kind) else { return };
        match (stream.connected, answer) {
            (Connected::NotYet, Answer::Opened) => stream.connected = Connected::Open,
            (Connected::NotYet, _) => self.exit(format!("the first {kind:?} stream cannot be opened")),
            (Connected::Lost, Answer::Opened) => {
                stream.connected = Connected::Open;
                if !restarts_runtime(kind) {
                    stream.work.push_back(Work::List);
                }
            }
            _ => {}
        }
    }

    fn loaded(&self, kind: ApiKind) -> impl Iterator<Item = &Loaded> {
        self.state.loaded.get(&kind).into_iter().flat_map(BTreeMap::values)
    }

    fn get(&self, kind: ApiKind, name: &str) -> Option<&Loaded> {
        self.state.loaded.get(&kind)?.get(name)
    }

    fn keep(&mut self, kind: ApiKind, loaded: Loaded) {
        self.state.loaded.entry(kind).or_default().insert(loaded.kept.name.clone(), loaded);
    }

    fn forget(&mut self, kind: ApiKind, name: &str) -> bool {
        self.state.loaded.get_mut(&kind).is_some_and(|loaded| loaded.remove(name).is_some())
    }

    /// Whether the object is in scope, and in the sidecar's namespace or in none.
    fn is_authorized(&self, object: &Object) -> bool {
        (object.namespace.is_empty() || object.namespace == self.namespace) && object.is_scoped_to(&self.app_id)
    }
}

/// daprd itself loads a component with this name and type, and no list removes it.
fn is_built_in(object: &Object) -> bool {
    object.name == "kubernetes" && object.text("/spec/type") == "secretstores.kubernetes"
}
