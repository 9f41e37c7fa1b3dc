//! The state machine that Raft replicates: all jobs and the tables of actor hosts.
//!
//! It also buffers the applied changes until the hub, the task that delivers jobs, has read them. The state is saved by
//! *checkpoints*, which write the changed rows to the `RowTable` on disk.

mod actor_tables;
mod salvage;
mod snapshot;

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use proto::jobs::v1::Header;
use raft::{Durable, Incoming, Parts, Task};
use runtime::BoxError;

pub use self::actor_tables::ActorTables;
use crate::core::state::layout;
use crate::core::{AlreadyExists, Change, DiskError, JobRecord, JobView, Jobs, Portion, Read, RowTable, Rows};
use crate::storage::codec::{self, Entry, ProposalId, Unreadable};
use crate::storage::volume::Volume;

/// A `RowTable` of up to this many bytes is assumed to be in the page cache, so its jobs are not prefetched.
const CACHED: u64 = 32 << 20;
/// A batch of log entries of up to this many bytes is applied without prefetching its jobs. It has so few records that
/// their disk reads are acceptable.
const SMALL_BATCH: usize = 2 << 10;
/// Maximum bytes of buffered changes. Beyond it they are replaced by `Update::Reset`, and the hub checks its state
/// against the stored jobs instead. Otherwise replaying the log at startup would keep all its changes in memory.
const MAX_UNREAD: usize = 32 << 20;
/// Approximate bytes of memory for a buffered change, not counting its jobs.
const CHANGE: usize = 256;

/// What a record changed, if anything.
pub type ApplyResult = Result<Option<Change>, AlreadyExists>;

/// Tells the hub what has changed.
#[derive(Clone, Debug)]
pub enum Update {
    /// A log entry was applied.
    Entry {
        proposal: ProposalId,
        /// The result of each record. Empty for [`ProposalId::TAKEOVER`].
        results: Vec<ApplyResult>,
    },
    /// Any job may have changed. It replaces individual updates that are not available, for example after a snapshot
    /// was loaded.
    Reset,
}

/// The replicated state of a replica. The default value is empty and has no table on disk, so it keeps all jobs in
/// memory.
#[derive(Clone, Debug, Default)]
pub struct ReplicatedState {
    jobs: Jobs,
    actor_tables: ActorTables,
    is_complete: bool,
    omitted: u64,
    /// Raft's metadata of the last checkpoint, which says up to which log entry it reaches.
    saved: Option<Bytes>,
    updates: Vec<Update>,
    /// Approximate bytes of memory for the changes in `updates`.
    unread: usize,
}

impl ReplicatedState {
    /// Loads the state from the checkpoint in `table`.
    fn on(table: Arc<dyn RowTable>) -> Result<Self, BoxError> {
        let header =
            Header::decode(&*table.get(layout::HEADER)?.ok_or(Unreadable::Missing("the header of the jobs"))?)?;
        let Header { complete: is_complete, omitted, format, .. } = header;
        check_format(format)?;
        let saved = table.get(layout::META)?.map(Bytes::from_owner);
        let jobs = Jobs::open(Rows::on(table), header);
        let actor_tables = ActorTables::open(jobs.rows())?;
        Ok(Self { jobs, actor_tables, is_complete, omitted, saved, updates: vec![Update::Reset], unread: 0 })
    }

    /// Builds the state from `saved`, a snapshot in format 1. Its jobs are written to `rows`, which must be empty.
    pub fn from_snapshot(rows: Rows, saved: &[u8]) -> Result<Self, BoxError> {
        let (is_complete, jobs) = saved.split_last().ok_or(Unreadable::Missing("a snapshot's last byte"))?;
        let (header, all) = codec::read_jobs(jobs)?;
        let mut jobs = Jobs::open(rows, header);
        for job in all {
            jobs.restore(job?);
            free_memory(&mut jobs)?;
        }
        jobs.check()?;
        Ok(Self { jobs, is_complete: *is_complete != 0, updates: vec![Update::Reset], ..Self::default() })
    }

    pub fn jobs(&self) -> &Jobs {
        &self.jobs
    }

    pub fn actor_tables(&self) -> &ActorTables {
        &self.actor_tables
    }

    /// Whether the data migration (the *takeover*) has ended: the jobs of upstream's scheduler are all included, or
    /// there were none.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Number of upstream's jobs that the takeover left out as unusable.
    pub fn omitted(&self) -> u64 {
        self.omitted
    }

    /// Returns a function that reads due jobs for delivery, from a read-only view of the current jobs.
    ///
    /// It finds no jobs until the takeover from upstream's scheduler has ended. An interrupted takeover starts again,
    /// and would bring back jobs that had already been delivered.
    pub fn reader(&self) -> impl Fn(Read) -> Portion + Send + use<> {
        let jobs = if self.is_complete { self.jobs.view() } else { JobView::default() };
        move |read| jobs.read(read)
    }

    /// Stores jobs of upstream's scheduler, unless an earlier attempt has stored all of them.
    fn take_over(&mut self, records: Vec<JobRecord>, is_complete: bool, omitted: u64) {
        // A leader that was replaced during its takeover may lead again, and continue although another leader has
        // finished the takeover.
        if self.is_complete {
            return;
        }
        for record in records {
            drop(self.jobs.apply(record));
        }
        (self.is_complete, self.omitted) = (is_complete, omitted);
        if is_complete && self.jobs.size() > 0 {
            (self.updates, self.unread) = (vec![Update::Reset], 0);
        }
    }

    /// Returns the updates since the last call.
    pub fn take_updates(&mut self) -> Vec<Update> {
        self.unread = 0;
        std::mem::take(&mut self.updates)
    }
}

/// Flushes the unsaved rows to disk once they exceed `snapshot::FILE_SIZE`. This bounds the memory for loading a
/// snapshot or salvaging a store.
fn free_memory(jobs: &mut Jobs) -> Result<(), DiskError> {
    if jobs.rows().unsaved() > snapshot::FILE_SIZE && jobs.rows().table().is_some() {
        let size = jobs.size();
        let table = jobs.rows_mut().begin_saving(size)()?;
        jobs.rows_mut().saved(table);
    }
    Ok(())
}

/// Bytes that a change keeps in memory.
fn weight(Change { before, after }: &Change) -> usize {
    CHANGE + before.iter().chain(after).map(|job| job.spec.inline_size()).sum::<usize>()
}

fn check_format(format: u32) -> Result<(), BoxError> {
    let newest = ReplicatedState::FORMAT;
    if format > newest {
        return Err(
            format!("the jobs have format {format}, and this release reads up to {newest}: use a later one").into()
        );
    }
    Ok(())
}

impl Durable for ReplicatedState {
    type Volume = Arc<dyn Volume>;
    type Checkpoint = (Arc<dyn RowTable>, Bytes);
    const FORMAT: u32 = codec::FORMAT;

    fn open(volume: &Self::Volume) -> Result<Self, BoxError> {
        Self::on(volume.last()?.ok_or("the folder beside the store has no jobs: it was removed or replaced")?)
    }

    fn restore(volume: &Self::Volume, saved: Option<&[u8]>) -> Result<Self, BoxError> {
        let rows = Rows::on(volume.empty()?);
        match saved {
            Some(saved) => Self::from_snapshot(rows, saved),
            None => Ok(Self { jobs: Jobs::open(rows, Header::default()), ..Self::default() }),
        }
    }

    fn receive(volume: &Self::Volume) -> Result<Box<dyn Incoming<Self>>, BoxError> {
        Ok(Box::new(snapshot::Receiver::new(volume.empty()?, Self::on)))
    }

    fn prefetch(&self, entries: &[Bytes]) -> Option<Task<()>> {
        let are_many = entries.iter().map(Bytes::len).sum::<usize>() > SMALL_BATCH;
        self.jobs.rows().table().filter(|table| are_many && table.size() > CACHED)?;
        let (jobs, entries) = (self.jobs.view(), entries.to_vec());
        Some(Box::new(move || {
            // An entry that cannot be read is reported when it is applied.
            for record in entries.iter().flat_map(|entry| codec::read_entry(entry)).flat_map(|entry| entry.records) {
                drop(record.key().map(|key| jobs.get(key)));
            }
            Ok(())
        }))
    }

    fn apply(&mut self, record: &[u8]) -> Result<(), BoxError> {
        let Entry { proposal, records, is_complete, omitted, format, placement } = codec::read_entry(record)?;
        if !placement.is_empty() {
            return self.actor_tables.apply(&placement);
        }
        check_format(format)?;
        let results: Vec<ApplyResult> = if proposal == ProposalId::TAKEOVER {
            self.take_over(records, is_complete, omitted);
            Vec::new()
        } else {
            records.into_iter().map(|record| Ok(self.jobs.apply(record)?.map(Change::without_old_content))).collect()
        };
        self.jobs.check()?;
        if self.unread > MAX_UNREAD {
            self.updates = vec![Update::Reset];
            self.unread = 0;
        }
        self.unread += results.iter().flatten().flatten().map(weight).sum::<usize>();
        self.updates.push(Update::Entry { proposal, results });
        Ok(())
    }

    fn unsaved(&self) -> usize {
        self.jobs.rows().unsaved()
    }

    fn begin_checkpoint(&mut self, meta: Bytes) -> Task<Self::Checkpoint> {
        let Self { is_complete, omitted, .. } = *self;
        let header = Header { complete: is_complete, omitted, format: Self::FORMAT, ..self.jobs.header() };
        let size = self.jobs.size();
        let rows = self.jobs.rows_mut();
        self.actor_tables.save(rows);
        rows.set(layout::HEADER.into(), Some(header.encode_to_vec().into()), true);
        rows.set(layout::META.into(), Some(meta[..].into()), true);
        let write = rows.begin_saving(size);
        Box::new(move || Ok((write()?, meta)))
    }

    fn end_checkpoint(&mut self, (table, meta): Self::Checkpoint) {
        self.jobs.rows_mut().saved(table);
        self.saved = Some(meta);
    }

    fn last_checkpoint(&self) -> Option<(Bytes, Parts)> {
        Some((self.saved.clone()?, snapshot::parts(&**self.jobs.rows().table()?)))
    }
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;
    use crate::core::{Existing, Trigger, sample};

    /// Encodes a record that stores a job of some size.
    fn put(size: usize, existing: Existing) -> Vec<u8> {
        codec::write_record(&sample::put(size, existing))
    }

    #[test]
    fn unread_updates_do_not_keep_all_replaced_jobs_in_memory() {
        let entry = [codec::begin_entry(ProposalId { term: 1, number: 1 }), put(1 << 20, Existing::Replace)].concat();
        let mut state = ReplicatedState::default();
        for _ in 0..100 {
            state.apply(&entry).expect("a readable entry");
        }
        assert!(state.take_updates().len() < 20);
    }

    /// A replica that skipped the record would have other jobs than the others.
    #[test]
    fn an_entry_with_a_record_of_a_later_release_is_an_error_and_changes_nothing() {
        let begin = codec::begin_entry(ProposalId { term: 1, number: 1 });
        // A record that only has field 9.
        let later = vec![0x1a, 2, 0x4a, 0];
        let mut state = ReplicatedState::default();
        state.apply(&[begin, put(1, Existing::Replace), later].concat()).expect_err("it is unknown");
        assert_eq!((state.jobs().size(), state.take_updates().len()), (0, 0));
    }

    #[test]
    fn a_later_format_is_refused_by_its_number() {
        let entry = proto::jobs::v1::Batch { format: 3, ..Default::default() }.encode_to_vec();
        let error = ReplicatedState::default().apply(&entry).expect_err("it is unknown");
        assert_eq!(error.to_string(), "the jobs have format 3, and this release reads up to 2: use a later one");
    }

    #[test]
    fn jobs_of_upstreams_scheduler_are_delivered_only_when_all_are_stored_and_never_come_back() {
        let (mut state, from_upstream) = (ReplicatedState::default(), put(1, Existing::Keep));
        let apply = |state: &mut ReplicatedState, entry: &[u8]| state.apply(entry).expect("a readable entry");
        let deliverable = |state: &ReplicatedState| {
            let destination = sample::spec(0).target.destination;
            let read = Read {
                destination,
                number: 1,
                from: Trigger::FIRST,
                until: Timestamp::MAX,
                max: usize::MAX,
                only: None,
            };
            state.reader()(read).jobs.len()
        };
        // The second attempt is that of another leader.
        for _ in 0..2 {
            apply(&mut state, &from_upstream);
            let changes =
                |update: Update| if let Update::Entry { results, .. } = update { results.len() } else { usize::MAX };
            assert_eq!((deliverable(&state), state.take_updates().into_iter().map(changes).sum::<usize>()), (0, 0));
        }
        apply(&mut state, &codec::takeover_end(0));
        assert_eq!((deliverable(&state), matches!(state.take_updates()[..], [Update::Reset, ..])), (1, true));
        let delivered = codec::write_record(&JobRecord::Delete("app||ns||app||job".into()));
        apply(&mut state, &[codec::begin_entry(ProposalId { term: 2, number: 1 }), delivered].concat());
        apply(&mut state, &from_upstream);
        assert_eq!(deliverable(&state), 0);
    }
}
