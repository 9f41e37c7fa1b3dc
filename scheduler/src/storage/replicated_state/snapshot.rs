//! Transfers a checkpoint of the jobs to another replica as a Raft snapshot: the sender splits the checkpoint's
//! key-value rows into parts, and the receiver writes them to a new table.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use proto::jobs::v1::Rows as Part;
use raft::{Incoming, Parts};
use runtime::BoxError;

use crate::core::state::layout;
use crate::core::{DiskError, RowChange, RowTable};

/// Target size of a part in bytes. Its last row may exceed it.
const PART_SIZE: usize = 1 << 20;
/// Bytes of rows that are buffered in memory before they are written out as one file.
pub const FILE_SIZE: usize = 8 << 20;
/// A huge value for the size of the live rows. It tells the table that received rows contain no garbage, so that no
/// merge is started to reclaim any.
const ALL_LIVE: usize = usize::MAX >> 8;

/// A function that loads a state from a table of rows.
type Open<S> = fn(Arc<dyn RowTable>) -> Result<S, BoxError>;

/// Splits a table into encoded parts. The row `META`, which holds the checkpoint's position in the log, is left out
/// because Raft sends that itself.
pub fn parts(table: &dyn RowTable) -> Parts {
    let mut rows = table.range(&[], layout::END).filter(|row| !matches!(row, Ok((key, _)) if **key == *layout::META));
    let mut next = move || -> Result<Option<Bytes>, BoxError> {
        let (mut part, mut size) = (Part::default(), 0);
        while size < PART_SIZE
            && let Some((key, value)) = rows.next().transpose()?
        {
            size += key.len() + value.len();
            part.keys.push(key.to_vec());
            part.values.push(value.to_vec());
        }
        Ok((size > 0).then(|| part.encode_to_vec().into()))
    };
    Box::new(std::iter::from_fn(move || next().transpose()))
}

/// Writes the received parts to a new table, which becomes the current checkpoint only when it is complete.
pub struct Receiver<S> {
    open: Open<S>,
    table: Arc<dyn RowTable>,
    unwritten: Vec<RowChange>,
    size: usize,
}

impl<S> Receiver<S> {
    pub fn new(table: Arc<dyn RowTable>, open: Open<S>) -> Self {
        Self { open, table, unwritten: Vec::new(), size: 0 }
    }

    fn write(&mut self) -> Result<(), DiskError> {
        if !self.unwritten.is_sorted_by(|(one, _), (next, _)| one < next) {
            return Err(DiskError("the rows of a snapshot are out of order".into()));
        }
        if !self.unwritten.is_empty() {
            (self.table, self.size) = (self.table.with(&mut self.unwritten.drain(..), ALL_LIVE)?, 0);
        }
        Ok(())
    }
}

impl<S> Incoming<S> for Receiver<S> {
    fn add(&mut self, part: Bytes) -> Result<(), BoxError> {
        self.size += part.len();
        let Part { keys, values } = Part::decode(part)?;
        self.unwritten.extend(keys.into_iter().zip(values).map(|(key, value)| (key.into(), Some(value.into()))));
        if self.size >= FILE_SIZE {
            self.write()?;
        }
        Ok(())
    }

    fn finish(mut self: Box<Self>, meta: Bytes) -> Result<S, BoxError> {
        self.write()?;
        // Check that the state can be loaded, before writing `META` makes this table the current checkpoint.
        (self.open)(self.table.clone())?;
        self.unwritten.push((layout::META.into(), Some(meta[..].into())));
        self.write()?;
        (self.open)(self.table)
    }
}
