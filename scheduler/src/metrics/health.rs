//! Metrics of what a replica runs on: its files, its volume and its clock.

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use crate::core::{Room, Space};
use crate::replica::Replica;

/// Clones share the metrics.
#[derive(Clone, Debug, Default)]
pub struct Health {
    damaged: Gauge,
    pub last_repair: Gauge,
    size: Gauge,
    used: Gauge,
    short: Gauge,
    clock_offset: Gauge,
}

impl Health {
    pub fn register(registry: &mut Registry) -> Self {
        let health = Self::default();
        let r = registry.sub_registry_with_prefix("dapr_scheduler");
        r.register("store_damaged", "1 while the store of this replica is damaged", health.damaged.clone());
        let help = "When a damaged store of this replica was last replaced; 0 if never";
        r.register("store_last_repair_timestamp_seconds", help, health.last_repair.clone());
        r.register("volume_size_bytes", "What the store takes, and what is free on its volume", health.size.clone());
        r.register("volume_used_bytes", "What the files of the store take on the volume", health.used.clone());
        r.register("volume_short", "1 while this volume has no room for new jobs", health.short.clone());
        let help = "How far the clock of this replica is ahead of the time that it schedules by";
        r.register("clock_offset_seconds", help, health.clock_offset.clone());
        health
    }

    pub fn report(&self, replica: &Replica, space: Space) {
        self.damaged.set(replica.faults.damage().is_some().into());
        // Not the whole file system, which may be the disk of a node with many other users.
        self.size.set(space.usable.try_into().unwrap_or_default());
        self.used.set(space.usable.saturating_sub(space.free).try_into().unwrap_or_default());
        self.short.set((space.room() != Room::Enough).into());
        self.clock_offset.set(replica.clock.offset().as_secs());
    }
}
