//! Parses the keys of etcd requests that write, and presents jobs as etcd records. A write may name only one key, or
//! one prefix, under `dapr/jobs/` or `dapr/counters/`.

use prost::Message as _;
use proto::etcd::KeyValue;

use super::refusal::EtcdError;
use super::stored;
use crate::core::{Counter, Job, Selection};

/// One of the two key prefixes under which upstream stores a job and its counter of finished ticks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Folder {
    Jobs,
    Counters,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Keys {
    One(String),
    /// All keys with this prefix.
    Prefix(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeyRange {
    pub folder: Folder,
    /// The keys of the jobs, without the folder's prefix.
    pub keys: Keys,
}

impl Folder {
    pub(super) fn prefix(self) -> &'static str {
        match self {
            Self::Jobs => "dapr/jobs/",
            Self::Counters => "dapr/counters/",
        }
    }

    /// Whether the folder has a record for the job. A counter exists only once the job has had a result.
    pub(super) fn has(self, job: &Job) -> bool {
        self == Self::Jobs || job.progress.counter != Counter::default()
    }

    pub(super) fn key(self, job: &Job) -> Vec<u8> {
        [self.prefix(), &*job.spec.key].concat().into_bytes()
    }

    pub(super) fn record(self, job: &Job) -> KeyValue {
        let value = match self {
            Self::Jobs => stored::write_job(job).encode_to_vec(),
            Self::Counters => stored::write_counter(job).encode_to_vec(),
        };
        let revision = job.version.0.cast_signed();
        KeyValue { key: self.key(job), create_revision: revision, mod_revision: revision, version: 1, value, lease: 0 }
    }
}

impl KeyRange {
    /// Parses a range of etcd: from `key` to `range_end`, exclusive.
    pub(super) fn parse(key: &[u8], range_end: &[u8]) -> Result<Self, EtcdError> {
        let text = str::from_utf8(key).unwrap_or_default();
        let in_folder = |folder: Folder| text.strip_prefix(folder.prefix()).map(|rest| (folder, rest.to_owned()));
        let found = [Folder::Jobs, Folder::Counters].into_iter().find_map(in_folder);
        let (folder, rest) =
            found.ok_or_else(|| EtcdError::UnknownFolder(String::from_utf8_lossy(key).into_owned()))?;
        // The range of a prefix ends at the prefix with its last byte incremented.
        let next = key.split_last().map(|(last, before)| (last.wrapping_add(1), before));
        let keys = match range_end.split_last() {
            None => Keys::One(rest),
            Some((last, before)) if next == Some((*last, before)) => Keys::Prefix(rest),
            Some(_) => return Err(EtcdError::Range),
        };
        Ok(Self { folder, keys })
    }
}

pub(super) fn selection(prefix: &str) -> Selection {
    Selection { prefix: prefix.to_owned(), destination: None, actor_id: None }
}
