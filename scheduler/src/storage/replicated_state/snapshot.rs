//! A checkpoint on its way to another replica: its rows, in parts.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use proto::jobs::v1::Rows as Part;
use raft::{Incoming, Parts};
use runtime::BoxError;

use crate::core::state::layout;
use crate::core::{DiskError, RowChange, RowTable};

/// Size of a part, which its last row may exceed.
const PART_SIZE: usize = 1 << 20;
/// Size of the rows that are written to one file.
pub const FILE_SIZE: usize = 8 << 20;
/// Rows that arrive have no garbage.
const ALL_LIVE: usize = usize::MAX >> 8;

/// Reads a state from its rows.
type Open<S> = fn(Arc<dyn RowTable>) -> Result<S, BoxError>;

/// All rows but the one that says which entries they include, which Raft sends itself.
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

/// Writes the parts to a table of their own.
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
        // Read before it becomes the last checkpoint.
        (self.open)(self.table.clone())?;
        self.unwritten.push((layout::META.into(), Some(meta[..].into())));
        self.write()?;
        (self.open)(self.table)
    }
}
