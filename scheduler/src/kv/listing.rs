//! Answers an etcd range request from the stored jobs. The request's limit on the number of records is applied before
//! the content of any job is kept in memory.

use std::collections::VecDeque;
use std::sync::Arc;

use proto::etcd::range_request::SortOrder;
use proto::etcd::{KeyValue, RangeRequest};

use super::key_range::{Folder, Keys, selection};
use super::span::Span;
use crate::core::{Job, JobView, Spec};
use crate::grpc::status::Refusal;
use crate::grpc::wire;

/// A key within the requested range: a job's record in one of the two folders, or the key of a running replica.
enum Found {
    Job(Folder, Arc<Job>),
    Replica(Vec<u8>),
}

/// Returns the records that `request` asks for, and the number that match regardless of its limit. `replicas` yields
/// the keys of the running replicas, in order. Fails if the result would exceed `max` bytes.
pub fn list(
    request: &RangeRequest,
    jobs: &JobView,
    replicas: impl Iterator<Item = Vec<u8>>,
    max: usize,
) -> Result<(Vec<KeyValue>, usize), Refusal> {
    let span = Span { key: &request.key, end: &request.range_end };
    let (limit, is_reversed) =
        (if request.count_only { 0 } else { limit(request) }, request.sort_order() == SortOrder::Descend);
    let (mut found, mut count, mut size) = (VecDeque::new(), 0, 0);
    let mut add = |next: Found| {
        count += 1;
        if found.len() < limit || is_reversed {
            size += next.size();
            found.push_back(next);
        }
        if found.len() > limit {
            size -= found.pop_front().map_or(0, |first| first.size());
        }
        if size > max { Err(Refusal::LongList { max }) } else { Ok(()) }
    };
    for folder in [Folder::Counters, Folder::Jobs] {
        let (one, prefix) = match span.in_folder(folder.prefix()) {
            Some(Keys::One(key)) => (jobs.get(&key), None),
            Some(Keys::Prefix(prefix)) => (None, Some(selection(&prefix))),
            None => continue,
        };
        for job in one.into_iter().chain(prefix.iter().flat_map(|prefix| jobs.list(prefix))) {
            if folder.has(&job) && span.contains(&folder.key(&job)) {
                add(Found::Job(folder, job.stub()))?;
            }
        }
    }
    replicas.filter(|key| span.contains(key)).try_for_each(|key| add(Found::Replica(key)))?;
    if is_reversed {
        found.make_contiguous().reverse();
    }
    let has_payloads = !request.keys_only && !request.without_payloads;
    if has_payloads && size + found.iter().map(Found::content_size).sum::<usize>() > max {
        return Err(Refusal::LongList { max });
    }
    Ok((found.into_iter().filter_map(|found| found.record(request, jobs)).collect(), count))
}

pub fn limit(request: &RangeRequest) -> usize {
    usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
}

impl Found {
    fn size(&self) -> usize {
        if let Self::Job(_, job) = self { job.spec.inline_size() } else { 0 }
    }

    /// The bytes of job content that the record has in addition to [`Self::size`].
    fn content_size(&self) -> usize {
        let Self::Job(Folder::Jobs, job) = self else { return 0 };
        job.omitted + job.spec.upload.map_or(0, |upload| upload.size)
    }

    fn record(self, request: &RangeRequest, jobs: &JobView) -> Option<KeyValue> {
        let record = match self {
            Self::Job(folder, job) if request.keys_only || folder == Folder::Counters => folder.record(&job),
            Self::Job(folder, job) if request.without_payloads => folder.record(&without_payload(job, jobs)?),
            Self::Job(folder, job) => folder.record(&*jobs.whole(job)?),
            Self::Replica(key) => {
                KeyValue { key, create_revision: 1, mod_revision: 1, version: 1, ..KeyValue::default() }
            }
        };
        Some(if request.keys_only { KeyValue { value: Vec::new(), ..record } } else { record })
    }
}

fn without_payload(stub: Arc<Job>, jobs: &JobView) -> Option<Job> {
    let job = jobs.restored(stub)?;
    let content = match job.spec.upload {
        Some(upload) => jobs.content_from(upload, wire::metadata_offset(&jobs.parts(upload).next()??))?.into(),
        None => job.spec.content.get(wire::metadata_offset(&job.spec.content)..)?.into(),
    };
    Some(Job { spec: Spec { content, upload: None, ..Spec::clone(&job.spec) }.into(), ..*job })
}
