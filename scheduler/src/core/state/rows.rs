//! An ordered key-value map of bytes, made of a table on disk and an in-memory overlay of the changes since. A
//! *checkpoint* writes the overlay to the table.
//!
//! A row that is added and removed between two checkpoints never reaches the table. That is typical of the reminder for
//! a step of a workflow.

use std::fmt::Debug;
use std::sync::{Arc, OnceLock};
use std::{iter, mem};

use super::shared_map::SharedMap;

/// Approximate bytes of memory that a changed row needs in addition to its key and value.
const OVERHEAD: usize = 112;

pub type Bytes = Arc<[u8]>;
/// Key and value.
pub type Row = (Bytes, Bytes);
/// A key and its new value; `None` removes the row.
pub type RowChange = (Bytes, Option<Bytes>);
pub type TableRows = Box<dyn Iterator<Item = Result<Row, DiskError>> + Send>;

/// The stored jobs cannot be read or written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the files of the jobs cannot be used: {0}")]
pub struct DiskError(pub String);

/// An immutable snapshot of the rows on disk.
pub trait RowTable: Debug + Send + Sync {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, DiskError>;

    /// Iterates lazily over the rows from the key `from` up to, but excluding, `until`. Later writes do not affect the
    /// result.
    fn range(&self, from: &[u8], until: &[u8]) -> TableRows;

    /// Writes `changes`, which must be sorted by key, and returns the resulting table. The write is atomic, even across
    /// a crash.
    ///
    /// `live` is the approximate size in bytes of all current rows. Disk usage beyond it is garbage that a merge can
    /// free.
    fn with(&self, changes: &mut dyn Iterator<Item = RowChange>, live: usize) -> Result<Arc<dyn RowTable>, DiskError>;

    /// Bytes on the disk.
    fn size(&self) -> u64;
}

/// The change of one row. A `value` of `None` is a deletion.
#[derive(Clone, Debug)]
struct Cell {
    value: Option<Bytes>,
    /// Whether a lower layer may have a row with this key. If so, a deletion must be kept as a tombstone.
    hides: bool,
}

/// A set of changes in memory, with its approximate size in bytes.
#[derive(Clone, Debug, Default)]
struct Layer {
    cells: SharedMap<Bytes, Cell>,
    size: usize,
}

impl Layer {
    fn changes(&self, from: &[u8]) -> impl Iterator<Item = RowChange> + use<'_> {
        self.cells.starting_at(from).map(|(key, cell)| (key.clone(), cell.value.clone()))
    }
}

/// The table on disk together with the changes in memory. Cloning is cheap, and a clone does not see later changes.
/// Without a table, all rows are in memory.
///
/// Reads return no errors: if the disk fails, rows seem to be missing. So do not trust what was read until
/// [`Self::check`] has passed.
#[derive(Clone, Debug, Default)]
pub struct Rows {
    changed: Layer,
    /// The changes of the checkpoint that is being written.
    saving: Layer,
    table: Option<Arc<dyn RowTable>>,
    /// The first read error, shared among clones.
    failure: Arc<OnceLock<DiskError>>,
}

impl Rows {
    pub fn on(table: Arc<dyn RowTable>) -> Self {
        Self { table: Some(table), ..Self::default() }
    }

    pub fn table(&self) -> Option<&Arc<dyn RowTable>> {
        self.table.as_ref()
    }

    /// Returns a clone whose future read errors are not shared with the original.
    #[must_use]
    pub fn apart(&self) -> Self {
        Self { failure: Arc::new(OnceLock::clone(&self.failure)), ..self.clone() }
    }

    pub fn check(&self) -> Result<(), DiskError> {
        self.failure.get().map_or(Ok(()), |error| Err(error.clone()))
    }

    /// Returns the value of a successful read. Otherwise records the error for [`Self::check`], and returns `None`.
    pub(in crate::core) fn readable<T>(&self, read: Result<T, DiskError>) -> Option<T> {
        read.map_err(|error| self.failure.set(error)).ok()
    }

    pub fn get(&self, key: &[u8]) -> Option<Bytes> {
        match self.changed.cells.get(key).or_else(|| self.saving.cells.get(key)) {
            Some((_, cell)) => cell.value.clone(),
            None => self.readable(self.table.as_ref()?.get(key))?,
        }
    }

    /// Iterates over the rows from the key `from` up to, but excluding, `until`.
    pub fn range(&self, from: &[u8], until: Vec<u8>) -> impl Iterator<Item = Row> + use<'_> {
        let stored = self.table.as_ref().map(|table| table.range(from, &until));
        let stored = stored.into_iter().flatten().map_while(|row| self.readable(row));
        let [changed, saving] = [(&self.changed, until.clone()), (&self.saving, until)]
            .map(|(layer, until)| layer.changes(from).take_while(move |(key, _)| **key < *until));
        merge(changed, merge(saving, stored))
    }

    /// Sets a row, or removes it if `value` is `None`. `existed` must be true if the key may have had a value, so that
    /// a deletion also hides the row on disk.
    pub fn set(&mut self, key: Bytes, value: Option<Bytes>, existed: bool) {
        let key_size = key.len();
        let size = |value: &Option<Bytes>| key_size + value.as_ref().map_or(0, |value| value.len()) + OVERHEAD;
        let Layer { cells, size: total } = &mut self.changed;
        let hides = cells.get(&key).map_or(existed && self.table.is_some(), |(_, known)| known.hides);
        let former = if hides || value.is_some() {
            *total += size(&value);
            cells.insert(key, Cell { value, hides })
        } else {
            cells.remove(&key)
        };
        *total -= former.map_or(0, |cell| size(&cell.value));
    }

    /// Approximate bytes of memory used by the changes that are not on disk yet.
    pub fn unsaved(&self) -> usize {
        self.changed.size + self.saving.size
    }

    /// Begins a checkpoint, and returns the closure that writes it to disk. Pass the closure's result to `saved`.
    /// `live` is the approximate size in bytes of all current rows.
    pub fn begin_saving(
        &mut self,
        live: usize,
    ) -> impl FnOnce() -> Result<Arc<dyn RowTable>, DiskError> + Send + use<> {
        let is_in_progress = self.saving.size > 0;
        if self.table.is_some() && !is_in_progress {
            self.saving = mem::take(&mut self.changed);
        }
        let rows = self.clone();
        move || {
            rows.check()?;
            let table = rows.table.as_ref().filter(|_| !is_in_progress);
            let table = table.ok_or_else(|| DiskError("the last checkpoint has not been written".into()))?;
            table.with(&mut rows.saving.changes(&[]), live)
        }
    }

    /// Completes the checkpoint from [`Self::begin_saving`]: switches to the new table, and drops the changes that it
    /// contains.
    pub fn saved(&mut self, table: Arc<dyn RowTable>) {
        (self.saving, self.table) = (Layer::default(), Some(table));
    }
}

/// Overlays sorted changes on sorted rows.
fn merge(changes: impl Iterator<Item = RowChange>, rows: impl Iterator<Item = Row>) -> impl Iterator<Item = Row> {
    let (mut changes, mut rows) = (changes.peekable(), rows.peekable());
    iter::from_fn(move || {
        loop {
            let is_next = |(key, _): &RowChange| rows.peek().is_none_or(|(next, _)| key <= next);
            let Some((key, value)) = changes.next_if(is_next) else { return rows.next() };
            rows.next_if(|(next, _)| *next == key);
            if let Some(value) = value {
                return Some((key, value));
            }
        }
    })
}

/// The first key after all that begin with `prefix`, whose first byte must be below 255.
pub(in crate::core) fn end_of(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    while end.pop_if(|last| *last == u8::MAX).is_some() {}
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    end
}
