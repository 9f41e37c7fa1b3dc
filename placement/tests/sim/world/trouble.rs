//! When the cluster last had trouble with its replicas, their disks or their network. Some promises hold only without.

use std::time::Duration;

use testkit::disk::Harm;

use super::{Cluster, KEEPALIVE};
use crate::lease::LEASED_HOLD;
use crate::{HOLD, ms, plan};

/// Followers have a link to the leader this long after the end of any trouble.
const SETTLING: Duration = Duration::from_secs(2);
/// The longest leap that a replica may fail to notice.
const UNNOTICED: Duration = Duration::from_secs(1);

impl Cluster {
    pub(super) fn harm(&mut self, index: usize, harm: Option<Harm>) {
        match harm {
            Some(_) => self.harmed.insert(index),
            None => self.harmed.remove(&index),
        };
        self.disks[index].harm(harm);
    }

    pub(super) fn leap(&mut self, index: usize, length: Duration) {
        if let Some(process) = &self.replicas[index] {
            process.leap(length);
            if self.leading.contains(&index) {
                self.leaps.push((self.now(), length));
            }
            self.note_trouble(true);
        }
    }

    /// The sum of the leader's leaps that are too short to be taken for a suspension.
    pub fn short_leaps_since(&self, then: Duration) -> Duration {
        self.leaps.iter().filter(|(at, length)| *at >= then && *length <= UNNOTICED).map(|(_, length)| *length).sum()
    }

    /// Called after each event. `is_trouble`: whether the event itself was one.
    pub(super) fn note_trouble(&mut self, is_trouble: bool) {
        let are_all_up = self.replicas.iter().flatten().count() == self.fleet.size && self.leaving.is_empty();
        let is_whole = !is_trouble && are_all_up && self.leading.len() == 1 && self.harmed.is_empty();
        let last = if is_whole { self.network.last_trouble() } else { self.now() };
        if last > self.troubled {
            self.troubled = last;
            for pod in &mut self.pods {
                pod.sidecar.as_introduced = false;
                pod.sidecar.calls.note_trouble(last);
            }
        }
    }

    /// When a replica was last down, suspended or cut off, had a fault of its disk or clock, or there was no leader.
    pub fn last_trouble(&self) -> Duration {
        self.troubled
    }

    pub fn is_steady_since(&self, then: Duration) -> bool {
        self.troubled + SETTLING < then
    }

    fn longest_hold(&self) -> Duration {
        if self.leases { LEASED_HOLD } else { HOLD }
    }

    /// A leased host that answers too late is held until it must have noticed that.
    pub(super) fn note_late_lease(&mut self) {
        self.held_until = self.now() + LEASED_HOLD;
        self.pods.iter_mut().for_each(|pod| pod.sidecar.as_introduced = false);
    }

    /// Whether tables may name a late host, or those of a lost replica. None is lost before the first election.
    pub(super) fn may_hold_hosts(&self) -> bool {
        let held = if self.troubled < ms(plan::CALM) { Duration::ZERO } else { KEEPALIVE + self.longest_hold() };
        self.now() < self.held_until || !self.is_steady_since(self.now().saturating_sub(held))
    }
}
