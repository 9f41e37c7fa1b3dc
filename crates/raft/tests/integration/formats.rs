//! Raising the format of a durable state, and releases that cannot read it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::RaftLogReader as _;
use proto::raft::v1 as wire;
use raft::{LogLimits, Machine, Node, Options, StartError, Store};
use tempfile::TempDir;

use crate::journal::{Journal, RAISE, SHORT, Volume, reopened};
use crate::support::{Net, Records, Running, blank, leader, let_pass, options, until, whole};

/// Purges nothing.
const LONG: LogLimits = LogLimits { keep: u64::MAX, max: u64::MAX };

fn file() -> (TempDir, PathBuf) {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("jobs.redb");
    (folder, file)
}

/// Starts the only member of a cluster, and waits until it leads.
async fn alone(file: &Path, volume: &Arc<Volume>) -> Running<Journal> {
    let options = Options { snapshot_after: Some(4), ..options("a", &["a"]) };
    let started = Running::start_durable(&Net::default(), options, reopened(file).await, volume, LONG).await;
    let member = started.expect("it starts");
    until("it leads", || member.leads()).await;
    member
}

fn text(error: &StartError) -> String {
    runtime::error_chain(error)
}

#[tokio::test]
async fn in_format_1_the_file_alone_has_everything_for_a_state_in_memory() {
    let ((folder, file), volume) = (file(), Arc::default());
    let member = alone(&file, &volume).await;
    let records: Vec<_> = (0..10).map(|number| number.to_string()).collect();
    for record in &records {
        member.write(record).await;
    }
    member.kill().await;
    assert!(!folder.path().join("jobs.redb.d").exists());
    let earlier = Running::start(&Net::default(), options("a", &["a"]), &reopened(&file).await).await;
    until("all records", || earlier.records() == records).await;
}

#[tokio::test]
async fn entries_before_and_after_the_raise_survive_restarts_and_are_read_from_a_stopped_member() {
    let ((_folder, file), volume) = (file(), Arc::default());
    let mut expected = Vec::new();
    for record in ["1", RAISE, "2", "3", "4"] {
        let member = alone(&file, &volume).await;
        assert_eq!(member.journal(), expected);
        member.write(record).await;
        expected.push(record);
        member.kill().await;
    }
    let mut store = reopened(&file).await;
    assert_eq!(store.format(), 2);
    let indexes: Vec<_> = store.try_get_log_entries(..).await.expect("a log").iter().map(|e| e.log_id.index).collect();
    assert!(indexes.len() > 5 && indexes.iter().copied().eq(0..indexes.len() as u64), "{indexes:?}");
    volume.is_broken.store(true, Ordering::Relaxed);
    assert_eq!(Machine::<Journal>::read_stopped(store, volume).expect("readable").records, expected);
}

#[tokio::test]
async fn a_raise_that_ends_before_or_after_its_checkpoint_is_repeated_at_the_next_start() {
    for has_checkpoint in [false, true] {
        let ((folder, file), volume) = (file(), Arc::<Volume>::default());
        let obstacle = folder.path().join("jobs.redb.d");
        let mut member = alone(&file, &volume).await;
        member.write("1").await;
        std::fs::write(&obstacle, "").expect("a file instead of the folder");
        volume.is_broken.store(!has_checkpoint, Ordering::Relaxed);
        member.node.propose(RAISE.into()).await.expect_err("the member fails");
        member.ended().await;
        member.kill().await;
        assert_eq!(reopened(&file).await.format(), 1);

        volume.is_broken.store(false, Ordering::Relaxed);
        std::fs::remove_file(&obstacle).expect("it exists");
        std::fs::create_dir_all(obstacle.join("log")).expect("a folder");
        std::fs::write(obstacle.join("log/r-00_000_000_000_000_000_000.wal"), [7; 99]).expect("left by a crash");
        let member = alone(&file, &volume).await;
        member.write("2").await;
        member.kill().await;
        assert_eq!(reopened(&file).await.format(), 2);
        assert_eq!(alone(&file, &volume).await.journal(), ["1", RAISE, "2"]);
    }
}

#[tokio::test]
async fn a_store_in_a_later_format_or_without_its_log_is_refused() {
    let ((folder, file), volume, net) = (file(), Arc::default(), Net::default());
    let member = alone(&file, &volume).await;
    member.write(RAISE).await;
    member.kill().await;
    let store = reopened(&file).await;
    let expected = "the store has format 2, and this release reads only up to format 1";
    let durable = Running::<Journal<1>>::start_durable(&net, options("a", &["a"]), store.clone(), &volume, SHORT).await;
    assert!(text(&durable.err().expect("refused")).contains(expected));
    let in_memory = Node::start::<Records>(options("a", &["a"]), store.clone(), Arc::new(net)).await;
    assert!(text(&in_memory.err().expect("refused")).contains(expected));
    Machine::<Records>::open(store).expect_err("releases that know no formats read the snapshot first");

    std::fs::remove_dir_all(folder.path().join("jobs.redb.d/log")).expect("it exists");
    let error = Store::open(Some(&file)).expect_err("entries are missing").to_string();
    assert!(error.contains("jobs.redb.d/log is missing"), "{error}");
}

async fn member<const NEWEST: u32>(net: &Net, name: &str, members: &[&str]) -> Running<Journal<NEWEST>> {
    Running::start_durable(net, options(name, members), blank(), &Arc::default(), SHORT).await.expect("it starts")
}

#[tokio::test(start_paused = true)]
async fn the_common_format_is_that_of_the_oldest_member_and_1_while_one_is_silent() {
    let (net, names) = (Net::default(), ["a", "b", "c"]);
    let new = [member::<2>(&net, "a", &names).await, member(&net, "b", &names).await];
    let old = member::<1>(&net, "c", &names).await;
    whole(&new, 3).await;
    assert_eq!(new[0].node.common_format().await, 1);
    old.kill().await;
    assert_eq!(new[0].node.common_format().await, 1, "a member is silent");
    let upgraded = member::<2>(&net, "c", &names).await;
    until("it replaces its former self", || upgraded.node.is_ready()).await;
    assert_eq!(new[0].node.common_format().await, 2);
}

/// The answer of the leader to a member of a release that knows no formats.
async fn refusal(leader: &Running<Journal>) -> String {
    let to_name = leader.node.member().name.clone();
    let probe = Some(wire::request::Body::Probe(wire::ProbeRequest::default()));
    let state = leader.service.answer(wire::Request { body: probe, ..wire::Request::default() }).await;
    let Some(wire::reply::Body::Probe(state)) = state.expect("an answer").body else {
        unreachable!("a probe gets a state")
    };
    let member = Some(wire::Member { name: "old".into(), address: "old:1".into() });
    let body = Some(wire::request::Body::Join(wire::JoinRequest { node: 7, member, newest_format: 0 }));
    let join = wire::Request { cluster: state.cluster, to_node: state.node, to_name, body, ..wire::Request::default() };
    leader.service.answer(join).await.expect_err("refused").message().to_owned()
}

#[tokio::test(start_paused = true)]
async fn an_old_member_joins_neither_while_the_format_is_raised_nor_afterwards() {
    let members = [member::<2>(&Net::default(), "a", &["a"]).await];
    let leader = leader(&members).await;
    let expected = "the cluster has format 2, and old reads only up to format 1: upgrade it";
    assert_eq!(leader.node.common_format().await, 2);
    assert_eq!(refusal(leader).await, expected);
    leader.write(RAISE).await;
    let_pass(Duration::from_mins(1)).await;
    assert_eq!(refusal(leader).await, expected);
    assert_eq!(leader.node.members().len(), 1);
}

#[tokio::test]
async fn a_new_cluster_is_forced_in_both_formats_and_a_new_member_gets_its_snapshot() {
    for (records, format) in [(["1", "2", "3"], 1), (["1", RAISE, "3"], 2)] {
        let (net, names, volume) = (Net::default(), ["a", "b"], Arc::default());
        let [(_a, file), (_b, other_file)] = [file(), file()];
        let start = async |options, file: &Path, volume: &Arc<Volume>| {
            Running::<Journal>::start_durable(&net, options, reopened(file).await, volume, LONG)
                .await
                .expect("it starts")
        };
        let old = [start(options("a", &names), &file, &volume).await, member(&net, "b", &names).await];
        whole(&old, 2).await;
        for record in records {
            leader(&old).await.write(record).await;
        }
        let lost = old[0].node.status().cluster;
        for member in old {
            member.kill().await;
        }

        let other_volume = Arc::default();
        let other = start(options("b", &names), &other_file, &other_volume).await;
        let forced = Options { force_new_cluster: true, ..options("a", &names) };
        let new = [start(forced, &file, &volume).await, other];
        whole(&new, 2).await;
        assert_ne!(new[0].node.status().cluster, lost);
        leader(&new).await.write("4").await;
        for member in new {
            member.kill().await;
        }
        for (file, volume) in [(&file, volume), (&other_file, other_volume)] {
            let store = reopened(file).await;
            assert_eq!(store.format(), format);
            let state = Machine::<Journal>::read_stopped(store, volume).expect("readable");
            assert_eq!(state.records, [&records[..], &["4"]].concat());
        }
    }
}
