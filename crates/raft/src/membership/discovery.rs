//! Finds the other members even while their DNS records are stale.
//!
//! Each request carries the sender's *direct* address, its `ip:port`, and each reply to a status probe carries the
//! responder's. So it is enough that one of two members can reach the other. If both have moved, they meet at
//! [`Discovery::any_member`](crate::Discovery::any_member).

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;

use crate::node::Node;

/// Pause after each round of probes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Interval of probes to the shared `any_member` address while a member is unreachable. Each opens a new connection.
const SEARCH_INTERVAL: Duration = Duration::from_millis(200);
/// Number of probes at `SEARCH_INTERVAL`, after which the search slows to `CHECK_INTERVAL`. The missing member is then
/// probably not running, and will search for the others itself when it starts.
const QUICK_SEARCHES: u32 = 50;

/// Keeps the addresses of all members up to date. It also runs on followers, which need each other's addresses for an
/// election.
pub async fn keep_in_touch(node: &Node) -> Infallible {
    let is_one_missing = AtomicBool::new(true);
    let check = async {
        loop {
            is_one_missing.store(!find_all(node).await, Ordering::Relaxed);
            // Polls, because no event signals that an address has stopped working.
            node.tick(CHECK_INTERVAL).await;
        }
    };
    let search = async {
        let mut searches = 0;
        loop {
            if is_one_missing.load(Ordering::Relaxed) {
                searches += 1;
                node.peers().probe_any().await;
            } else {
                searches = 0;
            }
            // Polls, because no event signals that a member has started.
            node.tick(if searches < QUICK_SEARCHES { SEARCH_INTERVAL } else { CHECK_INTERVAL }).await;
        }
    };
    tokio::select! {
        biased;
        never = check => never,
        never = search => never,
    }
}

/// Probes the other members, and returns whether all that were probed answered.
///
/// If neither side has a direct address, there is nothing to learn and the probe is skipped. The exception is a cluster
/// that has replaced another one, as with `--force-new-cluster`: these probes tell the members of the old cluster that
/// it was replaced.
async fn find_all(node: &Node) -> bool {
    let local = node.local();
    let known = node.members().into_values().chain(local.addresses.others());
    let mut others: BTreeMap<_, _> = known.map(|member| (member.name.clone(), member)).collect();
    others.remove(&local.member.name);
    let asks_all = !local.direct.is_empty() || !node.store().lineage().clusters().is_empty();
    let others = others.values().filter(|member| asks_all || local.addresses.spare(member).is_some());
    join_all(others.map(|member| node.peers().find(member))).await.iter().all(Option::is_some)
}
