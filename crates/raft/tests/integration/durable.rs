//! Clusters with a durable state: snapshots, purges, and the leader's write beside replication.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft::{LogLimits, Machine, Options};
use testkit::disk::{Disk, Harm};

use crate::journal::{FIRST, Journal, SHORT, Volume};
use crate::support::{Net, Running, THREE, blank, leader, let_pass, options, stored, until, whole};

/// Three machines. The first member leads at first.
pub struct Site {
    pub net: Net,
    pub disks: [Disk; 3],
    pub volumes: [Arc<Volume>; 3],
    pub limits: LogLimits,
}

impl Site {
    pub async fn started(limits: LogLimits) -> (Self, Vec<Running<Journal>>) {
        let site = Self { net: Net::default(), disks: Default::default(), volumes: Default::default(), limits };
        let members = vec![site.start(0).await, site.start(1).await, site.start(2).await];
        whole(&members, 3).await;
        members[0].write(FIRST).await;
        agree(&members).await;
        (site, members)
    }

    pub async fn start(&self, at: usize) -> Running<Journal> {
        let options = Options { snapshot_after: Some(10), ..options(THREE[at], &THREE) };
        let store = stored(&self.disks[at]);
        Running::start_durable(&self.net, options, store, &self.volumes[at], self.limits).await.expect("it starts")
    }

    /// Starts a member that must stop itself, and must not start again. Returns the reason.
    pub async fn final_fault(&self, at: usize) -> String {
        let mut member = self.start(at).await;
        let reason = member.ended().await;
        member.kill().await;
        let (options, store) = (options(THREE[at], &THREE), stored(&self.disks[at]));
        let again = Running::<Journal>::start_durable(&self.net, options, store, &self.volumes[at], self.limits).await;
        assert_eq!(again.err().expect("it remembers").to_string(), reason);
        reason
    }

    /// The records in the log of a member.
    pub fn on_disk(&self, at: usize) -> Vec<String> {
        let read = Machine::<Journal>::read_stopped(stored(&self.disks[at].copy()), self.volumes[at].clone());
        read.expect("readable").records
    }

    /// Ends the third member, and writes until the leader has purged what that one lacks.
    async fn leave_behind(&self, members: &mut Vec<Running<Journal>>, records: usize) {
        members.remove(2).kill().await;
        for number in 0..records {
            members[0].write(&number.to_string()).await;
        }
        let_pass(Duration::from_secs(40)).await;
        assert!(members[0].node.status().log < 20, "the leader keeps entries for a dead member");
        self.net.slow_down("c");
    }
}

pub async fn agree(members: &[Running<Journal>]) {
    let records = leader(members).await.journal();
    until("equal states", || members.iter().all(|member| member.journal() == records)).await;
}

/// Writes five records a second. Returns the most entries that the leader's log had.
async fn load(leader: &Running<Journal>, seconds: u32) -> u64 {
    let mut longest = 0;
    for _ in 0..5 * seconds {
        leader.write("load").await;
        longest = leader.node.status().log.max(longest);
        let_pass(Duration::from_millis(200)).await;
    }
    longest
}

#[tokio::test(start_paused = true)]
#[ignore = "a heavy load: run `make test-compat`"]
async fn a_member_that_gets_a_snapshot_for_long_under_load_needs_no_second_one() {
    for has_lost_its_disk in [false, true] {
        let (mut site, mut members) = Site::started(SHORT).await;
        site.leave_behind(&mut members, 200).await;
        if has_lost_its_disk {
            (site.disks[2], site.volumes[2]) = Default::default();
        }
        let before = site.net.snapshots();
        members.push(site.start(2).await);
        assert!(load(&members[0], 50).await > 150, "the snapshot takes 40 s");
        agree(&members).await;
        assert_eq!(site.net.snapshots() - before, 1);
        until("it votes", || members[2].node.is_ready()).await;
        until("the log is short again", || members[0].node.status().log < 20).await;
        assert_eq!(site.on_disk(2), members[0].journal());
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_keeps_no_more_than_its_limit_for_a_member() {
    let (site, mut members) = Site::started(LogLimits { keep: 0, max: 2000 }).await;
    site.leave_behind(&mut members, 60).await;
    members.push(site.start(2).await);
    let longest = load(&members[0], 12).await;
    assert!((25..40).contains(&longest), "{longest} entries of 68 bytes");
}

#[tokio::test(start_paused = true)]
async fn an_abandoned_snapshot_is_removed_and_sent_again_from_its_beginning() {
    let (site, mut members) = Site::started(SHORT).await;
    site.leave_behind(&mut members, 30).await;
    members.push(site.start(2).await);
    let arriving = || site.volumes[2].arriving.load(Ordering::Relaxed);
    until("it arrives", || arriving() == 1).await;
    site.net.cut_off("c");
    let_pass(Duration::from_secs(40)).await;
    assert_eq!(arriving(), 0);
    site.net.mend();
    agree(&members).await;
}

#[tokio::test(start_paused = true)]
async fn the_leader_counts_for_a_majority_only_when_its_disk_has_the_entry() {
    let (site, members) = Site::started(SHORT).await;
    site.net.cut_off("c");
    // After a late answer the commit index gets a message of its own.
    site.net.slow_down("b");
    site.disks[0].harm(Some(Harm::Hangs));
    let mut write = members[0].begin_to_write("1");
    let_pass(Duration::from_secs(1)).await;
    assert_eq!(site.on_disk(1), [FIRST, "1"], "the leader sends it while its disk writes");
    assert!(write.try_join_next().is_none());
    assert!(members.iter().all(|member| member.journal() == [FIRST]));
    site.disks[0].harm(None);
    until("it is applied", || members[1].journal() == [FIRST, "1"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_loses_a_sent_entry_with_the_power_writes_no_other_under_its_id() {
    for chance in 0..3 {
        let (site, mut members) = Site::started(SHORT).await;
        members[0].write("acknowledged").await;
        site.net.cut_off("c");
        site.net.slow_down("b");
        site.disks[0].harm(Some(Harm::Hangs));
        let _write = members[0].begin_to_write("being synced");
        until("a follower has it", || site.on_disk(1).len() == 3).await;
        let _write = members[0].begin_to_write("sent");
        until("a follower has it", || site.on_disk(1).len() == 4).await;
        site.disks[0].lose_power(|_| chance);
        members.remove(0).kill().await;
        site.disks[0].harm(None);
        assert_eq!(site.on_disk(0), [FIRST, "acknowledged", "being synced"]);

        members.insert(0, site.start(0).await);
        // Succeeds only if the member leads without an election.
        drop(members[0].node.propose("other".into()).await);
        site.net.mend();
        leader(&members).await.write("later").await;
        agree(&members).await;
        assert_eq!(members[0].journal()[1], "acknowledged");
    }
}

#[tokio::test(start_paused = true)]
async fn the_only_voter_leads_at_once_after_a_start() {
    let (net, disk, volume) = (Net::default(), Disk::default(), Arc::default());
    for is_restart in [false, true] {
        let began = tokio::time::Instant::now();
        let started =
            Running::<Journal>::start_durable(&net, options("a", &["a"]), stored(&disk), &volume, SHORT).await;
        let member = started.expect("it starts");
        until("it leads", || member.leads()).await;
        assert!(!is_restart || began.elapsed() < Duration::from_millis(100), "{:?}", began.elapsed());
        member.kill().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_needs_a_message_only_for_the_follower_that_makes_the_majority() {
    let (site, members) = Site::started(SHORT).await;
    let before = site.net.appends();
    for _ in 0..20 {
        members[0].write("1").await;
        let_pass(Duration::from_millis(1)).await;
    }
    let appends = site.net.appends() - before;
    assert!((20..=24).contains(&appends), "{appends} appends, with at most one round of heartbeats");
    let_pass(Duration::from_millis(60)).await;
    assert_eq!([site.on_disk(1), site.on_disk(2)], [members[0].journal(), members[0].journal()]);
}

#[tokio::test(start_paused = true)]
async fn a_write_waits_at_most_10_ms_if_either_follower_falls_silent() {
    for silent in ["b", "c"] {
        let (site, members) = Site::started(SHORT).await;
        let_pass(Duration::from_secs(1)).await;
        members[0].write("after this one, a follower rests").await;
        let_pass(Duration::from_millis(1)).await;
        site.net.cut_off(silent);
        let mut waited = Duration::ZERO;
        for _ in 0..20 {
            let began = tokio::time::Instant::now();
            members[0].write("1").await;
            // With paused time, openraft waits for a millisecond between two writes.
            waited += began.elapsed().saturating_sub(Duration::from_millis(1));
        }
        assert!(waited <= Duration::from_millis(10), "{waited:?} without {silent}");
    }
}

#[tokio::test]
async fn a_follower_that_applies_slowly_takes_only_a_limited_number_of_entries() {
    let _clock = testkit::clock::stepped();
    let (net, volumes, mut members) = (Net::default(), <[Arc<Volume>; 3]>::default(), Vec::new());
    for (name, volume) in THREE.into_iter().zip(&volumes) {
        let started = Running::<Journal>::start_durable(&net, options(name, &THREE), blank(), volume, SHORT).await;
        members.push(started.expect("it starts"));
    }
    whole(&members, 3).await;
    let slow = volumes[2].reading.lock().await;
    let (before, large) = (members[2].node.status().log, "x".repeat(1 << 20));
    for _ in 0..30 {
        members[0].write(&large).await;
    }
    let appends = net.appends();
    until("the leader has tried for long", || net.appends() > appends + 20).await;
    let taken = members[2].node.status().log - before;
    assert!((16..22).contains(&taken), "{taken} MiB");
    drop(slow);
    agree(&members).await;
    until("a checkpoint frees memory", || members[0].machine.with(|state| raft::Durable::unsaved(state)) <= 8 << 20)
        .await;
}
