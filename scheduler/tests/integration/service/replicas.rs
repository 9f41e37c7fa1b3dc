//! Tests of three replicas in one process.

use std::time::Duration;

use futures::future::join_all;
use proto::scheduler::v1::{GetJobRequest, Job};
use scheduler::Scheduler;
use scheduler::core::Jobs;
use scheduler::replica::stopping::{self, AddressFate};
use tonic::Code;

use super::data;
use crate::ONE_CLUSTER;
use crate::server::{Server, peers};
use crate::sidecar::{DEADLINE, Hosts, Sidecar, Stream, once};

/// Connects a sidecar of the same app to each replica.
async fn sidecars(servers: &[Server]) -> Vec<(Sidecar, Stream)> {
    let mut sidecars = Vec::new();
    for server in servers {
        let mut sidecar = server.sidecar("app").await;
        let stream = sidecar.watch(&[]).await;
        sidecars.push((sidecar, stream));
    }
    sidecars
}

/// Removes the leader or a follower from the list.
async fn take(servers: &mut Vec<Server>, leads: bool) -> Server {
    let find = || async { servers.iter().position(|server| server.leads() == leads) };
    let position = testkit::wait_until("there is one", DEADLINE, find).await;
    servers.remove(position)
}

#[tokio::test]
async fn a_job_written_at_one_replica_is_at_once_readable_at_all() {
    let _alone = ONE_CLUSTER.lock().await;
    let servers = Server::cluster().await;
    for server in &servers {
        assert_eq!(server.sidecar("app").await.hosts().await.until(3).await, ["0:1", "1:1", "2:1"]);
    }
    for (number, writer) in servers.iter().enumerate() {
        let mut sidecar = writer.sidecar("app").await;
        let (jobs, name) = (sidecar.jobs(), number.to_string());
        sidecar.schedule(&jobs, &name, once("1h")).await.expect("it is stored");
        for reader in &servers {
            let request = GetJobRequest { name: name.clone(), metadata: Some(jobs.clone()) };
            reader.sidecar("app").await.client.get_job(request).await.expect("it is there");
        }
    }
}

/// Followers forward small jobs on a stream, and large ones by themselves.
#[tokio::test]
async fn each_of_many_jobs_that_come_at_once_is_stored_or_refused_by_itself() {
    let _alone = ONE_CLUSTER.lock().await;
    for (replica, server) in Server::cluster().await.iter().enumerate() {
        let sidecar = server.sidecar(&format!("app-{replica}")).await;
        // Each name comes twice.
        let answers = join_all((0..200).map(|number: u32| {
            let (mut sidecar, jobs, name) = (sidecar.clone(), sidecar.jobs(), (number % 100).to_string());
            let size = if number.is_multiple_of(10) { 100_000 } else { 100 };
            async move { sidecar.schedule(&jobs, &name, Job { data: Some(data(size)), ..once("1h") }).await }
        }));
        let refusals: Vec<_> = answers.await.into_iter().filter_map(Result::err).collect();
        assert!(refusals.iter().all(|refusal| refusal.code() == Code::AlreadyExists), "{refusals:?}");
        assert_eq!((refusals.len(), sidecar.clone().list(sidecar.jobs()).await.len()), (100, 100));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a heavy load: run `make test-compat`"]
async fn a_job_of_64_mebibytes_is_stored_in_turns_with_others_and_delivered_by_a_follower() {
    let _alone = ONE_CLUSTER.lock().await;
    let mut servers = Vec::from(Server::cluster().await);
    let leader = take(&mut servers, true).await;
    let (mut sidecar, mut other) = (servers[0].sidecar("app").await, servers[0].sidecar("app").await);
    other.namespace = "other".into();
    let (jobs, large) = (sidecar.jobs(), Job { data: Some(data(64 << 20)), ..once("0s") });
    let is_arriving = || leader.scheduler.jobs.read(|jobs| jobs.unused_uploads().count() > 0) == Ok(true);
    let meanwhile = async {
        testkit::wait_until("its first part is stored", DEADLINE, || async { is_arriving().then_some(()) }).await;
        other.schedule(&other.jobs(), "small", once("1h")).await.expect("it is stored");
        assert!(is_arriving(), "the small job has waited for all parts");
    };
    let (stored, ()) = tokio::join!(sidecar.schedule(&jobs, "large", large.clone()), meanwhile);
    stored.expect("it is stored");
    let mut stream = servers[1].sidecar("app").await.watch(&[]).await;
    let delivered = stream.next().await;
    assert!(delivered.data == large.data);
    stream.answer(delivered.id, 0).await;
    let is_gone = || async { leader.scheduler.jobs.read(Jobs::size).ok().filter(|size| *size < 1000) };
    testkit::wait_until("its parts are gone", DEADLINE, is_gone).await;
}

#[tokio::test]
async fn deliveries_are_spread_over_the_streams_of_all_replicas() {
    let _alone = ONE_CLUSTER.lock().await;
    let servers = Server::cluster().await;
    let mut sidecars = sidecars(&servers).await;
    let jobs = sidecars[0].0.jobs();
    for number in 0..6 {
        sidecars[0].0.schedule(&jobs, &number.to_string(), once("1s")).await.expect("it is stored");
    }
    for (_, stream) in &mut sidecars {
        for id in [1, 2] {
            assert_eq!(stream.next().await.id, id);
            stream.answer(id, 0).await;
        }
    }
    let gone = || async { sidecars[1].0.clone().list(jobs.clone()).await.is_empty().then_some(()) };
    testkit::wait_until("all are over", DEADLINE, gone).await;
}

#[tokio::test]
async fn a_replica_that_joins_is_told_to_hundreds_of_sidecars_and_jobs_go_on() {
    let _alone = ONE_CLUSTER.lock().await;
    let peers = peers();
    let (first, second) = tokio::join!(Server::replica(0, &peers[..2]), Server::replica(1, &peers[..2]));
    let mut sidecar = first.sidecar("app").await;
    let mut stream = sidecar.watch(&[]).await;
    let (jobs, job) = (sidecar.jobs(), Job { schedule: Some("@every 100ms".into()), ..Job::default() });
    sidecar.schedule(&jobs, "job", job).await.expect("it is stored");
    let mut lists = Vec::new();
    for server in [&first, &second] {
        let mut watcher = server.sidecar("app").await;
        for _ in 0..250 {
            lists.push(watcher.hosts().await);
        }
    }
    for hosts in &mut lists {
        hosts.until(2).await;
    }
    let _third = Server::replica(2, &peers).await;
    for hosts in &mut lists {
        assert_eq!(hosts.next().await, ["0:1", "1:1", "2:1"]);
    }
    for id in 1..4 {
        assert_eq!(stream.next().await.id, id);
        stream.answer(id, 0).await;
    }
}

#[tokio::test]
async fn sidecars_are_told_once_that_a_replica_is_gone() {
    let _alone = ONE_CLUSTER.lock().await;
    let mut servers = Vec::from(Server::cluster().await);
    let lost = take(&mut servers, false).await;
    let mut hosts = servers[0].sidecar("app").await.hosts().await;
    hosts.until(3).await;
    drop(lost.stop().await);
    assert_eq!(hosts.next().await.len(), 2);
}

/// A sidecar waits 20 s for an address that has gone silent.
#[tokio::test]
async fn a_replica_whose_address_vanishes_is_in_no_list_before_its_streams_end() {
    let _alone = ONE_CLUSTER.lock().await;
    for leads in [false, true] {
        let mut servers = Vec::from(Server::cluster().await);
        let stops = take(&mut servers, leads).await;
        let mut lists = Vec::new();
        for server in servers.iter().chain([&stops]) {
            lists.push(server.sidecar("app").await.hosts().await);
        }
        join_all(lists.iter_mut().map(|hosts| hosts.until(3))).await;
        let Scheduler { node, hub, .. } = &stops.scheduler;
        let mut stream = stops.sidecar("app").await.watch(&[]).await;
        let sidecar = async {
            let next = tokio::select! {
                next = join_all(lists.iter_mut().map(Hosts::next)) => next,
                _ = stream.try_next() => panic!("the stream has ended first"),
            };
            let own = format!("{}:1", node.member().name);
            assert!(next.iter().all(|list| list.len() == 2 && !list.contains(&own)), "{own}: {next:?}");
            stream.half_close();
        };
        tokio::join!(stopping::leave(node, hub, None, AddressFate::Vanishes), sidecar);
    }
}

/// A sidecar cancels its calls for a new list, and repeats them, although their jobs may be stored.
#[tokio::test]
async fn only_after_a_new_list_the_same_job_is_accepted_twice() {
    let _alone = ONE_CLUSTER.lock().await;
    let mut servers = Vec::from(Server::cluster().await);
    let stops = take(&mut servers, false).await;
    let mut sidecar = servers[0].sidecar("app").await;
    let (jobs, mut hosts) = (sidecar.jobs(), sidecar.hosts().await);
    hosts.until(3).await;
    let mut schedule = async |due| sidecar.schedule(&jobs, "job", once(due)).await.err().map(|status| status.code());
    let due = "2100-01-01T00:00:00Z";
    assert_eq!([schedule(due).await, schedule(due).await], [None, Some(Code::AlreadyExists)]);
    tokio::join!(stops.scheduler.hub.withdraw(), hosts.until(2));
    assert_eq!([schedule(due).await, schedule("1h").await], [None, Some(Code::AlreadyExists)]);
}

/// Each new list cancels the running jobs of all sidecars.
#[tokio::test]
async fn a_replica_whose_address_stays_is_listed_until_it_has_stopped() {
    let _alone = ONE_CLUSTER.lock().await;
    let mut servers = Vec::from(Server::cluster().await);
    let stops = take(&mut servers, false).await;
    stops.sidecar("app").await.hosts().await.until(3).await;
    let Scheduler { node, hub, .. } = &stops.scheduler;
    stopping::leave(node, hub, None, AddressFate::Stays).await;
    assert_eq!(hub.hosts().borrow().replicas.len(), 3);
}

#[tokio::test]
async fn a_replica_that_stops_before_it_knows_the_others_tells_sidecars_its_own_address() {
    let _alone = ONE_CLUSTER.lock().await;
    let server = Server::replica(0, &peers()).await;
    let mut hosts = server.sidecar("app").await.hosts().await;
    server.scheduler.tasks.stop_token().cancel();
    assert_eq!(hosts.next().await, ["0:1"]);
}

#[tokio::test]
async fn jobs_do_not_wait_for_the_streams_of_a_leader_that_stopped_in_order() {
    let _alone = ONE_CLUSTER.lock().await;
    let mut servers = Vec::from(Server::cluster().await);
    let leader = take(&mut servers, true).await;
    let Scheduler { node, hub, .. } = &leader.scheduler;
    let mut sidecar = servers[0].sidecar("app").await;
    let jobs = sidecar.jobs();
    // It is due before the next leader is elected, so that one cannot know whether it is under way.
    sidecar.schedule(&jobs, "job", once("0s")).await.expect("it is stored");
    node.transfer_leadership().await;
    hub.end_streams().await;
    drop(leader.stop().await);
    let mut stream = sidecar.watch(&[]).await;
    // If the last leader had not reported that its streams have ended, the next one would wait for 3.1 s.
    let delivered = tokio::time::timeout(Duration::from_secs(2), stream.next()).await;
    delivered.expect("the next leader knows all streams");
}
