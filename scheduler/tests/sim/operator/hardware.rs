//! Steps with a hostile disk or clock.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use jiff::SignedDuration;
use scheduler::core::Space;
use scheduler::replica::Replica;
use tokio::time::sleep;

use super::Operator;
use crate::ledger::{Kind, Order};
use crate::world::{World, ms};
use crate::{HEALS, IN_TIME, NO_ROOM};

const DAY: SignedDuration = SignedDuration::from_hours(24);

impl Operator {
    pub(super) fn replicas(&self) -> Vec<Replica> {
        self.world.processes().iter().filter_map(|process| Some(process.parts()?.replica)).collect()
    }

    pub(super) async fn flip_bit(&mut self, one: usize) {
        self.until_whole().await;
        if self.world.template().replicas > 1 {
            self.world.set.lock().drives[&one].is_damaged.store(true, Ordering::Relaxed);
            self.is_fragile = true;
            // Otherwise the next steps meet the repair.
            if self.world.draw("waits", 0..2) == 0 {
                self.until_whole().await;
            }
        }
    }

    /// The volume fills up so fast that its replica notices it only a moment before its writes fail.
    pub(super) async fn fill_volume(&mut self, one: usize, time: Duration) {
        let (processes, world) = (self.until_calm().await, self.world.clone());
        let set_space =
            |space| processes[one].parts().into_iter().for_each(|parts| parts.jobs.limits().set_space(space));
        set_space(Space { free: 0, ..Space::UNKNOWN });
        sleep(ms(1500)).await;
        let earlier = world.ledger.lock().jobs.len();
        self.sidecars[0].schedule(Order::default());
        sleep(ms(1000)).await;
        if world.ledger.lock().jobs[earlier].acknowledged.is_some() {
            world.violate(NO_ROOM, &format!("job {earlier} is stored although scheduler-{one} has no room"));
        }
        let drive = world.set.lock().drives[&one].clone();
        drive.fill(true);
        sleep(time).await;
        drive.fill(false);
        set_space(Space::UNKNOWN);
        self.until_whole().await;
        if !Arc::ptr_eq(&drive, &world.set.lock().drives[&one]) {
            world.violate(HEALS, "a full volume was taken for damage");
        }
    }

    pub fn alone(world: &Arc<World>) -> Self {
        let operator = Self::new(world);
        operator.change(|template| template.replicas = 1);
        world.ledger.lock().replicas = 1;
        operator
    }

    pub async fn outlast_jump(mut self) {
        self.until_calm().await;
        self.sidecars[0].schedule(Order { kind: Kind::Ticks(1_000_000), ..Order::default() });
        let (clock, world) = (self.replicas().remove(0).clock, &self.world);
        let ticks = || world.ledger.lock().jobs[0].ended;
        for ahead in [SignedDuration::ZERO, DAY, SignedDuration::ZERO] {
            clock.shift(ahead);
            sleep(ms(20_000)).await;
            let before = ticks();
            sleep(ms(10_000)).await;
            if !(9..=11).contains(&(ticks() - before)) {
                world.violate(
                    IN_TIME,
                    &format!("{} ticks in ten seconds with a clock {ahead:#} ahead", ticks() - before),
                );
            }
        }
    }

    /// A single replica can ignore only a short jump.
    pub(super) async fn jump(&mut self, one: usize, time: Duration) {
        self.until_calm().await;
        let (world, replicas) = (self.world.clone(), self.replicas());
        let time = if replicas.len() > 1 { time } else { time / 4 };
        let ticks = Order { kind: Kind::Ticks(40), ..Order::default() };
        let number = world.ledger.lock().jobs.len();
        self.sidecars[0].schedule(ticks);
        sleep(ms(1000)).await;
        let (wrong, led) = (&replicas[one], replicas[one].leads());
        wrong.clock.shift(if world.draw("ahead", 0..3) > 0 { DAY } else { -DAY });
        sleep(time / 2).await;
        if led && replicas.len() > 1 && time > ms(10_000) && wrong.leads() {
            world.violate(HEALS, "a leader with a wrong clock has not handed over");
        }
        if let Some(leader) = replicas.iter().find(|replica| replica.leads()).filter(|_| !led) {
            leader.node.step_aside(|name| name == wrong.node.member().name).await;
        }
        sleep(time / 2).await;
        wrong.clock.shift(SignedDuration::ZERO);
        sleep(ms(50_000).saturating_sub(time)).await;
        let job = &world.ledger.lock().jobs[number];
        if !job.is_done() {
            world.violate(IN_TIME, &format!("a recurring job had only {} of its ticks after a jump", job.ended));
        }
    }
}
