//! Metrics about the health of a replica's store, the space on its volume, and the offset of its clock.

use actor_placement::metrics::durations;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use crate::core::{Room, Space};
use crate::replica::Replica;

/// The health metrics of this replica. Clones update the same metrics.
#[derive(Clone, Debug)]
pub struct HealthMetrics {
    state: Family<[(&'static str, &'static str); 1], Gauge>,
    damaged: Gauge,
    /// The Unix time at which this replica last dropped a torn write that may have been acknowledged, or 0.
    possible_loss: Gauge,
    pub appends: Histogram,
    pub last_repair: Gauge,
    size: Gauge,
    used: Gauge,
    /// 1 while the volume has so little free space that some or all new jobs are refused.
    short: Gauge,
    clock_offset: Gauge,
}

impl HealthMetrics {
    pub fn register(registry: &mut Registry) -> Self {
        let (state, damaged, possible_loss, last_repair, size, used, short, clock_offset) = Default::default();
        let health =
            Self { state, damaged, possible_loss, appends: durations(), last_repair, size, used, short, clock_offset };
        let r = registry.sub_registry_with_prefix("dapr_scheduler");
        r.register("store_damaged", "1 while the store of this replica is corrupt", health.damaged.clone());
        r.register("store_health", "1 for the state that the store of this replica is in", health.state.clone());
        let help = "When this replica last dropped a torn write that may have been acknowledged; 0 if never";
        r.register("store_possible_loss_timestamp_seconds", help, health.possible_loss.clone());
        let help = "Duration of an append to the log of this replica, including fsync";
        r.register("raft_append_seconds", help, health.appends.clone());
        let help = "When a corrupt store of this replica was last replaced; 0 if never";
        r.register("store_last_repair_timestamp_seconds", help, health.last_repair.clone());
        r.register("volume_size_bytes", "What the store takes, and what is free on its volume", health.size.clone());
        r.register("volume_used_bytes", "What the files of the store take on the volume", health.used.clone());
        r.register("volume_short", "1 while this volume has no room for new jobs", health.short.clone());
        let help = "How far the clock of this replica is ahead of the time that it schedules by";
        r.register("clock_offset_seconds", help, health.clock_offset.clone());
        health.set_state(None);
        health
    }

    fn set_state(&self, now: Option<raft::StoreHealth>) {
        for state in raft::StoreHealth::ALL {
            self.state.get_or_create(&[("state", state.name())]).set((Some(state) == now).into());
        }
        self.damaged.set(matches!(now, Some(raft::StoreHealth::Damaged | raft::StoreHealth::LostEntries)).into());
    }

    pub fn report(&self, replica: &Replica, space: Space) {
        self.set_state(Some(replica.node.health()));
        self.possible_loss.set(replica.node.possible_loss().try_into().unwrap_or_default());
        // Report the bytes used by the store plus the free bytes, and not the size of the file system, which may be a
        // node's disk with many other users.
        self.size.set(space.usable.try_into().unwrap_or_default());
        self.used.set(space.usable.saturating_sub(space.free).try_into().unwrap_or_default());
        self.short.set((space.room() != Room::Enough).into());
        self.clock_offset.set(replica.clock.offset().as_secs());
    }
}
