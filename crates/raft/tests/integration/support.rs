//! Members of a cluster in this process, with a network and disks that can fail.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message as _;
use proto::raft::v1 as wire;
use raft::{
    Application, Discovery, Leadership, Machine, Member, Members, Node, Options, PeerService, Shrinking, Store, Tasks,
    Transport,
};
use runtime::{BoxError, CancellationToken};
use testkit::disk::Disk;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tonic::Status;

pub const DEADLINE: Duration = Duration::from_secs(20);
/// Names of three members.
pub const THREE: [&str; 3] = ["a", "b", "c"];
/// An address that leads to any of the running members.
pub const ANY_MEMBER: &str = "any:1";

/// How long a message of over [`LARGE`] bytes travels in a slow network.
const LARGE_DELAY: Duration = Duration::from_millis(500);
const LARGE: usize = 1 << 20;
/// How long an answer of a slow member travels. Heartbeats wait a little longer.
const SLOW_ANSWER: Duration = Duration::from_millis(200);

/// All records that were applied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Records(pub Vec<String>);

impl Application for Records {
    fn apply(&mut self, record: &[u8]) -> Result<(), BoxError> {
        self.0.push(String::from_utf8(record.to_vec())?);
        Ok(())
    }

    fn save(&self) -> Vec<u8> {
        self.0.join("\n").into_bytes()
    }

    fn restore(saved: &[u8]) -> Result<Self, BoxError> {
        let text = String::from_utf8(saved.to_vec())?;
        Ok(Self(text.lines().map(str::to_owned).collect()))
    }
}

/// Delivers requests between members in this process.
#[derive(Clone, Default)]
pub struct Net(Arc<Mutex<Lines>>);

#[derive(Default)]
struct Lines {
    /// Running calls. The receiver continues with a request after the caller has given up.
    calls: JoinSet<()>,
    services: BTreeMap<String, PeerService>,
    /// Names of isolated members.
    cut_off: BTreeSet<String>,
    /// Names of members that nobody reaches.
    unreached: BTreeSet<String>,
    /// Names of members whose answers need some time.
    slow: BTreeSet<String>,
    /// Snapshots that began to be sent.
    snapshots: usize,
    /// Appends that were sent, including heartbeats.
    appends: usize,
    /// The terms in which members have asked for votes.
    terms: BTreeSet<u64>,
    /// Requests that were sent to [`ANY_MEMBER`].
    balanced: usize,
    /// Large messages need some time.
    is_slow: bool,
}

impl Net {
    pub fn cut_off(&self, name: &str) {
        self.0.lock().cut_off.insert(name.to_owned());
    }

    /// The member gets no requests any more. Its own are answered.
    pub fn cut_off_from_others(&self, name: &str) {
        self.0.lock().unreached.insert(name.to_owned());
    }

    /// Requests reach the member at once, but its answers are late.
    pub fn slow_down(&self, name: &str) {
        self.0.lock().slow.insert(name.to_owned());
    }

    pub fn delay_large_messages(&self) {
        self.0.lock().is_slow = true;
    }

    /// What answered at `from` answers at `to` instead.
    pub fn redirect(&self, from: &str, to: &str) {
        let services = &mut self.0.lock().services;
        let service = services.remove(from).expect("it answers");
        services.insert(to.to_owned(), service);
    }

    /// The address does not answer any more.
    pub fn remove(&self, address: &str) {
        self.0.lock().services.remove(address);
    }

    /// How often a member began to send a snapshot.
    pub fn snapshots(&self) -> usize {
        self.0.lock().snapshots
    }

    /// How many appends were sent, including heartbeats.
    pub fn appends(&self) -> usize {
        self.0.lock().appends
    }

    /// How many elections have begun in which the candidate needed another vote.
    pub fn elections(&self) -> usize {
        self.0.lock().terms.range(1..).count()
    }

    /// All members reach each other again.
    pub fn mend(&self) {
        let mut lines = self.0.lock();
        lines.cut_off.clear();
        lines.unreached.clear();
    }
}

impl Transport for Net {
    fn send(&self, address: &str, request: wire::Request) -> BoxFuture<'_, Result<wire::Reply, Status>> {
        let address = address.to_owned();
        Box::pin(async move {
            let is_slow = self.0.lock().is_slow;
            if is_slow && request.encoded_len() > LARGE {
                // The time that the message travels.
                tokio::time::sleep(LARGE_DELAY).await;
            }
            let from = request.from.as_ref().map(|from| from.name.clone()).unwrap_or_default();
            let (reply, answer) = oneshot::channel();
            let (is_cut, answers_late) = {
                let mut lines = self.0.lock();
                let begins = matches!(&request.body, Some(wire::request::Body::Snapshot(part)) if part.offset == 0);
                lines.snapshots += usize::from(begins);
                lines.appends += usize::from(matches!(&request.body, Some(wire::request::Body::Append(_))));
                if let Some(wire::request::Body::Vote(asked)) = &request.body {
                    lines.terms.extend(asked.vote.map(|vote| vote.term));
                }
                let answers_late = lines.slow.contains(&request.to_name);
                let service = if address == ANY_MEMBER {
                    lines.balanced += 1;
                    // Not in turn: callers that also take turns would each reach the same member every time.
                    let chance = BuildHasherDefault::<DefaultHasher>::default().hash_one(lines.balanced) % 60;
                    lines.services.values().cycle().nth(usize::try_from(chance).expect("small")).cloned()
                } else {
                    lines.services.get(&address).cloned()
                };
                let is_cut = [&from, &request.to_name].into_iter().any(|name| lines.cut_off.contains(name))
                    || lines.unreached.contains(&request.to_name);
                if let Some(service) = service.filter(|_| !is_cut) {
                    while lines.calls.try_join_next().is_some() {}
                    lines.calls.spawn(async move { drop(reply.send(service.answer(request).await)) });
                }
                (is_cut, answers_late)
            };
            if is_cut {
                return std::future::pending().await;
            }
            let answer = answer.await.map_err(|_| Status::unavailable("nobody listens"))?;
            if answers_late {
                // The time that the answer travels.
                tokio::time::sleep(SLOW_ANSWER).await;
            }
            answer
        })
    }
}

/// A member that runs until dropped.
pub struct Running<A = Records> {
    pub node: Node,
    pub machine: Machine<A>,
    pub service: PeerService,
    net: Net,
    /// Where it answers.
    address: String,
    tasks: JoinSet<Result<(), BoxError>>,
}

/// Members by name. The address of `a` is `a:1`.
fn listed(names: &[&str]) -> Members {
    names.iter().map(|name| ((*name).to_owned(), format!("{name}:1"))).collect()
}

pub fn options(name: &str, members: &[&str]) -> Options {
    Options {
        me: Member { name: name.to_owned(), address: format!("{name}:1") },
        members: listed(members),
        discovery: Discovery::default(),
        shrinking: Shrinking::WhenMembersStop,
        bootstrap_delay: Duration::ZERO,
        force_new_cluster: false,
        snapshot_after: None,
    }
}

/// A new store in memory.
pub fn blank() -> Store {
    Store::open(None).expect("memory")
}

/// The store on this disk, as after a restart.
pub fn stored(disk: &Disk) -> Store {
    let plug = disk.plug_in();
    Store::open_on(plug.clone(), plug.settling()).expect("the disk is sound")
}

impl Running {
    pub async fn start(net: &Net, options: Options, store: &Store) -> Self {
        let started = Node::start(options.clone(), store.clone(), Arc::new(net.clone())).await;
        Self::run(net, options, started.expect("the node starts"))
    }

    pub fn records(&self) -> Vec<String> {
        self.machine.read().0
    }
}

impl<A> Running<A> {
    /// A member that knows its IP address answers only there, as if DNS had an outdated one for its name.
    pub fn run(net: &Net, options: Options, (node, machine, parts): (Node, Machine<A>, Tasks)) -> Self {
        let direct = options.discovery.own_ip.map(|ip| SocketAddr::new(ip, 1).to_string());
        let address = direct.unwrap_or(options.me.address);
        let service = node.service();
        net.0.lock().services.insert(address.clone(), service.clone());
        let mut tasks = JoinSet::new();
        for (_, task) in parts.into_futures(&CancellationToken::new()) {
            tasks.spawn(task);
        }
        Self { node, machine, service, net: net.clone(), address, tasks }
    }

    pub fn leads(&self) -> bool {
        matches!(&*self.node.leadership().borrow(), Leadership::Leading { .. })
    }

    pub async fn write(&self, text: &str) {
        self.node.propose(text.to_owned().into()).await.expect("it leads");
    }

    /// Starts a write that may never finish. Dropping the result cancels it.
    pub fn begin_to_write(&self, text: impl Into<Bytes>) -> JoinSet<()> {
        let (node, record, mut proposal) = (self.node.clone(), text.into(), JoinSet::new());
        proposal.spawn(async move { drop(node.propose(record).await) });
        proposal
    }

    /// Waits until the node stops itself, and returns the reason.
    pub async fn ended(&mut self) -> String {
        let ended = tokio::time::timeout(Duration::from_mins(2), self.tasks.join_next()).await.expect("it ends");
        ended.expect("there are tasks").expect("no panic").expect_err("a reason").to_string()
    }

    /// Ends the node like a killed process.
    pub async fn kill(self) {
        self.net.0.lock().services.remove(&self.address);
        drop(self.tasks);
        self.node.shutdown().await;
    }

    /// Stops the node in order.
    pub async fn stop(self) {
        self.node.transfer_leadership().await;
        self.node.leave().await;
        self.kill().await;
    }
}

/// Lets `time` pass, to show that something does not happen meanwhile. Only for tests with paused time.
pub async fn let_pass(time: Duration) {
    // Takes no real time. The clock advances only while no task can run, so everything that is due has happened.
    tokio::time::sleep(time).await;
}

/// Waits until `condition` is true.
pub async fn until(what: &str, condition: impl Fn() -> bool) {
    let start = tokio::time::Instant::now();
    while !condition() {
        assert!(start.elapsed() < DEADLINE, "not within {DEADLINE:?}: {what}");
        // Nothing announces the state of several members together. With paused time this takes no real time.
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Starts members with empty stores in memory, and waits until all have a vote.
pub async fn cluster(net: &Net, names: &[&str]) -> Vec<Running> {
    together(net, names, names.iter().map(|_| blank())).await
}

/// The same, with each member on its own disk.
pub async fn cluster_on(net: &Net, names: &[&str], disks: &[Disk]) -> Vec<Running> {
    together(net, names, disks.iter().map(stored)).await
}

async fn together(net: &Net, names: &[&str], stores: impl Iterator<Item = Store>) -> Vec<Running> {
    let mut members = Vec::new();
    for (name, store) in names.iter().zip(stores) {
        members.push(Running::start(net, options(name, names), &store).await);
    }
    whole(&members, names.len()).await;
    members
}

/// Waits until these members follow one leader and know this number of voters.
pub async fn whole<A>(members: &[Running<A>], voters: usize) {
    until(&format!("{voters} voters"), || {
        let statuses: Vec<_> = members.iter().map(|member| member.node.status()).collect();
        let in_order = |status: &raft::Status| status.quorum && status.voters == voters;
        statuses.iter().all(in_order) && members.iter().filter(|member| member.leads()).count() == 1
    })
    .await;
}

pub async fn kill_all<A>(members: Vec<Running<A>>) {
    for member in members {
        member.kill().await;
    }
}

/// Removes the leader from `members`.
pub fn take_leader(members: &mut Vec<Running>) -> Running {
    let leader = members.iter().position(Running::leads).expect("somebody leads");
    members.remove(leader)
}

/// The member that leads.
pub async fn leader<A>(members: &[Running<A>]) -> &Running<A> {
    until("a leader", || members.iter().filter(|member| member.leads()).count() == 1).await;
    members.iter().find(|member| member.leads()).expect("there is one")
}

pub fn log_id(term: u64, node_id: u64, index: u64) -> raft::LogId {
    raft::LogId::new(openraft::impls::leader_id_adv::LeaderId { term: raft::Term(term), node_id }, index)
}
