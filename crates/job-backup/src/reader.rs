//! The jobs in a backup, which are inside of its frames.
//!
//! Each job is the length of its description, the length of its content, the description and the content. The
//! description is a `daprcp.jobs.v1.Job` with its progress, without content and version. After the last job come a
//! zero and the number of jobs. Numbers have eight bytes and are big-endian.

use std::io::Read;

use prost::Message as _;
use proto::jobs::v1::Job;

use super::frames::{FileError, FrameReader};

/// A description has been a part of a log entry.
const MAX_DESCRIPTION: usize = 4 << 20;
/// The largest value of `--max-job-size`.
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

    /// The next job without its content. `None` once, at the end of a complete backup.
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

    /// Of the last job.
    pub fn content_size(&self) -> usize {
        self.unread
    }

    /// The buffer must have [`Self::content_size`].
    pub fn read_content(&mut self, buffer: &mut [u8]) -> Result<(), FileError> {
        self.frames.fill(&mut buffer[..std::mem::take(&mut self.unread)])
    }

    /// The jobs so far.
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

    fn length(&mut self, of: &str, most: usize) -> Result<usize, FileError> {
        let length = self.number()?;
        let allowed = usize::try_from(length).ok().filter(|length| *length <= most);
        allowed.ok_or_else(|| self.frames.damaged(format!("{of} has {length} bytes, allowed are {most}")))
    }

    fn number(&mut self) -> Result<u64, FileError> {
        let mut bytes = [0; 8];
        self.frames.fill(&mut bytes).map(|()| u64::from_be_bytes(bytes))
    }
}
