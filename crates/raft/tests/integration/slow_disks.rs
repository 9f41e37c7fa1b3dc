//! Elections and replication while syncs take long.

use std::time::Duration;

use raft::CampaignTask;
use runtime::CancellationToken;
use testkit::disk::Harm;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::durable::{Site, agree};
use crate::journal::SHORT;
use crate::support::{Running, let_pass, until};

#[tokio::test(start_paused = true)]
async fn writes_go_on_under_the_same_leader_while_disks_are_slow() {
    let sync = Duration::from_millis(1400);
    for (slow, max) in [(0..1, sync / 10), (1..2, sync / 10), (0..3, 3 * sync)] {
        let (site, members) = Site::started(SHORT).await;
        let mut leadership = members[0].node.leadership();
        leadership.mark_unchanged();
        site.disks[slow.clone()].iter().for_each(|disk| disk.harm(Some(Harm::Slow(sync))));
        for _ in 0..40 {
            tokio::time::timeout(max, members[0].write("1")).await.unwrap_or_else(|_| panic!("{slow:?} are slow"));
            let_pass(sync / 4).await;
        }
        assert!(!leadership.has_changed().expect("it runs"), "{slow:?} are slow");
    }
}

/// An election takes five syncs after each other: two votes, the same two as committed, and the leader's first entry.
#[tokio::test(start_paused = true)]
async fn a_leader_is_elected_although_syncs_take_seconds() {
    let cases = [600, 3000].into_iter().flat_map(|millis| [(millis, 1..2), (millis, 2..3), (millis, 1..3)]);
    for ((millis, slow), has_campaigns) in cases.flat_map(|case| [(case.clone(), false), (case, true)]) {
        let (site, mut members) = Site::started(SHORT).await;
        let (sync, mut campaigns) = (Duration::from_millis(millis), JoinSet::new());
        for member in members.iter().filter(|_| has_campaigns) {
            campaigns.spawn(CampaignTask::new(member.node.clone()).run(CancellationToken::new()));
        }
        // The disks become idle, so that no append shows them to be slow.
        let_pass(Duration::from_secs(1)).await;
        site.disks[slow.clone()].iter().for_each(|disk| disk.harm(Some(Harm::Slow(sync))));
        members.remove(0).kill().await;
        // Two members that stand at once need one more sync.
        let limit = Instant::now() + Duration::from_secs(5) + 7 * sync;
        while !members.iter().any(Running::leads) {
            assert!(Instant::now() < limit, "{slow:?} need {sync:?}; campaigns: {has_campaigns}");
            let_pass(Duration::from_millis(100)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_follower_keeps_up_with_many_writes_and_its_lag_is_shown() {
    let (site, mut members) = Site::started(raft::LogLimits { keep: u64::MAX, ..SHORT }).await;
    let sync = Duration::from_secs(2);
    site.disks[2].harm(Some(Harm::Slow(sync)));
    for _ in 0..1500 {
        members[0].write("1").await;
        let_pass(Duration::from_millis(10)).await;
    }
    let status = members[0].node.status();
    assert!((1..=3 * sync.as_secs()).contains(&status.lag_seconds), "{status:?}");
    assert_eq!(status.slowest.as_deref(), Some("c"));
    members.remove(1).kill().await;
    timeout(3 * sync, members[0].write("needs the slow one")).await.expect("it has kept up");
    agree(&members).await;
    until("no lag is shown", || members[0].node.status().slowest.is_none()).await;
}

#[tokio::test(start_paused = true)]
async fn a_member_whose_disk_hangs_stops_after_30_s_however_much_else_happens() {
    let (site, mut members) = Site::started(SHORT).await;
    site.disks.iter().for_each(|disk| disk.harm(Some(Harm::Hangs)));
    let (began, node, mut leader) = (Instant::now(), members[0].node.clone(), members.remove(0));
    let keep_proposing = async {
        loop {
            let pause = Duration::from_millis(20);
            drop(tokio::join!(timeout(pause, node.propose("1".into())), let_pass(pause)));
        }
    };
    let reason = tokio::select! { reason = leader.ended() => reason, () = keep_proposing => unreachable!() };
    assert!(reason.ends_with("its log store hangs"), "{reason}");
    assert!((30..40).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
}
