//! Encodes and decodes the entries of the Raft log, and decodes the snapshot of all jobs in a store of format 1.

use prost::Message as _;
use proto::jobs::v1 as encoded;

pub use crate::core::state::encoding::{
    Unreadable, read_destination, read_duration, read_job, read_trigger, write_destination, write_job, write_trigger,
};
use crate::core::state::encoding::{read_progress, read_spec, write_progress, write_spec};
use crate::core::{Existing, Job, JobRecord, RequestId, UploadId};

/// The store format, which keeps the jobs in a table on disk, and large jobs in parts.
pub const FORMAT: u32 = 2;

/// Identifies a proposed log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProposalId {
    /// The term of the leader.
    pub term: u64,
    /// Counts the proposals of the leader's process. It does not start again with each term.
    pub number: u64,
}

impl ProposalId {
    /// The id of all entries that import the jobs of upstream's scheduler. It cannot collide with a normal proposal,
    /// because a leader's term is at least 1. Entries with a record of actor placement have this id too.
    pub const TAKEOVER: Self = Self { term: 0, number: 0 };
}

/// An entry of the log.
#[derive(Debug, PartialEq)]
pub struct Entry {
    pub proposal: ProposalId,
    pub records: Vec<JobRecord>,
    /// Whether this entry ends the data migration (the *takeover*), so that the log now has all jobs of upstream's
    /// scheduler.
    pub is_complete: bool,
    /// If `is_complete` is set: the number of upstream's jobs that were left out as unusable.
    pub omitted: u64,
    /// The store format that this entry needs, or 0 if it names none.
    pub format: u32,
    /// A record of actor placement; empty in all other entries.
    pub placement: Vec<u8>,
}

/// Encodes the header of an entry. Append the results of `write_record` to complete it.
///
/// Each entry names the store format, because an empty replica that runs release d72941c6 stays in format 1 until it
/// applies such an entry.
pub fn begin_entry(ProposalId { term, number }: ProposalId) -> Vec<u8> {
    encoded::Batch { term, number, format: FORMAT, ..encoded::Batch::default() }.encode_to_vec()
}

/// Encodes the entry that ends the takeover of upstream's jobs. `omitted` is the number of jobs that were left out as
/// unusable.
pub fn takeover_end(omitted: u64) -> Vec<u8> {
    encoded::Batch { complete: true, omitted, ..encoded::Batch::default() }.encode_to_vec()
}

/// An entry with a record of actor placement.
pub fn placement(placement: Vec<u8>) -> Vec<u8> {
    encoded::Batch { placement, ..encoded::Batch::default() }.encode_to_vec()
}

/// Encodes a record as part of an entry.
pub fn write_record(record: &JobRecord) -> Vec<u8> {
    let change = match record {
        JobRecord::Put { spec, progress, existing, request } => encoded::record::Change::Put(encoded::Put {
            spec: Some(write_spec(spec)),
            progress: progress.as_ref().map(write_progress),
            keep_existing: *existing == Existing::Keep,
            request: request.map(|request| request.0),
        }),
        JobRecord::Delete(key) => encoded::record::Change::Delete(key.to_string()),
        JobRecord::Settle { key, trigger, progress } => encoded::record::Change::Settle(encoded::Settlement {
            key: key.to_string(),
            trigger: Some(write_trigger(trigger)),
            progress: progress.as_ref().map(write_progress),
        }),
        JobRecord::Part { upload, namespace, data } => encoded::record::Change::Part(encoded::Part {
            upload: upload.0,
            namespace: namespace.to_string(),
            data: data.to_vec(),
        }),
        JobRecord::Discard(upload) => encoded::record::Change::Discard(upload.0),
    };
    encoded::Batch { records: vec![encoded::Record { change: Some(change) }], ..encoded::Batch::default() }
        .encode_to_vec()
}

pub fn read_entry(bytes: &[u8]) -> Result<Entry, Unreadable> {
    let encoded::Batch { term, number, records, complete, format, omitted, placement } = encoded::Batch::decode(bytes)?;
    let records = records.into_iter().map(|record| read_record(record.change)).collect::<Result<_, _>>()?;
    Ok(Entry { proposal: ProposalId { term, number }, records, is_complete: complete, omitted, format, placement })
}

fn read_record(change: Option<encoded::record::Change>) -> Result<JobRecord, Unreadable> {
    Ok(match change.ok_or(Unreadable::Missing("the change of a record"))? {
        encoded::record::Change::Put(encoded::Put { spec, progress, keep_existing, request }) => JobRecord::Put {
            spec: read_spec(spec)?.into(),
            progress: progress.map(read_progress).transpose()?,
            existing: if keep_existing { Existing::Keep } else { Existing::Replace },
            request: request.map(RequestId),
        },
        encoded::record::Change::Delete(key) => JobRecord::Delete(key.into()),
        encoded::record::Change::Settle(encoded::Settlement { key, trigger, progress }) => JobRecord::Settle {
            key: key.into(),
            trigger: read_trigger(trigger)?,
            progress: progress.map(read_progress).transpose()?,
        },
        encoded::record::Change::Part(encoded::Part { upload, namespace, data }) => {
            JobRecord::Part { upload: UploadId(upload), namespace: namespace.into(), data: data.into() }
        }
        encoded::record::Change::Discard(upload) => JobRecord::Discard(UploadId(upload)),
    })
}

/// Decodes the header of a snapshot in format 1, and its jobs one by one.
pub fn read_jobs(
    mut bytes: &[u8],
) -> Result<(encoded::Header, impl Iterator<Item = Result<Job, Unreadable>>), Unreadable> {
    let header = encoded::Header::decode_length_delimited(&mut bytes)?;
    let next = move || (!bytes.is_empty()).then(|| read_job(encoded::Job::decode_length_delimited(&mut bytes)?));
    Ok((header, std::iter::from_fn(next)))
}

#[cfg(test)]
mod tests {
    use jiff::{SignedDuration, Timestamp};

    use super::*;
    use crate::core::{
        Counter, Destination, FailurePolicy, Jobs, Progress, Recipients, Request, Rows, Spec, Target, Trigger, Version,
    };

    fn restored(snapshot: &[u8]) -> Result<Jobs, Unreadable> {
        let (header, all) = read_jobs(snapshot)?;
        let mut jobs = Jobs::open(Rows::default(), header);
        for job in all {
            jobs.restore(job?);
        }
        Ok(jobs)
    }

    fn put(request: Request, existing: Existing) -> JobRecord {
        let destination = Destination { namespace: "ns".into(), recipients: Recipients::ActorType("t||u".into()) };
        let target = Target { destination, actor_id: "1||".into() };
        let now = Timestamp::new(1_700_000_000, 5).expect("a time");
        let spec = Spec {
            key: target.key("a||b").expect("a name"),
            target,
            concurrency_key: Some("work".into()),
            plan: request.plan(now).expect("a plan"),
            content: [1, 2, 3].into(),
            upload: None,
        };
        let progress = spec.plan.progress(Counter::default()).expect("a schedule");
        let request = (existing == Existing::Keep).then_some(RequestId(u64::MAX));
        JobRecord::Put { spec: spec.into(), progress, existing, request }
    }

    fn records() -> Vec<JobRecord> {
        let every = |policy| Request {
            schedule: Some("@every 1s".into()),
            due_time: Some("2100-01-01T00:00:00Z".into()),
            repeats: Some(4),
            failure_policy: policy,
            ..Request::default()
        };
        let once = Request { due_time: Some("-1h".into()), ..Request::default() };
        let lasting = Request { schedule: Some("@daily".into()), ttl: Some("P1M".into()), ..Request::default() };
        let trigger = Trigger { due: Timestamp::MAX, version: Version(7), count: 3, attempts: 2 };
        vec![
            put(every(Some(FailurePolicy::Drop)), Existing::Keep),
            put(every(None), Existing::Replace),
            put(once, Existing::Replace),
            put(lasting, Existing::Replace),
            JobRecord::Delete("key".into()),
            JobRecord::Settle { key: "key".into(), trigger, progress: None },
            JobRecord::Settle { key: "key".into(), trigger, progress: Some(Progress::parked(Counter::default())) },
            JobRecord::Part { upload: UploadId(7), namespace: "ns".into(), data: [1, 2].into() },
            JobRecord::Discard(UploadId(7)),
        ]
    }

    #[test]
    fn an_entry_has_the_records_that_were_put_into_it() {
        let own = ProposalId { term: 3, number: 1 << 40 };
        let entry = records().iter().map(write_record).fold(begin_entry(own), |entry, next| [entry, next].concat());
        let mut expected = Entry {
            proposal: own,
            records: records(),
            is_complete: false,
            omitted: 0,
            format: 2,
            placement: Vec::new(),
        };
        assert_eq!(read_entry(&entry).expect("readable"), expected);
        (expected.is_complete, expected.omitted) = (true, 3);
        assert_eq!(read_entry(&[entry, takeover_end(3)].concat()).expect("readable"), expected);
    }

    /// With other bytes a new release could not read the jobs of existing clusters, nor exchange messages with replicas
    /// that are not replaced yet.
    #[test]
    fn jobs_and_records_keep_their_encoding() {
        let [schedule, due_time, ttl] = ["@every 1s", "1s", "1h"].map(|text| Some(text.into()));
        let put = put(Request { schedule, due_time, ttl, repeats: Some(4), failure_policy: None }, Existing::Keep);
        let [last, tick] = [0, 1].map(|second| Timestamp::new(1_700_000_000 + second, 5).expect("a time"));
        let progress = Progress { counter: Counter { count: 3, last: Some(last), attempts: 2 }, tick, due: tick };
        let trigger = Trigger { due: last, version: Version(7), count: 3, attempts: 2 };
        let settle = JobRecord::Settle { key: "key".into(), trigger, progress: Some(progress) };

        let spec = &b"\x0a\x0a\x0a\x02ns\x1a\x04t||u\x12\x031||\x1a\x04a||b\x22\x04work*\x09@every 1s2\x021s:\x021h\
            @\x04J\x06\x0a\x02\x08\x01\x10\x03R\x08\x08\x81\xe2\xcf\xaa\x06\x10\x05X\x01\
            b\x08\x08\x91\xfe\xcf\xaa\x06\x10\x05j\x03\x01\x02\x03"[..];
        let times = &b"\x22\x08\x08\x81\xe2\xcf\xaa\x06\x10\x05*\x08\x08\x81\xe2\xcf\xaa\x06\x10\x05"[..];
        let request = &b"\x18\x01!\xff\xff\xff\xff\xff\xff\xff\xff"[..];
        let settled = &b"\x1a=\x1a;\x0a\x03key\x12\x10\x0a\x08\x08\x80\xe2\xcf\xaa\x06\x10\x05\x10\x07\x18\x03 \x02\
            \x1a\x22\x08\x03\x12\x08\x08\x80\xe2\xcf\xaa\x06\x10\x05\x18\x02"[..];
        for (record, bytes) in [
            (&put, [&b"\x1az\x0ax\x0aU"[..], spec, b"\x12\x14", times, request].concat()),
            (&JobRecord::Delete("key".into()), b"\x1a\x05\x12\x03key".to_vec()),
            (&settle, [settled, times].concat()),
        ] {
            assert_eq!(write_record(record), bytes);
            assert_eq!(read_entry(&bytes).expect("readable").records, std::slice::from_ref(record));
        }

        let mut jobs = Jobs::default();
        jobs.apply(put).expect("it is new");
        let header = &b"\x0c\x08\x01\x12\x08\xff\xff\xff\xff\xff\xff\xff\xff"[..];
        let snapshot = [header, b"o\x0aU", spec, b"\x10\x01\x1a\x14", times].concat();
        let restored = restored(&snapshot).expect("readable");
        assert!(restored.all().eq(jobs.all()));
        assert_eq!((restored.size(), restored.last_version()), (jobs.size(), jobs.last_version()));
    }

    #[test]
    fn nothing_that_a_disk_may_return_makes_it_panic() {
        let entry = write_record(&records()[0]);
        for length in 0..entry.len() {
            drop(read_entry(&entry[..length]));
            drop(restored(&entry[..length]));
        }
        let forever = prost_types::Duration { seconds: i64::MAX, nanos: i32::MAX };
        assert_eq!(read_duration(forever), SignedDuration::MAX);
    }
}
