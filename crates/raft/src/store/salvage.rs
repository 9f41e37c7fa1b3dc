//! Reads what is left of a damaged store. Changes no file.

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
use super::{Io, Medium, SNAPSHOT, Store, builder};
use crate::types::Entry;

/// The readable parts of a store, without the checkpoint of a durable state.
#[derive(Default)]
pub struct Remains {
    /// The state in format 1, and the last entry that it includes.
    pub snapshot: Option<(Bytes, Option<u64>)>,
    /// What cannot be read, for the user.
    pub faults: Vec<String>,
    /// Whether the store has had a format with a folder.
    pub has_folder: bool,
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
    /// Reads the store with this file, which no member may use. Blocks.
    pub fn read(file: &Path) -> Self {
        let mut remains = Self::default();
        let folder = Store::log_folder(file);
        remains.has_folder = folder.exists();
        if let Ok(Ok((format, snapshot, entries))) = catch_unwind(|| read_file(file)) {
            remains.has_folder |= format > 1;
            remains.snapshot = snapshot.and_then(|of| Some((of.state, of.meta?.last.map(|id| id.index))));
            remains.in_file = entries.into_iter().map(|entry| (entry.log_id.index, entry)).collect();
        }
        // The file has jobs only before there is a folder, and nothing tells which of its bytes are wrong.
        if !remains.has_folder && Store::verify_file(file).is_err() {
            remains.faults.push(format!("parts of {}; jobs from it may have wrong content", file.display()));
        }
        match StoppedWal::read_remains(&folder) {
            Ok((wal, faults)) => {
                remains.wal = wal;
                remains.faults.extend(faults.iter().map(ToString::to_string));
            }
            Err(_) if !remains.has_folder => {}
            Err(error) => remains.faults.push(format!("{}: {error}", folder.display())),
        }
        remains
    }

    /// The last entry that a checkpoint with this `meta` includes.
    pub fn last_in(meta: &[u8]) -> Option<u64> {
        Some(wire::SnapshotMeta::decode(meta).ok()?.last?.index)
    }

    /// Whether the log ends before this entry.
    pub fn ends_before(&self, index: u64) -> bool {
        self.first_from(0).is_some() && self.first_from(index).is_none()
    }

    /// The log in its order. Purged entries are missing, too.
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

/// The format, the snapshot and the entries in redb, as far as they can be read.
fn read_file(file: &Path) -> Io<(u32, Option<wire::Snapshot>, Vec<Entry>)> {
    let opened = Overlay::open(file).and_then(|overlay| builder().create_with_backend(overlay));
    let store = Store::prepare("", opened, Medium::Overlay, None).map_err(std::io::Error::other)?;
    Ok((
        store.format(),
        store.get(SNAPSHOT).unwrap_or_default(),
        store.entries(0..u64::MAX, usize::MAX).unwrap_or_default(),
    ))
}
