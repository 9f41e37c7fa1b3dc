//! The Raft port over TCP: which requests are answered, and how broken connections are detected.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use identity::Security;
use identity::server::Incoming;
use proto::raft::v1::{self as wire, reply, request};
use raft::{Channels, MAX_RECORD, Member, Transport, VOTER_LEASE};
use runtime::CancellationToken;
use testkit::log::LogLines;
use testkit::wait_until;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::Code;
use tonic::service::Routes;

use crate::support::{self, Net, Running, THREE, blank, cluster, leader, let_pass, options, take_leader, until};

const ME: &str = "spiffe://localhost/ns/default/dapr-placement";

fn channels() -> Channels {
    Channels::new(Security::Plaintext, ME.parse().expect("an identity"))
}

/// Serves a member's Raft port in a task of `tasks`.
async fn port(member: &Running, tasks: &mut JoinSet<()>) -> SocketAddr {
    let incoming = Incoming::bind(([127, 0, 0, 1], 0).into(), None).await.expect("a port");
    let address = incoming.local_addr().expect("bound");
    let routes = Routes::new(member.service.clone().into_server());
    tasks.spawn(async { raft::serve(routes, incoming, CancellationToken::new()).await.expect("it serves") });
    address
}

fn probe(name: &str) -> wire::Request {
    wire::Request {
        to_name: name.into(),
        body: Some(request::Body::Probe(wire::ProbeRequest::default())),
        ..wire::Request::default()
    }
}

/// A request from the cluster of this member.
async fn from_cluster(to: &Running, body: Option<request::Body>) -> wire::Request {
    let name = &to.node.member().name;
    let Some(reply::Body::Probe(state)) = to.service.answer(probe(name)).await.expect("an answer").body else {
        unreachable!("the answer to a probe is a state")
    };
    wire::Request { cluster: state.cluster, to_node: state.node, body, ..probe(name) }
}

/// A request to take leadership over from `from`.
async fn timeout_now(to: &Running, from: &Member) -> wire::Request {
    let from = Some(wire::Member { name: from.name.clone(), address: from.address.clone() });
    wire::Request { from, ..from_cluster(to, Some(request::Body::TimeoutNow(wire::TimeoutNow {}))).await }
}

/// Forwards connections. Those that are open at a blackout stay open, but transfer nothing more.
async fn forward(to: SocketAddr, blackout: watch::Receiver<()>, tasks: &mut JoinSet<()>) -> SocketAddr {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a port");
    let address = listener.local_addr().expect("bound");
    tasks.spawn(async move {
        let mut connections = JoinSet::new();
        loop {
            let (mut near, _) = listener.accept().await.expect("a connection");
            let mut blackout = blackout.clone();
            blackout.mark_unchanged();
            connections.spawn(async move {
                let mut far = TcpStream::connect(to).await.expect("the member listens");
                tokio::select! {
                    _ = tokio::io::copy_bidirectional(&mut near, &mut far) => {}
                    _ = blackout.changed() => std::future::pending::<()>().await,
                }
            });
        }
    });
    address
}

#[tokio::test(start_paused = true)]
async fn an_address_that_cannot_be_bound_is_reported_long_before_the_process_gives_up() {
    let log = LogLines::of("raft");
    // A test network, which no machine belongs to.
    let error = raft::bind("192.0.2.1:8201").await.expect_err("the address of another machine");
    assert!(error.to_string().contains("192.0.2.1:8201"), "{error}");
    assert_eq!(log.count(), 1, "{:?}", log.all());
}

#[tokio::test]
async fn replicas_can_connect_while_hundreds_of_connections_wait() {
    let listener = raft::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    let clients = futures::future::try_join_all((0..300).map(|_| TcpStream::connect(address)));
    let connected = tokio::time::timeout(support::DEADLINE, clients).await;
    connected.expect("the queue has room").expect("it listens");
}

/// A machine that lost power closes no connection.
#[tokio::test]
async fn a_new_connection_replaces_one_to_a_vanished_peer() {
    let member = Running::start(&Net::default(), options("a", &["a"]), &blank()).await;
    let (vanish, blackout) = watch::channel(());
    let mut tasks = JoinSet::new();
    let address = port(&member, &mut tasks).await;
    let address = forward(address, blackout, &mut tasks).await.to_string();
    let channels = Arc::new(channels());
    let answered = || async {
        let answer = tokio::time::timeout(Duration::from_millis(250), channels.send(&address, probe("a"))).await;
        answer.ok()?.ok()
    };
    wait_until("an answer", support::DEADLINE, answered).await;
    vanish.send(()).expect("the connection is open");
    // Takes real time, because a vanished peer sends nothing that could be waited for.
    assert!(answered().await.is_none(), "the connection is dead");
    wait_until("an answer over another connection", Duration::from_secs(6), answered).await;
}

/// Raft trusts all requests, and an address may later belong to another member.
#[tokio::test]
async fn requests_of_another_cluster_or_for_another_member_are_refused() {
    let member = Running::start(&Net::default(), options("a", &["a"]), &blank()).await;
    until("it leads", || member.leads()).await;
    let mut tasks = JoinSet::new();
    let address = port(&member, &mut tasks).await.to_string();
    let channels = channels();
    let Some(reply::Body::Probe(state)) = channels.send(&address, probe("a")).await.expect("an answer").body else {
        unreachable!("the answer to a probe is a state")
    };
    assert!(state.leads);
    let append = |cluster: &[u8], to_node, by| {
        let vote = Some(wire::Vote { term: 99, node: by, committed: true });
        let body = request::Body::Append(wire::AppendRequest { vote, ..wire::AppendRequest::default() });
        wire::Request { cluster: cluster.to_vec().into(), to_node, body: Some(body), ..probe("a") }
    };
    let (me, leader, other_cluster) = (state.node, 7, [8; 16]);
    for refused in
        [probe("b"), append(&[], me, leader), append(&other_cluster, me, leader), append(&state.cluster, 5, leader)]
    {
        let error = channels.send(&address, refused).await.expect_err("a refusal");
        assert_eq!(error.code(), Code::NotFound, "{error}");
    }
    let own_vote = append(&state.cluster, me, me);
    let error = channels.send(&address, own_vote).await.expect_err("a refusal");
    assert_eq!(error.code(), Code::InvalidArgument, "{error}");
    member.write("goes on").await;
}

#[tokio::test(start_paused = true)]
async fn requests_without_required_fields_are_refused_and_change_nothing() {
    let member = Running::start(&Net::default(), options("a", &["a"]), &blank()).await;
    until("it leads", || member.leads()).await;
    let vote = Some(wire::Vote { term: 99, node: 7, committed: true });
    let append = wire::AppendRequest { vote, entries: vec![wire::Entry::default()], ..wire::AppendRequest::default() };
    let part = wire::SnapshotPart { vote, ..wire::SnapshotPart::default() };
    for (body, missing) in [
        (None, "body"),
        (Some(request::Body::Append(wire::AppendRequest::default())), "vote"),
        (Some(request::Body::Append(append)), "id"),
        (Some(request::Body::Vote(wire::VoteRequest::default())), "vote"),
        (Some(request::Body::Snapshot(wire::SnapshotPart::default())), "vote"),
        (Some(request::Body::Snapshot(part)), "membership"),
        (Some(request::Body::Join(wire::JoinRequest::default())), "member"),
    ] {
        let error = member.service.answer(from_cluster(&member, body).await).await.expect_err("a refusal");
        assert_eq!(error.code(), Code::InvalidArgument, "{error}");
        assert!(error.message().ends_with(&format!(" without {missing}")), "{error}");
    }
    member.write("goes on").await;
}

/// The request names no cluster. Its refusal shows that the whole message was read.
#[tokio::test]
async fn an_append_with_the_largest_record_fits_into_a_message() {
    let member = Running::start(&Net::default(), options("a", &["a"]), &blank()).await;
    let mut tasks = JoinSet::new();
    let address = port(&member, &mut tasks).await.to_string();
    let record = wire::entry::Payload::Record(vec![0; MAX_RECORD].into());
    let entry = wire::Entry { id: Some(wire::LogId::default()), payload: Some(record) };
    let append = wire::AppendRequest { entries: vec![entry], ..wire::AppendRequest::default() };
    let large = wire::Request { body: Some(request::Body::Append(append)), ..probe("a") };
    let error = channels().send(&address, large).await.expect_err("a refusal");
    assert_eq!(error.code(), Code::NotFound, "{error}");
}

/// The request of a leader that handed over may arrive after another member was elected.
#[tokio::test(start_paused = true)]
async fn a_member_takes_leadership_over_only_from_its_leader() {
    let members = cluster(&Net::default(), &THREE).await;
    let (leaders, followers): (Vec<_>, Vec<_>) = members.iter().partition(|member| member.leads());
    let (leader, follower, other) = (leaders[0], followers[0], followers[1].node.member());
    let request = timeout_now(follower, other).await;
    let term = leader.node.status().term;
    let error = follower.service.answer(request).await.expect_err("a refusal");
    assert_eq!(error.code(), Code::FailedPrecondition, "{error}");
    leader.write("goes on").await;
    assert_eq!(follower.node.status().term, term);
}

/// The last leader repeats its request until it hears of the next one. If it were refused, it would ask another member,
/// whose election could end the new leadership.
#[tokio::test(start_paused = true)]
async fn a_member_that_took_leadership_over_does_not_refuse_the_same_request() {
    let mut members = cluster(&Net::default(), &THREE).await;
    let last = take_leader(&mut members);
    // A leader that was elected less than this time ago votes for no successor.
    let_pass(VOTER_LEASE).await;
    last.node.transfer_leadership().await;
    let next = leader(&members).await;
    let term = next.node.status().term;
    next.service.answer(timeout_now(next, last.node.member()).await).await.expect("no refusal");
    next.write("goes on").await;
    assert_eq!(next.node.status().term, term);
}
