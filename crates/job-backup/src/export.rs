//! Reads a file of `dapr scheduler export` (docs/compatibility/scheduler.md#exports).
//!
//! The file is in Go's gob encoding, a sequence of messages with their lengths. The first ones define types. The last
//! is a struct with two maps from etcd's keys to records: the jobs, and their counters.

use std::collections::HashMap;
use std::io::{BufReader, Read, Seek};

use prost::Message as _;
use proto::scheduler::v1::{StoredCounter, StoredJob};

use super::frames::FileError;
use super::upstream::Record;

/// Byte strings by which an export is recognized. Its first gob message must contain these names of the struct and its
/// two fields.
const NAMES: [&[u8]; 3] = [b"\x0aExportFile", b"\x02\x01\x04Jobs", b"\x08Counters"];
/// Maximum size in bytes of a type definition, a key or a counter. Keys of jobs have at most 512 bytes.
const MAX_SMALL: u64 = 4 << 10;
/// Maximum size of a job's record, in bytes. The `dapr` CLI got the records over gRPC, which cannot carry a larger one.
const MAX_JOB: u64 = 1 << 31;

/// A reader of an export. It holds all counters, which record each job's progress, in memory, and streams the jobs.
pub struct Export<R> {
    input: Gob<R>,
    /// The encoded counters, by job name.
    counters: HashMap<Vec<u8>, Vec<u8>>,
    unread_jobs: u64,
}

impl<R: Read + Seek> Export<R> {
    /// Opens an export, and checks the structure of the whole file. Fails with [`FileError::Foreign`] if the file is
    /// not an export.
    pub fn open(mut input: R) -> Result<Self, FileError> {
        let size = input.seek(std::io::SeekFrom::End(0))?;
        input.rewind()?;
        let mut input = Gob { input: BufReader::new(input), position: 0, size };
        input.skip_to_value()?;
        let (mut field, mut counters, mut jobs) = (0_u64, HashMap::new(), (0, 0));
        // In gob, each field of a struct begins with the difference between its number and that of the previous field.
        while let distance @ 1.. = input.number()? {
            field = field.saturating_add(distance);
            let count = input.number()?;
            match field {
                1 => {
                    jobs = (input.position, count);
                    (0..count).try_for_each(|_| input.skip_job())?;
                }
                2 => counters = (0..count).map(|_| input.counter()).collect::<Result<_, _>>()?,
                _ => return Err(input.damaged(format!("it has a field {field}, allowed are 1 and 2"))),
            }
        }
        if input.position < size {
            return Err(input.damaged("there is trailing data"));
        }
        input.go_to(jobs.0)?;
        Ok(Self { input, counters, unread_jobs: jobs.1 })
    }

    /// The next job with its counter.
    pub fn next_job(&mut self) -> Result<Option<Record>, FileError> {
        let Some(left) = self.unread_jobs.checked_sub(1) else { return Ok(None) };
        self.unread_jobs = left;
        let (name, job) = (self.input.name("dapr/jobs/")?, self.input.bytes("a job", MAX_JOB)?);
        StoredJob::decode(&*job).map_err(|error| self.input.damaged(error.to_string()))?;
        Ok(Some(Record { counter: self.counters.remove(&name), name, job }))
    }
}

struct Gob<R> {
    input: BufReader<R>,
    position: u64,
    /// Size of the whole file, in bytes.
    size: u64,
}

impl<R: Read + Seek> Gob<R> {
    fn damaged(&self, fault: impl Into<String>) -> FileError {
        FileError::Damaged { within: self.position, fault: fault.into() }
    }

    fn skip_to_value(&mut self) -> Result<(), FileError> {
        let first = self.bytes("a type", MAX_SMALL).map_err(|error| match error {
            FileError::Io(_) => error,
            _ => FileError::Foreign,
        })?;
        if !NAMES.iter().all(|name| first.windows(name.len()).any(|part| part == *name)) {
            return Err(FileError::Foreign);
        }
        self.bytes("the type of the maps", MAX_SMALL)?;
        self.length("the value", u64::MAX)?;
        // Skip the value's type id.
        self.number().map(drop)
    }

    fn skip_job(&mut self) -> Result<(), FileError> {
        self.name("dapr/jobs/")?;
        let length = self.length("a job", MAX_JOB)?;
        self.go_to(self.position + length)
    }

    fn counter(&mut self) -> Result<(Vec<u8>, Vec<u8>), FileError> {
        let (name, counter) = (self.name("dapr/counters/")?, self.bytes("a counter", MAX_SMALL)?);
        StoredCounter::decode(&*counter).map_err(|error| self.damaged(error.to_string()))?;
        Ok((name, counter))
    }

    /// Reads an etcd key, and returns it without the prefix `folder`.
    fn name(&mut self, folder: &str) -> Result<Vec<u8>, FileError> {
        let key = self.bytes("a key", MAX_SMALL)?;
        let fault = || format!("the key {:?} does not begin with {folder}", String::from_utf8_lossy(&key));
        key.strip_prefix(folder.as_bytes()).map(Vec::from).ok_or_else(|| self.damaged(fault()))
    }

    fn bytes(&mut self, of: &str, max: u64) -> Result<Vec<u8>, FileError> {
        let length = self.length(of, max)?;
        self.take(length)
    }

    /// Reads a length prefix, and checks that it is at most `max` and that the file has that many bytes left. `of`
    /// names the item in error messages.
    fn length(&mut self, of: &str, max: u64) -> Result<u64, FileError> {
        match self.number()? {
            length if length > max => Err(self.damaged(format!("{of} has {length} bytes, allowed are {max}"))),
            length if length > self.size.saturating_sub(self.position) => Err(FileError::Truncated(self.size)),
            length => Ok(length),
        }
    }

    /// Reads an unsigned integer in gob's encoding. A value below 128 is a single byte. A larger one is its negated
    /// byte count, followed by its bytes in big-endian order.
    fn number(&mut self) -> Result<u64, FileError> {
        match self.take(1)?[0] {
            small @ ..0x80 => Ok(small.into()),
            negated @ 0xf8.. => {
                let bytes = self.take(negated.wrapping_neg().into())?;
                Ok(bytes.into_iter().fold(0, |number, byte| (number << 8) | u64::from(byte)))
            }
            _ => Err(self.damaged("a number has more than 8 bytes")),
        }
    }

    fn take(&mut self, length: u64) -> Result<Vec<u8>, FileError> {
        let mut bytes = Vec::new();
        let read = self.input.by_ref().take(length).read_to_end(&mut bytes)? as u64;
        self.position += read;
        if read < length { Err(FileError::Truncated(self.position)) } else { Ok(bytes) }
    }

    fn go_to(&mut self, position: u64) -> Result<(), FileError> {
        self.input.seek_relative(position.cast_signed() - self.position.cast_signed())?;
        self.position = position;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;

    const GOLDEN: &[u8] = include_bytes!("../tests/golden/jobs.export");
    /// Bytes of the first message, and of both that define types.
    const FIRST: usize = 48;
    const TYPES: usize = 83;

    fn read(file: &[u8]) -> Result<Vec<Record>, FileError> {
        let mut export = Export::open(Cursor::new(file))?;
        std::iter::from_fn(|| export.next_job().transpose()).collect()
    }

    /// A file whose struct has this encoding.
    fn with_fields(fields: &[u8]) -> Vec<u8> {
        [&GOLDEN[..TYPES], &[u8::try_from(fields.len() + 2).expect("it is short"), 0xff, 0x80], fields].concat()
    }

    #[test]
    fn each_job_comes_with_its_own_counter() {
        let records = read(GOLDEN).expect("it is intact");
        let of_counted = |record: &Record| {
            let counter = StoredCounter::decode(record.counter.as_deref()?).expect("a counter");
            Some(counter.job_partition_id == StoredJob::decode(&*record.job).expect("a job").partition_id)
        };
        assert_eq!((records.len(), records.iter().filter_map(of_counted).collect()), (23, vec![true; 2]));
        assert!(records.iter().any(|record| record.name == b"app||default||shop||ticking"));
    }

    #[test]
    fn an_export_may_be_empty() {
        for fields in [&[1, 0, 1, 0, 0][..], &[0]] {
            assert_eq!(read(&with_fields(fields)).expect("it is intact"), []);
        }
    }

    #[test]
    fn an_export_that_ends_early_is_refused_before_its_first_job() {
        for length in 0..GOLDEN.len() {
            let error = Export::open(Cursor::new(&GOLDEN[..length])).err().expect("it is cut off");
            let expected = if length < FIRST { FileError::Foreign } else { FileError::Truncated(length as u64) };
            assert_eq!(error.to_string(), expected.to_string());
        }
    }

    #[test]
    fn damage_is_named() {
        for (fields, expected) in [
            (&b"\x01\xf8\xff\xff\xff\xff\xff\xff\xff\xff\x01a"[..], "the key \"a\" does not begin with dapr/jobs/"),
            (b"\x01\x01\x0bdapr/jobs/a\xfb\x01\0\0\0\0", "a job has 4294967296 bytes, allowed are 2147483648"),
            (b"\x01\x01\x0bdapr/jobs/a\x01\xff\0", "invalid varint"),
            (b"\x02\x01\x0fdapr/counters/a\x01\xff\0", "invalid varint"),
            (b"\x03\0\0", "it has a field 3, allowed are 1 and 2"),
            (b"\x80", "a number has more than 8 bytes"),
            (b"\0\0", "there is trailing data"),
        ] {
            let error = read(&with_fields(fields)).expect_err(expected).to_string();
            assert!(error.starts_with("the backup is corrupt") && error.ends_with(expected), "{error}");
        }
    }
}
