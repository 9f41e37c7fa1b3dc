//! The disk of a replica, with its log and its tables. Both share its throughput.
//!
//! A write of the log waits until the disk has done all earlier work. A table is written at once, and keeps the disk
//! busy afterwards.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{io, mem};

use futures::FutureExt as _;
use futures::future::OptionFuture;
use parking_lot::Mutex;
use raft::{Faults, Origin, Store};
use redb::StorageBackend;
use runtime::BoxError;
use scheduler::core::state::layout;
use scheduler::core::{Bytes, DiskError, RowChange, RowTable, TableRows};
use scheduler::storage::volume::Volume;
use testkit::disk::{Disk, Harm, Plug};
use tokio::time::{Instant, sleep_until};

use crate::Mistake;
use crate::ledger::{Ledger, named};
use crate::world::{World, ms};

type Rows = Arc<BTreeMap<Bytes, Bytes>>;

#[derive(Debug)]
pub struct Drive {
    pub log: Disk,
    /// A bit of the checkpoint has flipped: a quarter of its rows cannot be read.
    pub is_damaged: AtomicBool,
    pub is_full: AtomicBool,
    /// It has replaced a damaged one.
    pub origin: Origin,
    ordinal: usize,
    forgets: bool,
    sync_takes: Duration,
    nanos_per_byte: u64,
    busy_until: Mutex<Instant>,
    checkpoint: Mutex<Option<Rows>>,
    ledger: Arc<Mutex<Ledger>>,
}

/// Bytes on their way to the disk, and the jobs that they name.
#[derive(Debug, Default)]
struct Unsynced {
    bytes: u64,
    jobs: Vec<usize>,
}

impl Unsynced {
    fn add(&mut self, bytes: &[u8]) {
        self.bytes += bytes.len() as u64;
        self.jobs.extend(named(bytes));
    }
}

impl Drive {
    /// An empty disk that writes 20 to 200 MB in a second.
    pub fn new(world: &World, ordinal: usize, origin: Origin) -> Arc<Self> {
        Arc::new(Self {
            log: Disk::default(),
            is_damaged: AtomicBool::default(),
            is_full: AtomicBool::default(),
            origin,
            ordinal,
            forgets: world.mistake == Some(Mistake::Forgets(ordinal)),
            sync_takes: ms(world.draw(("sync", ordinal), 1..15)),
            nanos_per_byte: world.draw(("throughput", ordinal), 5..50),
            busy_until: Mutex::new(Instant::now()),
            checkpoint: Mutex::default(),
            ledger: world.ledger.clone(),
        })
    }

    /// Opens log and volume for a new process. The last one cannot write any more.
    pub fn mount(self: &Arc<Self>, faults: &Faults) -> Result<(Store, Arc<dyn Volume>), BoxError> {
        let (drive, plug) = (self.clone(), self.log.plug_in());
        let mount = Mount { drive, plug, faults: faults.clone(), unsynced: Arc::default(), synced_at: Arc::default() };
        let synced_at = mount.synced_at.clone();
        let settling = move || OptionFuture::from(synced_at.lock().take().map(sleep_until)).map(drop).boxed();
        Ok((Store::open_on(mount.clone(), Arc::new(settling))?, Arc::new(mount)))
    }

    pub fn fill(&self, is_full: bool) {
        self.is_full.store(is_full, Ordering::Relaxed);
        self.log.harm(is_full.then_some(Harm::Full));
    }

    pub fn is_idle(&self) -> bool {
        *self.busy_until.lock() < Instant::now()
    }

    /// Returns when the disk will have written these bytes.
    fn occupy(&self, bytes: u64) -> Instant {
        let mut until = self.busy_until.lock();
        *until = Instant::now().max(*until) + self.sync_takes + Duration::from_nanos(bytes * self.nanos_per_byte);
        *until
    }
}

/// The disk as one process uses it.
#[derive(Clone, Debug)]
struct Mount {
    drive: Arc<Drive>,
    plug: Plug,
    faults: Faults,
    unsynced: Arc<Mutex<Unsynced>>,
    /// The end of the last sync, until the process waits for it.
    synced_at: Arc<Mutex<Option<Instant>>>,
}

impl StorageBackend for Mount {
    fn len(&self) -> io::Result<u64> {
        self.plug.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.plug.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.plug.set_len(len)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.plug.write(offset, data).map(|()| self.unsynced.lock().add(data))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.plug.sync_data()?;
        let Unsynced { bytes, jobs } = mem::take(&mut *self.unsynced.lock());
        let end = self.drive.occupy(bytes);
        self.drive.ledger.lock().stored(jobs, self.drive.ordinal, end);
        *self.synced_at.lock() = Some(end);
        Ok(())
    }
}

impl Mount {
    fn read(&self, key: &[u8]) -> Result<(), DiskError> {
        if self.drive.is_damaged.load(Ordering::Relaxed) && key.last().is_some_and(|last| last % 4 == 0) {
            self.faults.damaged("a block has a wrong checksum".into());
            return Err(DiskError("a block has a wrong checksum".into()));
        }
        Ok(())
    }

    fn table(&self, rows: Rows) -> Arc<dyn RowTable> {
        Arc::new(Stored { mount: self.clone(), rows })
    }
}

impl Volume for Mount {
    fn last(&self) -> Result<Option<Arc<dyn RowTable>>, DiskError> {
        Ok(self.drive.checkpoint.lock().clone().map(|rows| self.table(rows)))
    }

    fn empty(&self) -> Result<Arc<dyn RowTable>, DiskError> {
        Ok(self.table(Rows::default()))
    }

    fn verify(&self, _read: &mut dyn FnMut(usize) -> bool) {
        drop(Self::read(self, &[0]));
    }
}

#[derive(Debug)]
struct Stored {
    mount: Mount,
    rows: Rows,
}

impl RowTable for Stored {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, DiskError> {
        self.rows.get(key).map(|value| self.mount.read(key).map(|()| value.clone())).transpose()
    }

    fn range(&self, from: &[u8], until: &[u8]) -> TableRows {
        let rows = self.rows.range(Bytes::from(from)..).take_while(|(key, _)| ***key < *until);
        Box::new(
            rows.map(|(key, value)| self.mount.read(key).map(|()| (key.clone(), value.clone())))
                .collect::<Vec<_>>()
                .into_iter(),
        )
    }

    fn with(&self, changes: &mut dyn Iterator<Item = RowChange>, _live: usize) -> Result<Arc<dyn RowTable>, DiskError> {
        let Mount { drive, plug, .. } = &self.mount;
        plug.len().map_err(|gone| DiskError(gone.to_string()))?;
        if drive.is_full.load(Ordering::Relaxed) {
            self.mount.faults.note(&io::ErrorKind::StorageFull.into());
            return Err(DiskError("no space is left".into()));
        }
        let (mut rows, mut bytes) = (BTreeMap::clone(&self.rows), 0);
        for (key, value) in changes {
            bytes += key.len() + value.as_ref().map_or(0, |value| value.len());
            match value {
                Some(value) => rows.insert(key, value),
                None => rows.remove(&key),
            };
        }
        drive.occupy(bytes as u64);
        rows.retain(|key, _| !(drive.forgets && named(key).any(|job| drive.ledger.lock().stays(job))));
        let rows = Arc::new(rows);
        if rows.contains_key(layout::META) {
            *drive.checkpoint.lock() = Some(rows.clone());
            drive.ledger.lock().stored(rows.keys().flat_map(|key| named(key)), drive.ordinal, Instant::now());
        }
        Ok(self.mount.table(rows))
    }

    fn size(&self) -> u64 {
        self.rows.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum()
    }
}
