//! An in-memory storage backend for redb with injected faults: power loss, I/O errors, a full disk, slow or hanging
//! syncs, and syncs that report success without persisting anything.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use redb::StorageBackend;
use tokio::sync::Notify;

/// Size of a sector in bytes, the unit in which a power loss tears a write.
const SECTOR: usize = 512;

/// A fault of the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harm {
    /// The next read, write or other operation fails with an I/O error, which ends the fault.
    FailsOnce,
    /// Writes fail because the disk is full.
    Full,
    /// Syncs hang until the fault ends. The wait happens in [`Plug::settling`].
    Hangs,
    /// Each sync takes this long. The wait happens in [`Plug::settling`].
    Slow(Duration),
    /// Syncs report success but persist nothing, so a power loss discards all writes since this fault began.
    Lies,
}

/// A simulated disk, whose content outlives the simulated processes that use it. Clones share the same disk.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    platter: Arc<Mutex<Platter>>,
    /// Wakes hanging syncs when the fault changes or the process is detached.
    mended: Arc<Notify>,
}

/// The content and the state of a disk.
#[derive(Debug, Default)]
struct Platter {
    bytes: Vec<u8>,
    /// The writes since the last sync, oldest first.
    unsynced: Vec<Write>,
    harm: Option<Harm>,
    /// During [`Harm::Lies`], the content that is really persisted, to which a power loss reverts.
    truth: Option<Vec<u8>>,
    /// The sequence number of the attached process; 0 if there is none.
    user: u64,
    /// How many processes have been attached so far.
    users: u64,
    has_failed: bool,
    /// Number of syncs whose simulated delay the process has not yet awaited through `Plug::settling`.
    syncs: u32,
}

#[derive(Debug)]
struct Write {
    offset: usize,
    before: Vec<u8>,
    after: Vec<u8>,
}

impl Disk {
    /// Attaches a new process and detaches the previous one.
    pub fn plug_in(&self) -> Plug {
        let mut platter = self.platter.lock();
        platter.users += 1;
        platter.user = platter.users;
        platter.has_failed = false;
        platter.syncs = 0;
        Plug { disk: self.clone(), user: platter.user }
    }

    /// Returns another disk with the same content.
    #[must_use]
    pub fn copy(&self) -> Self {
        let platter = Platter { bytes: self.platter.lock().bytes.clone(), ..Platter::default() };
        Self { platter: Arc::new(Mutex::new(platter)), mended: Arc::default() }
    }

    /// Detaches the process. Everything it wrote stays.
    pub fn unplug(&self) {
        self.platter.lock().user = 0;
        self.mended.notify_waiters();
    }

    /// Simulates a power loss, and detaches the process. Each unsynced write survives fully, in part or not at all.
    /// That is decided by `chance`, which gets the write's offset and returns a random number.
    pub fn lose_power(&self, chance: impl Fn(u64) -> u64) {
        self.unplug();
        let mut platter = self.platter.lock();
        if let Some(truth) = platter.truth.clone() {
            platter.bytes = truth;
            return platter.unsynced.clear();
        }
        let writes = std::mem::take(&mut platter.unsynced);
        for write in writes.iter().rev() {
            platter.put(write.offset, &write.before);
        }
        for write in &writes {
            let draw = usize::try_from(chance(write.offset as u64) % (1 << 20)).unwrap_or_default();
            let sectors = write.after.len().div_ceil(SECTOR);
            let kept = (draw % (2 * sectors + 1) * SECTOR).min(write.after.len());
            platter.put(write.offset, &write.after[..kept]);
        }
    }

    /// Starts a fault, or ends it with `None`.
    pub fn harm(&self, harm: Option<Harm>) {
        let mut platter = self.platter.lock();
        platter.harm = harm;
        let truth = platter.truth.take();
        platter.truth = (harm == Some(Harm::Lies)).then(|| truth.unwrap_or_else(|| platter.bytes.clone()));
        self.mended.notify_waiters();
    }

    /// Whether syncs are slow or hang.
    pub fn is_late(&self) -> bool {
        matches!(self.platter.lock().harm, Some(Harm::Hangs | Harm::Slow(_)))
    }

    /// Whether an injected fault has failed an operation of the most recently attached process.
    pub fn has_failed(&self) -> bool {
        self.platter.lock().has_failed
    }
}

impl Platter {
    fn put(&mut self, offset: usize, bytes: &[u8]) {
        let end = self.bytes.len().min(offset + bytes.len());
        if let Some(place) = self.bytes.get_mut(offset..end) {
            place.copy_from_slice(&bytes[..end - offset]);
        }
    }
}

/// One process's handle to the disk, which is its redb `StorageBackend`. All its operations fail once the process is
/// detached.
#[derive(Clone, Debug)]
pub struct Plug {
    disk: Disk,
    user: u64,
}

impl Plug {
    /// Returns an async function that waits out the simulated delay of the syncs so far. Slow and hanging syncs are
    /// modelled here, because redb's calls are synchronous and cannot wait on tokio's paused clock.
    pub fn settling(&self) -> Arc<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync> {
        let plug = self.clone();
        Arc::new(move || Box::pin(plug.clone().settle()))
    }

    async fn settle(self) {
        loop {
            let mended = self.disk.mended.notified();
            let (syncs, harm) = {
                let mut platter = self.disk.platter.lock();
                if platter.user != self.user || platter.syncs == 0 {
                    return;
                }
                if platter.harm == Some(Harm::Hangs) {
                    (0, platter.harm)
                } else {
                    (std::mem::take(&mut platter.syncs), platter.harm)
                }
            };
            match harm {
                Some(Harm::Hangs) => mended.await,
                Some(Harm::Slow(each)) => return tokio::time::sleep(each * syncs).await,
                _ => return,
            }
        }
    }

    fn platter(&self, writes: bool) -> io::Result<MutexGuard<'_, Platter>> {
        let mut platter = self.disk.platter.lock();
        if platter.user != self.user {
            return Err(io::Error::new(io::ErrorKind::NotConnected, "the process is gone"));
        }
        let error = match platter.harm {
            Some(Harm::FailsOnce) => {
                platter.harm = None;
                io::Error::other("the disk fails")
            }
            Some(Harm::Full) if writes => io::ErrorKind::StorageFull.into(),
            _ => return Ok(platter),
        };
        platter.has_failed = true;
        Err(error)
    }
}

fn position(offset: u64) -> io::Result<usize> {
    usize::try_from(offset).map_err(|_| io::ErrorKind::InvalidInput.into())
}

impl StorageBackend for Plug {
    fn len(&self) -> io::Result<u64> {
        Ok(self.platter(false)?.bytes.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let (platter, start) = (self.platter(false)?, position(offset)?);
        let bytes = platter.bytes.get(start..start + out.len()).ok_or(io::ErrorKind::UnexpectedEof)?;
        out.copy_from_slice(bytes);
        Ok(())
    }

    /// The new length survives a power loss without a sync, because file systems journal it.
    fn set_len(&self, len: u64) -> io::Result<()> {
        let len = position(len)?;
        self.platter(true)?.bytes.resize(len, 0);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut platter = self.platter(true)?;
        platter.syncs += 1;
        platter.unsynced.clear();
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let (mut platter, offset) = (self.platter(true)?, position(offset)?);
        let before = platter.bytes.get(offset..offset + data.len()).ok_or(io::ErrorKind::UnexpectedEof)?.to_vec();
        platter.put(offset, data);
        platter.unsynced.push(Write { offset, before, after: data.to_vec() });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SYNCED: &[u8] = &[1; 2 * SECTOR];
    const LATER: &[u8] = &[2; 2 * SECTOR];

    fn written() -> (Disk, Plug) {
        let disk = Disk::default();
        let plug = disk.plug_in();
        plug.set_len(2 * SECTOR as u64).expect("it is sound");
        plug.write(0, SYNCED).expect("it is sound");
        plug.sync_data().expect("it is sound");
        (disk, plug)
    }

    fn read(disk: &Disk) -> Vec<u8> {
        let mut bytes = vec![0; 2 * SECTOR];
        disk.plug_in().read(0, &mut bytes).expect("it is sound");
        bytes
    }

    #[test]
    fn only_what_was_synced_is_sure_to_outlive_the_power() {
        let after = |chance: u64| {
            let (disk, plug) = written();
            plug.write(0, LATER).expect("it is sound");
            disk.lose_power(|_| chance);
            read(&disk)
        };
        assert_eq!(after(0), SYNCED);
        assert_eq!(after(1), [&LATER[..SECTOR], &SYNCED[SECTOR..]].concat());
        assert_eq!(after(2), LATER);
    }

    #[test]
    fn a_process_that_ends_alone_loses_nothing_and_writes_nothing_more() {
        let (disk, plug) = written();
        plug.write(0, LATER).expect("it is sound");
        disk.unplug();
        assert!(plug.write(0, SYNCED).is_err());
        assert_eq!(read(&disk), LATER);
    }

    #[test]
    fn a_disk_that_lies_loses_what_it_said_was_synced() {
        let (disk, plug) = written();
        disk.harm(Some(Harm::Lies));
        plug.write(0, LATER).expect("it says so");
        plug.sync_data().expect("it says so");
        disk.lose_power(|_| 2);
        assert_eq!(read(&disk), SYNCED);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_disk_takes_its_time_for_each_sync_and_a_sound_one_none() {
        let (disk, plug) = written();
        let start = tokio::time::Instant::now();
        plug.settling()().await;
        assert_eq!(start.elapsed(), Duration::ZERO);
        disk.harm(Some(Harm::Slow(Duration::from_secs(1))));
        plug.sync_data().expect("it is sound");
        plug.settling()().await;
        assert_eq!(start.elapsed(), Duration::from_secs(1));
    }
}
