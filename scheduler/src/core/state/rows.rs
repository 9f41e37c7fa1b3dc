//! An ordered map of bytes: a table on the disk, and above it the changes since that was written.
//!
//! A row that is added and removed between two checkpoints never reaches the disk, like the reminder for a step of a
//! workflow.

use std::fmt::Debug;
use std::sync::{Arc, OnceLock};
use std::{iter, mem};

use super::shared_map::SharedMap;

/// Approximate memory of a changed row besides its bytes.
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

/// Rows on a disk, as they were at one time.
pub trait RowTable: Debug + Send + Sync {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, DiskError>;

    /// The rows from the key `from` to the one before `until`. They are read one by one, as they were at this call.
    fn range(&self, from: &[u8], until: &[u8]) -> TableRows;

    /// Writes changes, which are in the order of their keys: all of them or, after a crash, none. Returns the new table.
    /// `live`: approximate bytes of its rows, above which the disk has garbage.
    fn with(&self, changes: &mut dyn Iterator<Item = RowChange>, live: usize) -> Result<Arc<dyn RowTable>, DiskError>;

    /// Bytes on the disk.
    fn size(&self) -> u64;
}

#[derive(Clone, Debug)]
struct Cell {
    value: Option<Bytes>,
    /// Whether the layers below may have a row with this key.
    hides: bool,
}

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

/// A copy takes almost no time, and does not see later changes. Without a table, all rows are in memory.
///
/// If the disk fails, rows seem to be missing. So nothing that was read counts before [`Self::check`] has passed.
#[derive(Clone, Debug, Default)]
pub struct Rows {
    changed: Layer,
    /// The changes of the checkpoint that is being written.
    saving: Layer,
    table: Option<Arc<dyn RowTable>>,
    /// The first failure of any copy.
    failure: Arc<OnceLock<DiskError>>,
}

impl Rows {
    pub fn on(table: Arc<dyn RowTable>) -> Self {
        Self { table: Some(table), ..Self::default() }
    }

    pub fn table(&self) -> Option<&Arc<dyn RowTable>> {
        self.table.as_ref()
    }

    /// A copy whose failures do not count for this one.
    #[must_use]
    pub fn apart(&self) -> Self {
        Self { failure: Arc::new(OnceLock::clone(&self.failure)), ..self.clone() }
    }

    pub fn check(&self) -> Result<(), DiskError> {
        self.failure.get().map_or(Ok(()), |error| Err(error.clone()))
    }

    /// Remembers a failure for [`Self::check`].
    pub(in crate::core) fn readable<T>(&self, read: Result<T, DiskError>) -> Option<T> {
        read.map_err(|error| self.failure.set(error)).ok()
    }

    pub fn get(&self, key: &[u8]) -> Option<Bytes> {
        match self.changed.cells.get(key).or_else(|| self.saving.cells.get(key)) {
            Some((_, cell)) => cell.value.clone(),
            None => self.readable(self.table.as_ref()?.get(key))?,
        }
    }

    /// The rows from the key `from` to the one before `until`.
    pub fn range(&self, from: &[u8], until: Vec<u8>) -> impl Iterator<Item = Row> + use<'_> {
        let stored = self.table.as_ref().map(|table| table.range(from, &until));
        let stored = stored.into_iter().flatten().map_while(|row| self.readable(row));
        let [changed, saving] = [(&self.changed, until.clone()), (&self.saving, until)]
            .map(|(layer, until)| layer.changes(from).take_while(move |(key, _)| **key < *until));
        merge(changed, merge(saving, stored))
    }

    /// Sets or removes a row. `existed`: whether it may have had a value.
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

    /// Memory of the changes that the table lacks.
    pub fn unsaved(&self) -> usize {
        self.changed.size + self.saving.size
    }

    /// Begins a checkpoint. The result writes it.
    pub fn begin_saving(
        &mut self,
        live: usize,
    ) -> impl FnOnce() -> Result<Arc<dyn RowTable>, DiskError> + Send + use<> {
        let is_under_way = self.saving.size > 0;
        if self.table.is_some() && !is_under_way {
            self.saving = mem::take(&mut self.changed);
        }
        let rows = self.clone();
        move || {
            rows.check()?;
            let table = rows.table.as_ref().filter(|_| !is_under_way);
            let table = table.ok_or_else(|| DiskError("the last checkpoint has not been written".into()))?;
            table.with(&mut rows.saving.changes(&[]), live)
        }
    }

    /// Takes the result of [`Self::begin_saving`].
    pub fn saved(&mut self, table: Arc<dyn RowTable>) {
        (self.saving, self.table) = (Layer::default(), Some(table));
    }
}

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
