//! Steps that load a sound cluster.

use tokio::time::sleep;

use super::{AFTERMATH, Operator};
use crate::ledger::{Job, Kind, LIMIT, Order};
use crate::world::ms;
use crate::{CALM, LIMITED, NONE_LOST, ONCE};

impl Operator {
    pub(super) async fn burst(&mut self) {
        self.until_calm().await;
        let (world, order) =
            (self.world.clone(), Order { takes: ms(150), size: 500, kind: Kind::Limited, ..<_>::default() });
        let first = world.ledger.lock().jobs.len();
        let burst = first..first + 100;
        burst.clone().for_each(|_| self.sidecars[0].schedule(order));
        sleep(ms(world.draw("burst", 500..5000))).await;
        if let Some(leader) = self.replicas().iter().find(|replica| replica.leads()) {
            leader.node.step_aside(|_| true).await;
        }
        let are_done = || world.ledger.lock().jobs[burst.clone()].iter().all(Job::is_done);
        self.until(NONE_LOST, "limited jobs", are_done).await;
        let mut calls: Vec<_> =
            world.ledger.lock().jobs[burst.clone()].iter().flat_map(|job| job.calls.clone()).collect();
        calls.sort();
        if calls.len() > burst.len() {
            world.violate(ONCE, "a job ran again after the leader had handed over");
        }
        if calls.windows(LIMIT + 1).any(|calls| calls[LIMIT] - calls[0] < order.takes) {
            world.violate(LIMITED, "too many limited jobs ran at once");
        }
    }

    pub(super) async fn starve(&mut self, one: usize) {
        let processes = self.until_calm().await;
        if processes[one].parts().is_none_or(|parts| parts.replica.leads()) {
            return;
        }
        let (reloads, time) = (|this: &Self| this.sidecars[0].reloads(), ms(self.world.draw("starves", 1000..5000)));
        let before = reloads(self);
        self.pause(&processes[one], time);
        sleep(time + 2 * AFTERMATH).await;
        if reloads(self) > before {
            self.world.violate(CALM, &format!("sidecars got a new list after a follower had paused for {time:?}"));
        }
    }
}
