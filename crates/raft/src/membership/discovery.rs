//! Finds the other members without fresh answers of DNS.
//!
//! Each request tells the sender's direct address, and each answer to a probe that of the receiver. So it is enough that
//! one of two members reaches the other. If both have moved, they meet at
//! [`Discovery::any_member`](crate::Discovery::any_member).

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;

use crate::node::Node;

/// Pause after each round of probes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Pause between two calls of any member, while one is missing. Each opens a connection.
const SEARCH_INTERVAL: Duration = Duration::from_millis(200);
/// After so many calls the missing member probably does not run. When it starts, it searches by itself.
const QUICK_SEARCHES: u32 = 50;

/// Keeps the addresses of all members up to date. Followers need those of each other when the leader is lost.
pub async fn keep_in_touch(node: &Node) -> Infallible {
    let is_one_missing = AtomicBool::new(true);
    let check = async {
        loop {
            is_one_missing.store(!find_all(node).await, Ordering::Relaxed);
            // An address that stops working announces nothing.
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
            // Nor does a member that starts.
            node.tick(if searches < QUICK_SEARCHES { SEARCH_INTERVAL } else { CHECK_INTERVAL }).await;
        }
    };
    tokio::select! {
        biased;
        never = check => never,
        never = search => never,
    }
}

/// Whether all other members answer. Without direct addresses there is nothing to find out, and none is asked,
/// unless members of a replaced cluster may have to hear of this one.
async fn find_all(node: &Node) -> bool {
    let local = node.local();
    let known = node.members().into_values().chain(local.addresses.others());
    let mut others: BTreeMap<_, _> = known.map(|member| (member.name.clone(), member)).collect();
    others.remove(&local.member.name);
    let asks_all = !local.direct.is_empty() || !node.store().lineage().clusters().is_empty();
    let others = others.values().filter(|member| asks_all || local.addresses.spare(member).is_some());
    join_all(others.map(|member| node.peers().find(member))).await.iter().all(Option::is_some)
}
