//! Metrics of this replica's Raft log.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use actor_placement::metrics::durations;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use raft::Work;

#[derive(Clone, Debug)]
pub struct Log {
    appends: Histogram,
    snapshots: Histogram,
    last_snapshot: Arc<Mutex<Option<Instant>>>,
}

impl Log {
    pub fn register(registry: &mut Registry) -> Self {
        let r = registry.sub_registry_with_prefix("dapr_placement");
        let log = Self { appends: durations(), snapshots: durations(), last_snapshot: Arc::default() };
        let append = "Duration of an append to the log of this replica, including fsync";
        r.register("raft_append_seconds", append, log.appends.clone());
        let snapshot = "Duration of creating a snapshot, or of installing a received one";
        r.register("raft_snapshot_seconds", snapshot, log.snapshots.clone());
        r.register_collector(Box::new(log.clone()));
        log
    }

    /// Records the duration of a finished append or snapshot.
    pub fn done(&self, work: Work, took: Duration) {
        match work {
            Work::Append => self.appends.observe(took.as_secs_f64()),
            Work::Snapshot => {
                self.snapshots.observe(took.as_secs_f64());
                *self.last_snapshot.lock() = Some(Instant::now());
            }
        }
    }
}

/// Exports the age of the last snapshot, computed at each scrape. The series is missing until this process has made or
/// installed a snapshot.
impl Collector for Log {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let Some(at) = *self.last_snapshot.lock() else { return Ok(()) };
        let (name, help) = ("raft_snapshot_age_seconds", "Time since the last snapshot");
        let descriptor = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        ConstGauge::new(at.elapsed().as_secs_f64()).encode(descriptor)
    }
}

/// Exports the size of the log file as of the last write. The series is missing if the log is kept in memory.
///
/// The size is measured after writes, not at scrapes. On a network volume that hangs, each scrape would block a thread
/// forever, and without threads the replica could not end the streams of its sidecars.
#[derive(Clone, Debug)]
pub struct LogFile {
    path: Option<PathBuf>,
    bytes: Arc<AtomicI64>,
}

impl LogFile {
    pub fn new(path: Option<PathBuf>) -> Self {
        Self { path, bytes: Arc::default() }
    }

    /// Measures the file on a blocking thread. Call it when a write to the log has finished.
    pub fn written(&self) {
        if self.path.is_some() {
            let file = self.clone();
            drop(tokio::task::spawn_blocking(move || file.measure()));
        }
    }

    /// Reads the size of the file now. May block on the disk.
    pub fn measure(&self) {
        if let Some(Ok(metadata)) = self.path.as_deref().map(Path::metadata) {
            self.bytes.store(i64::try_from(metadata.len()).unwrap_or(i64::MAX), Ordering::Relaxed);
        }
    }
}

impl Collector for LogFile {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let bytes = self.bytes.load(Ordering::Relaxed);
        if bytes == 0 {
            return Ok(());
        }
        let (name, help) = ("dapr_placement_raft_log_bytes", "Size of this replica's log file");
        let descriptor = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        ConstGauge::new(bytes).encode(descriptor)
    }
}
