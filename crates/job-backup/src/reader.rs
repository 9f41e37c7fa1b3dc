//! Decodes the jobs in a backup, from the byte stream that its compressed frames hold.
//!
//! Each job is stored as the length of its description, the length of its content, the description, and the content.
//! The description is a `daprcp.jobs.v1.Job` with its progress, but without content and version. The content is the
//! job's data and metadata. After the last job come a zero and the number of jobs. Numbers have eight bytes and are
//! big-endian.

use std::io::Read;

use prost::Message as _;
use proto::jobs::v1::Job;

use super::frames::{FileError, FrameReader};

/// Maximum size of a job's description, in bytes. Every description has passed through a Raft log entry, which has the
/// same limit.
const MAX_DESCRIPTION: usize = 4 << 20;
/// Maximum size of a job's content, in bytes. It equals the largest allowed value of `--max-job-size`.
const MAX_CONTENT: usize = 1 << 30;

/// Reads the jobs of a backup one by one.
pub struct Reader<R> {
    frames: FrameReader<R>,
    /// Bytes of the last job's content that were not read.
    unread: usize,
    count: u64,
}

impl<R: Read> Reader<R> {
    pub fn begin(input: R) -> Result<Self, FileError> {
        Ok(Self { frames: FrameReader::begin(input)?, unread: 0, count: 0 })
    }

    /// Returns the next job without its content, skipping any unread content of the previous one. Returns `None` at the
    /// end of a complete backup, and must not be called again after that.
    pub fn next_job(&mut self) -> Result<Option<Job>, FileError> {
        self.frames.take(std::mem::take(&mut self.unread), |_| ())?;
        let length = self.length("the description of a job", MAX_DESCRIPTION)?;
        if length == 0 {
            return self.end().map(|()| None);
        }
        self.unread = self.length("the content of a job", MAX_CONTENT)?;
        let mut description = vec![0; length];
        self.frames.fill(&mut description)?;
        self.count += 1;
        Job::decode(&*description).map(Some).map_err(|error| self.damaged(error.to_string()))
    }

    /// Returns the size in bytes of the content of the job that [`Self::next_job`] returned last, or 0 once it has been
    /// read.
    pub fn content_size(&self) -> usize {
        self.unread
    }

    /// Reads the current job's content into `buffer`, which must hold at least [`Self::content_size`] bytes.
    pub fn read_content(&mut self, buffer: &mut [u8]) -> Result<(), FileError> {
        self.frames.fill(&mut buffer[..std::mem::take(&mut self.unread)])
    }

    /// Returns the number of jobs read so far.
    pub fn count(&self) -> u64 {
        self.count
    }

    pub fn damaged(&self, fault: impl Into<String>) -> FileError {
        self.frames.damaged(fault)
    }

    fn end(&mut self) -> Result<(), FileError> {
        let (expected, found) = (self.number()?, self.count);
        if found != expected {
            return Err(self.frames.damaged(format!("it has {found} jobs instead of {expected}")));
        }
        self.frames.end()
    }

    fn length(&mut self, of: &str, max: usize) -> Result<usize, FileError> {
        let length = self.number()?;
        let allowed = usize::try_from(length).ok().filter(|length| *length <= max);
        allowed.ok_or_else(|| self.frames.damaged(format!("{of} has {length} bytes, allowed are {max}")))
    }

    fn number(&mut self) -> Result<u64, FileError> {
        let mut bytes = [0; 8];
        self.frames.fill(&mut bytes).map(|()| u64::from_be_bytes(bytes))
    }
}
