//! A small durable state, and members that have it.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use raft::{Durable, Incoming, LogLimits, Node, Options, Parts, StartError, Store, Task};
use runtime::BoxError;

use crate::support::{Net, Running, until};

/// The record with which the clusters of these tests begin.
pub const FIRST: &str = "0";
/// Keeps no entry that no member needs.
pub const SHORT: LogLimits = LogLimits { keep: 0, max: u64::MAX };

#[derive(Clone)]
pub struct Checkpoint {
    meta: Bytes,
    records: Vec<String>,
}

/// Survives its member.
#[derive(Default)]
pub struct Volume {
    checkpoint: Mutex<Option<Checkpoint>>,
    pub is_broken: AtomicBool,
    /// Nothing is applied while this is locked.
    pub reading: tokio::sync::Mutex<()>,
    /// Checkpoints that are arriving.
    pub arriving: AtomicUsize,
}

impl Volume {
    pub fn copy(&self) -> Arc<Self> {
        Arc::new(Self { checkpoint: Mutex::new(self.checkpoint.lock().clone()), ..Self::default() })
    }
}

/// All records that were applied.
pub struct Journal {
    volume: Arc<Volume>,
    pub records: Vec<String>,
    last: Option<Checkpoint>,
}

impl Durable for Journal {
    type Volume = Arc<Volume>;
    type Checkpoint = Checkpoint;
    const FORMAT: u32 = 2;

    fn open(volume: &Arc<Volume>) -> Result<Self, BoxError> {
        let last = volume.checkpoint.lock().clone().ok_or("no checkpoint")?;
        Ok(Self { volume: volume.clone(), records: last.records.clone(), last: Some(last) })
    }

    fn restore(volume: &Arc<Volume>, saved: Option<&[u8]>) -> Result<Self, BoxError> {
        let records = str::from_utf8(saved.unwrap_or_default())?.lines().map(str::to_owned).collect();
        Ok(Self { volume: volume.clone(), records, last: None })
    }

    fn receive(volume: &Arc<Volume>) -> Result<Box<dyn Incoming<Self>>, BoxError> {
        volume.arriving.fetch_add(1, Ordering::Relaxed);
        Ok(Box::new(Arriving { volume: volume.clone(), records: Vec::new() }))
    }

    fn prefetch(&self, _records: &[Bytes]) -> Option<Task<()>> {
        let volume = self.volume.clone();
        self.volume.reading.try_lock().is_err().then(|| -> Task<()> {
            Box::new(move || {
                drop(volume.reading.blocking_lock());
                Ok(())
            })
        })
    }

    fn apply(&mut self, record: &[u8]) -> Result<(), BoxError> {
        self.records.push(String::from_utf8(record.to_vec())?);
        Ok(())
    }

    fn unsaved(&self) -> usize {
        self.records[self.last.as_ref().map_or(0, |last| last.records.len())..].iter().map(String::len).sum()
    }

    fn begin_checkpoint(&mut self, meta: Bytes) -> Task<Checkpoint> {
        let (volume, checkpoint) = (self.volume.clone(), Checkpoint { meta, records: self.records.clone() });
        Box::new(move || {
            if volume.is_broken.load(Ordering::Relaxed) {
                return Err("the volume is broken".into());
            }
            *volume.checkpoint.lock() = Some(checkpoint.clone());
            Ok(checkpoint)
        })
    }

    fn end_checkpoint(&mut self, written: Checkpoint) {
        self.last = Some(written);
    }

    /// Each record is a part.
    fn last_checkpoint(&self) -> Option<(Bytes, Parts)> {
        let Checkpoint { meta, records } = self.last.clone()?;
        Some((meta, Box::new(records.into_iter().map(|record| Ok(record.into())))))
    }
}

struct Arriving {
    volume: Arc<Volume>,
    records: Vec<String>,
}

impl Incoming<Journal> for Arriving {
    fn add(&mut self, part: Bytes) -> Result<(), BoxError> {
        self.records.push(String::from_utf8(part.to_vec())?);
        Ok(())
    }

    fn finish(self: Box<Self>, meta: Bytes) -> Result<Journal, BoxError> {
        *self.volume.checkpoint.lock() = Some(Checkpoint { meta, records: self.records.clone() });
        Journal::open(&self.volume)
    }
}

impl Drop for Arriving {
    fn drop(&mut self) {
        self.volume.arriving.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Running<Journal> {
    pub async fn start_durable(
        net: &Net,
        options: Options,
        store: Store,
        volume: &Arc<Volume>,
        limits: LogLimits,
    ) -> Result<Self, StartError> {
        let started =
            Node::start_durable(options.clone(), store, volume.clone(), limits, Arc::new(net.clone())).await?;
        Ok(Self::run(net, options, started))
    }

    pub fn journal(&self) -> Vec<String> {
        self.machine.with(|journal| journal.records.clone())
    }
}

/// Opens a store, once the tasks of its last member have ended.
pub async fn reopened(file: &Path) -> Store {
    until("the file is closed", || Store::open(Some(file)).is_ok()).await;
    Store::open(Some(file)).expect("it opens")
}
