//! Members whose log has lost its last write.

use std::fs::{self, File};
use std::path::PathBuf;
use std::sync::Arc;

use raft::Store;
use tempfile::TempDir;

use crate::journal::{FIRST, Journal, SHORT, Volume, reopened};
use crate::support::{Net, Running, THREE, kill_all, leader, options, until, whole};

/// Three machines with real files.
struct Site {
    net: Net,
    folder: TempDir,
    volumes: [Arc<Volume>; 3],
}

impl Site {
    /// The first member leads, and all have the record `old` in their write-ahead logs.
    async fn new() -> (Self, Vec<Running<Journal>>) {
        let folder = tempfile::tempdir().expect("a folder");
        let site = Self { net: Net::default(), folder, volumes: Default::default() };
        let members = vec![site.start(0).await, site.start(1).await, site.start(2).await];
        whole(&members, 3).await;
        members[0].write(FIRST).await;
        // The log of a member begins when the raise is applied there, and before the next record is.
        for (count, record) in [(2, "first"), (3, "old")] {
            members[0].write(record).await;
            until("all have it", || members.iter().all(|member| member.journal().len() == count)).await;
        }
        (site, members)
    }

    fn file(&self, at: usize) -> PathBuf {
        self.folder.path().join(THREE[at])
    }

    async fn start(&self, at: usize) -> Running<Journal> {
        let (options, store) = (options(THREE[at], &THREE), reopened(&self.file(at)).await);
        Running::start_durable(&self.net, options, store, &self.volumes[at], SHORT).await.expect("it starts")
    }

    /// Changes the length of a stopped member's log. More bytes are zeros, as of a write that nobody acknowledged.
    async fn resize_log(&self, at: usize, bytes: i64) {
        drop(reopened(&self.file(at)).await);
        let files = fs::read_dir(Store::log_folder(&self.file(at))).expect("a folder").flatten();
        let last = files.map(|file| file.path()).filter(|path| path.extension().is_some()).max().expect("a file");
        let last = File::options().write(true).open(last).expect("it opens");
        last.set_len(last.metadata().expect("a size").len().saturating_add_signed(bytes)).expect("the disk works");
    }
}

/// Only the first member keeps the record `committed`: the third never got it, and the second has lost it. Returns the
/// last term.
async fn stopped_with_one_copy() -> (Site, u64) {
    let (site, members) = Site::new().await;
    site.net.cut_off("c");
    members[0].write("committed").await;
    let term = members[0].node.status().term;
    kill_all(members).await;
    site.net.mend();
    site.resize_log(1, -3).await;
    (site, term)
}

async fn all_get_the_committed_record(members: &[Running<Journal>]) {
    whole(members, 3).await;
    leader(members).await.write("new").await;
    let expected = [FIRST, "first", "old", "committed", "new"];
    until("all have all records", || members.iter().all(|member| member.journal() == expected)).await;
}

#[tokio::test]
async fn a_member_that_lost_a_committed_record_elects_nobody_without_it() {
    let (site, mut term) = stopped_with_one_copy().await;
    let mut members = vec![site.start(1).await, site.start(2).await];
    for _ in 0..2 {
        until("an election", || members[1].node.status().term > term || members.iter().any(Running::leads)).await;
        term = members[1].node.status().term;
    }
    assert!(!members.iter().any(Running::leads), "a member without the record leads");
    members.push(site.start(0).await);
    all_get_the_committed_record(&members).await;
}

#[tokio::test]
async fn two_members_with_torn_logs_elect_the_third_if_it_has_more() {
    let (site, _) = stopped_with_one_copy().await;
    site.resize_log(2, 99).await;
    all_get_the_committed_record(&[site.start(1).await, site.start(2).await, site.start(0).await]).await;
}

#[tokio::test]
async fn members_whose_logs_are_all_torn_elect_a_leader_and_later_need_only_a_majority() {
    let (site, members) = Site::new().await;
    kill_all(members).await;
    for at in 0..3 {
        site.resize_log(at, 99).await;
    }
    let members = vec![site.start(0).await, site.start(1).await, site.start(2).await];
    leader(&members).await.write("new").await;
    until("all have it", || members.iter().all(|member| member.journal() == [FIRST, "first", "old", "new"])).await;

    kill_all(members).await;
    leader(&[site.start(0).await, site.start(1).await]).await.write("without the third").await;
}

#[tokio::test]
async fn a_member_with_a_torn_log_votes_again_once_it_has_followed_a_leader() {
    let (site, mut members) = Site::new().await;
    members.remove(2).kill().await;
    site.resize_log(2, 99).await;
    members.push(site.start(2).await);
    members[0].write("new").await;
    until("it has caught up", || members[2].journal().len() == 4).await;
    members.remove(0).kill().await;
    leader(&members).await.write("without the first").await;
}

#[tokio::test]
async fn a_member_that_knows_what_it_had_synced_abstains_only_if_its_log_lacks_some_of_that() {
    for (bytes, abstains) in [(99, false), (-3, true)] {
        let (site, mut members) = Site::new().await;
        let member = members.remove(0);
        until("its disk is idle", || member.node.synced().is_some()).await;
        let synced = member.node.synced();
        member.kill().await;
        site.resize_log(0, bytes).await;
        site.net.cut_off("a");
        let store = Store::reopen(&site.file(0), synced).expect("it opens");
        let started =
            Running::<Journal>::start_durable(&site.net, options("a", &THREE), store, &site.volumes[0], SHORT);
        assert_eq!(started.await.expect("it starts").node.status().abstains, abstains);
    }
}

/// A store of format 1 has its entries in redb, which takes a flipped bit in its last commit for a power cut.
#[tokio::test]
async fn a_commit_that_redb_drops_is_a_possible_loss() {
    let folder = tempfile::tempdir().expect("a folder");
    let open = |name: &str| Store::open(Some(&folder.path().join(name))).expect("it opens");
    let running = Running::start(&Net::default(), options("a", &["a"]), &open("running")).await;
    until("it leads", || running.leads()).await;
    running.write("the last record").await;
    for flip in [0, 1] {
        let mut killed = fs::read(folder.path().join("running")).expect("a file");
        let at = (0..killed.len()).find(|at| killed[*at..].starts_with(b"the last record")).expect("it is stored");
        killed[at] ^= flip;
        fs::write(folder.path().join(flip.to_string()), killed).expect("a file");
        let (net, store) = (Net::default(), open(&flip.to_string()));
        let started = Running::start_durable(&net, options("a", &["a"]), store, &Arc::default(), SHORT).await;
        let member = started.expect("it starts");
        until("it leads", || member.leads() && !member.node.status().abstains).await;
        assert_eq!([member.journal().is_empty(), member.node.possible_loss() > 0], [flip == 1; 2]);
    }
}
