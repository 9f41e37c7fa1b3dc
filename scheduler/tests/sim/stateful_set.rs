//! The controller of a StatefulSet with the policy `Parallel`, and the kubelets.
//!
//! A rollout replaces the pods from the last to the first, each when those after it are ready. A new pod has a new
//! address, and so has one whose machine was lost. Without volumes it also has an empty disk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::drive::Drive;
use crate::network::Wire;
use crate::replica::{self, Process, State};
use crate::world::{World, ms};
use crate::{Mistake, ONE_CLUSTER};

/// Time from SIGTERM to SIGKILL.
const GRACE: Duration = Duration::from_mins(1);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Template {
    pub revision: u32,
    pub replicas: usize,
    /// The pod that `--force-new-cluster` names.
    pub forced: Option<usize>,
}

pub struct Pod {
    template: Template,
    process: Arc<Process>,
    deleted: Option<Instant>,
}

#[derive(Default)]
pub struct StatefulSet {
    pub template: Template,
    pub has_volumes: bool,
    pub drives: BTreeMap<usize, Arc<Drive>>,
    pods: BTreeMap<usize, Pod>,
    last_address: usize,
}

impl Pod {
    fn is_ready(&self, world: &World) -> bool {
        let ignores_raft = world.mistake == Some(Mistake::Shrinks);
        let answers = self.deleted.is_none() && self.process.state() == State::Running;
        answers && self.process.parts().is_some_and(|parts| ignores_raft || parts.replica.node.is_ready())
    }

    fn delete(&mut self, world: &World) {
        if self.deleted.is_none() {
            world.note(format_args!("{} gets SIGTERM", self.process.name()));
            self.deleted = Some(Instant::now());
            self.process.sigterm.cancel();
        }
    }
}

impl StatefulSet {
    fn start(&mut self, world: &Arc<World>, ordinal: usize, template: Template, address: Option<String>) {
        self.last_address += 1;
        let address = address.unwrap_or_else(|| format!("10.0.0.{}:1", self.last_address));
        // Some machines need long to return, or to pull the image.
        let delay = ms(world.draw(("start", ordinal), 200..if world.draw(ordinal, 0..4) == 0 { 9000 } else { 2000 }));
        world.note(format_args!("scheduler-{ordinal} starts at {address} in {delay:?} with {template:?}"));
        let process = Process::new(ordinal, address);
        let drive = self.drives.entry(ordinal).or_insert_with(|| Drive::new(world, ordinal, raft::Origin::Own)).clone();
        replica::start(
            Wire { world: world.clone(), from: process.clone(), keepalive: ms(3000) },
            template,
            drive,
            delay,
        );
        self.pods.insert(ordinal, Pod { template, process, deleted: None });
    }

    /// Ends a process at once.
    pub fn kill(&mut self, world: &Arc<World>, ordinal: usize, state: State) {
        let (Some(pod), Some(drive)) = (self.pods.get(&ordinal), self.drives.get(&ordinal)) else { return };
        pod.process.set_state(world, state);
        drive.log.unplug();
        if state == State::Lost {
            drive.log.lose_power(|offset| world.draw(offset, 0..u64::MAX));
        }
    }

    /// Deletes a pod if the disruption budget allows it.
    pub fn evict(&mut self, world: &World, ordinal: usize) -> bool {
        let is_allowed = self.pods.values().filter(|pod| pod.is_ready(world)).count() >= self.template.replicas;
        self.pods.get_mut(&ordinal).filter(|_| is_allowed).map(|pod| pod.delete(world)).is_some()
    }

    pub fn is_rolled_out(&self, world: &World) -> bool {
        let is_current = |pod: &Pod| pod.template == self.template && pod.is_ready(world);
        self.pods.len() == self.template.replicas && self.pods.values().all(is_current)
    }

    fn restart_ended(&mut self, world: &Arc<World>) {
        for ordinal in self.pods.keys().copied().collect::<Vec<_>>() {
            if self.pods[&ordinal].deleted.is_some_and(|since| since.elapsed() > GRACE) {
                self.kill(world, ordinal, State::Ended);
            }
            let Some((_, pod)) = self.pods.extract_if(ordinal..=ordinal, |_, pod| !pod.process.runs()).next() else {
                continue;
            };
            let stays = pod.deleted.is_none() && pod.process.state() == State::Ended;
            if !stays && !self.has_volumes {
                self.drives.remove(&ordinal);
            }
            if pod.deleted.is_none() {
                self.start(world, ordinal, pod.template, stays.then(|| pod.process.address.clone()));
            }
        }
    }

    fn reconcile(&mut self, world: &Arc<World>) {
        let template = self.template;
        for ordinal in 0..template.replicas {
            if !self.pods.contains_key(&ordinal) {
                self.start(world, ordinal, template, None);
            }
        }
        self.pods.range_mut(template.replicas..).for_each(|(_, pod)| pod.delete(world));
        let mut pods = self.pods.range_mut(..template.replicas).rev().map(|(_, pod)| pod);
        let next = pods.find(|pod| pod.template != template || !pod.is_ready(world));
        if let Some(pod) = next.filter(|pod| pod.template != template) {
            pod.delete(world);
        }
    }
}

impl World {
    pub fn template(&self) -> Template {
        self.set.lock().template
    }

    /// The last process of each pod.
    pub fn processes(&self) -> Vec<Arc<Process>> {
        self.set.lock().pods.values().map(|pod| pod.process.clone()).collect()
    }

    pub async fn run_kubernetes(self: Arc<Self>) {
        loop {
            self.set.lock().restart_ended(&self);
            self.set.lock().reconcile(&self);
            self.check_leaders();
            sleep(ms(250)).await;
        }
    }

    fn check_leaders(&self) {
        for leader in
            self.processes().iter().filter_map(|process| process.parts()).filter(|parts| parts.replica.leads())
        {
            let (node, mut ledger) = (&leader.replica.node, self.ledger.lock());
            let own = node.status().cluster.unwrap_or_default();
            if *ledger.cluster.get_or_insert_with(|| own.clone()) != own {
                self.violate(ONE_CLUSTER, &format!("{} leads another cluster", node.member().name));
            }
        }
    }

    /// Ends all replicas, which refer to this world.
    pub fn switch_off(self: &Arc<Self>) {
        self.processes().iter().for_each(|process| process.set_state(self, State::Lost));
    }
}
