//! Reads what is left of a corrupt store. Changes no file.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::panic::catch_unwind;
use std::path::Path;

use bytes::Bytes;
use openraft::EntryPayload;
use prost::Message as _;
use proto::raft::v1 as wire;

use super::entries::entry_in;
use super::overlay::Overlay;
use super::wal_files::StoppedWal;
use super::{Io, LOG_END, Medium, SNAPSHOT, Shared, Store, builder};
use crate::core::{Holdings, Lineage};
use crate::transport::codec;
use crate::types::{ClusterId, Entry, LogId};

/// The readable parts of a store, without the checkpoint of a durable state.
#[derive(Default)]
pub struct Remains {
    /// The snapshot of a store in format 1, and the last entry that it covers.
    pub snapshot: Option<(Bytes, Option<LogId>)>,
    /// Descriptions of the unreadable parts, for the user.
    pub faults: Vec<String>,
    /// Whether the store has or had a write-ahead log folder, as it does from format 2 on.
    pub has_folder: bool,
    /// The cluster of the store.
    pub cluster: Option<ClusterId>,
    /// The clusters that the store's cluster has replaced.
    pub lineage: Lineage,
    /// The byte offset up to which the write-ahead log was recorded as synced.
    recorded_end: u64,
    in_file: BTreeMap<u64, Entry>,
    wal: StoppedWal,
}

/// A piece of a damaged log.
#[derive(Debug, PartialEq, Eq)]
pub enum Salvaged {
    /// The index and the record of an entry.
    Record(u64, Bytes),
    /// Entries that are missing.
    Lost(RangeInclusive<u64>),
}

impl Remains {
    /// Reads whatever is readable of the store whose database is `file`. No running member may have it open. Blocks.
    pub fn read(file: &Path) -> Self {
        let mut remains = catch_unwind(|| read_file(file)).ok().and_then(Result::ok).unwrap_or_default();
        let folder = Store::log_folder(file);
        remains.has_folder |= folder.exists();
        // The redb file holds the service's state only while there is no log folder. Verification cannot tell which of
        // its bytes are wrong, so the whole file is suspect.
        if !remains.has_folder && Store::verify_file(file).is_err() {
            remains.faults.push(format!("parts of {}; jobs from it may have wrong content", file.display()));
        }
        match StoppedWal::read_remains(&folder) {
            Ok((wal, faults)) => {
                if faults.is_empty() && wal.end < remains.recorded_end {
                    remains.faults.push(format!("the last {} bytes of the log", remains.recorded_end - wal.end));
                }
                remains.wal = wal;
                remains.faults.extend(faults.iter().map(ToString::to_string));
            }
            Err(_) if !remains.has_folder => {}
            Err(error) => remains.faults.push(format!("{}: {error}", folder.display())),
        }
        remains
    }

    /// The last entry that a checkpoint with this `meta` includes.
    pub fn last_in(meta: &[u8]) -> Option<LogId> {
        wire::SnapshotMeta::decode(meta).ok()?.last.map(codec::read_log_id)
    }

    /// Summarizes how much of the store is readable. `saved` is the last entry that the state's checkpoint covers, and
    /// `is_whole` says whether that checkpoint is undamaged. Both are ignored if the store has a snapshot in format 1.
    pub fn holdings(&self, saved: Option<LogId>, is_whole: bool) -> Holdings {
        let (saved, is_whole) =
            self.snapshot.as_ref().map_or((saved, is_whole), |(_, last)| (*last, self.faults.is_empty()));
        let count = |last: Option<LogId>| last.map_or(0, |id| id.index + 1);
        let (mut last, mut readable) = (saved, count(saved.filter(|_| is_whole)));
        for entry in std::iter::successors(self.first_from(readable), |entry| self.first_from(entry.log_id.index + 1)) {
            (last, readable) = (last.max(Some(entry.log_id)), readable + 1);
        }
        Holdings { cluster: self.cluster, last, missing: count(last).saturating_sub(readable) }
    }

    /// Whether the log has readable entries, but none at or after `index`.
    pub fn ends_before(&self, index: u64) -> bool {
        self.first_from(0).is_some() && self.first_from(index).is_none()
    }

    /// Iterates over the readable records and the gaps between them, in log order. Purged entries also appear as a gap.
    pub fn log(&self) -> impl Iterator<Item = Salvaged> {
        let mut next = 0;
        let entries = std::iter::from_fn(move || {
            let (expected, entry) = (next, self.first_from(next)?);
            let index = entry.log_id.index;
            next = index.checked_add(1)?;
            let lost = (index > expected).then(|| Salvaged::Lost(expected..=index - 1));
            let record = if let EntryPayload::Normal(record) = entry.payload { Some(record.0) } else { None };
            Some(lost.into_iter().chain(record.map(|record| Salvaged::Record(index, record))))
        });
        entries.flatten()
    }

    fn first_from(&self, mut index: u64) -> Option<Entry> {
        if let Some((_, entry)) = self.in_file.range(index..).next() {
            return Some(entry.clone());
        }
        loop {
            let (found, row) = self.wal.first_in(index..u64::MAX).ok()??;
            match entry_in(&row) {
                Ok(entry) if entry.log_id.index == found => return Some(entry),
                _ => index = found + 1,
            }
        }
    }
}

/// Reads whatever is readable of the redb file.
fn read_file(file: &Path) -> Io<Remains> {
    let opened = Overlay::open(file).and_then(|overlay| builder().create_with_backend(overlay));
    let store = Store::prepare("", opened, Medium::Overlay, Shared::default()).map_err(std::io::Error::other)?;
    let snapshot = store.get::<wire::Snapshot>(SNAPSHOT).unwrap_or_default();
    let entries = store.entries(0..u64::MAX, usize::MAX).unwrap_or_default();
    Ok(Remains {
        snapshot: snapshot.and_then(|of| Some((of.state, of.meta?.last.map(codec::read_log_id)))),
        has_folder: store.format() > 1,
        cluster: store.cluster().unwrap_or_default(),
        lineage: store.lineage(),
        recorded_end: store.number(LOG_END).ok().flatten().unwrap_or_default(),
        in_file: entries.into_iter().map(|entry| (entry.log_id.index, entry)).collect(),
        ..Remains::default()
    })
}
