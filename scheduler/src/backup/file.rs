//! Writes the jobs of a store to a backup file, and reads them back. The crate [`job_backup`] defines the file format.

use std::io::{self, Read, Write};
use std::iter::repeat_n;
use std::sync::Arc;

use job_backup::{FileError, FrameWriter};
use prost::Message as _;
use proto::jobs::v1 as encoded;

use crate::core::state::encoding;
use crate::core::{Job, JobView, MAX_KEY_LENGTH, Spec};

/// Writes all `jobs` as a backup, and returns their number. After a failure the output lacks its end marker, so it
/// cannot pass for complete. Blocks on the disk.
pub fn write(jobs: &JobView, output: impl Write) -> io::Result<u64> {
    let (mut frames, mut count) = (FrameWriter::begin(output)?, 0_u64);
    for job in jobs.all() {
        write_job(&job, jobs, &mut frames)?;
        count += 1;
    }
    jobs.check().map_err(io::Error::other)?;
    frames.write_all(&[0, count].map(u64::to_be_bytes).concat())?;
    frames.flush().map(|()| count)
}

fn write_job(job: &Job, jobs: &JobView, frames: &mut impl Write) -> io::Result<()> {
    let Job { spec, progress, .. } = job;
    let bare = encoded::Spec { content: Vec::new(), upload: None, ..encoding::write_spec(spec) };
    let progress = Some(encoding::write_progress(progress));
    let description = encoded::Job { spec: Some(bare), version: 0, progress }.encode_to_vec();
    let size = spec.content.len() + spec.upload.map_or(0, |upload| upload.size);
    for bytes in [&(description.len() as u64).to_be_bytes()[..], &(size as u64).to_be_bytes(), &description] {
        frames.write_all(bytes)?;
    }
    frames.write_all(&spec.content)?;
    for part in spec.upload.into_iter().flat_map(|upload| jobs.parts(upload)) {
        jobs.check().map_err(io::Error::other)?;
        let missing = || io::Error::other(format!("a part of the job {:?} is missing", spec.key));
        frames.write_all(&part.ok_or_else(missing)?)?;
    }
    Ok(())
}

/// Reads a whole backup, and returns the number of its jobs.
pub fn verify(input: impl Read) -> Result<u64, FileError> {
    let mut reader = Reader::begin(input)?;
    while reader.next_job()?.is_some() {}
    Ok(reader.0.count())
}

/// Reads the jobs of a backup one by one.
pub struct Reader<R>(job_backup::Reader<R>);

impl<R: Read> Reader<R> {
    pub fn begin(input: R) -> Result<Self, FileError> {
        job_backup::Reader::begin(input).map(Self)
    }

    /// Reads the next job without its content, and also returns the content's size in bytes. Returns `None` at the end
    /// of a complete backup, and must not be called again after that.
    pub fn next_job(&mut self) -> Result<Option<(Job, usize)>, FileError> {
        let Some(job) = self.0.next_job()? else { return Ok(None) };
        let job = encoding::read_job(job).map_err(|error| self.0.damaged(error.to_string()))?;
        if job.spec.key.len() > MAX_KEY_LENGTH {
            let length = job.spec.key.len();
            return Err(self.0.damaged(format!("a key has {length} bytes, allowed are {MAX_KEY_LENGTH}")));
        }
        Ok(Some((job, self.0.content_size())))
    }

    /// Adds its content to the job that [`Self::next_job`] returned last.
    pub fn with_content(&mut self, job: Job) -> Result<Job, FileError> {
        let mut content: Arc<[u8]> = repeat_n(0, self.0.content_size()).collect();
        self.0.read_content(Arc::make_mut(&mut content))?;
        Ok(Job { spec: Spec { content, upload: None, ..Arc::unwrap_or_clone(job.spec) }.into(), ..job })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::{Existing, Jobs, PART, UploadId, sample};

    fn backup_of(jobs: &Jobs) -> Vec<u8> {
        let mut file = Vec::new();
        write(jobs, &mut file).expect("the jobs are readable");
        file
    }

    fn small_backup() -> Vec<u8> {
        let mut jobs = Jobs::default();
        jobs.apply(sample::put(9, Existing::Keep)).expect("it is new");
        backup_of(&jobs)
    }

    fn fault(file: &[u8]) -> String {
        verify(file).expect_err("it has a fault").to_string()
    }

    #[test]
    fn a_backup_that_ends_anywhere_else_is_incomplete() {
        let file = small_backup();
        assert_eq!(verify(&*file).expect("it is complete"), 1);
        for length in 0..file.len() {
            assert_eq!(fault(&file[..length]), format!("the backup is incomplete: it ends after {length} bytes"));
        }
        assert!(fault(&[&file[..], &[0]].concat()).ends_with("there is trailing data"));
    }

    #[test]
    fn the_plugin_gives_upstream_the_records_that_the_etcd_api_shows() {
        use crate::kv::stored::{write_counter, write_job};
        let file = &include_bytes!("../../tests/golden/backups/format-1.backup")[..];
        let (mut ours, mut plugins) =
            (Reader::begin(file).expect("intact"), job_backup::Reader::begin(file).expect("intact"));
        while let Some((job, _)) = ours.next_job().expect("intact") {
            let job = Job { version: crate::core::Version(7), ..ours.with_content(job).expect("intact") };
            let record = job_backup::upstream::Record::read(&mut plugins, 7).expect("intact").expect("as many jobs");
            assert_eq!(record.name, job.spec.key.as_bytes());
            assert!(record.job == write_job(&job).encode_to_vec(), "{}", job.spec.key);
            assert_eq!(record.counter, Some(write_counter(&job).encode_to_vec()));
        }
        assert!(plugins.count() > 1);
    }

    #[test]
    fn every_changed_bit_is_noticed() {
        let file = small_backup();
        for bit in 0..8 * file.len() {
            let mut changed = file.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(verify(&*changed).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn lengths_and_the_number_of_jobs_are_checked_although_the_checksums_are_right() {
        for (numbers, expected) in [
            ([u64::MAX, 0], "the description of a job has 18446744073709551615 bytes, allowed are 4194304"),
            ([1, (1 << 30) + 1], "the content of a job has 1073741825 bytes, allowed are 1073741824"),
            ([0, 3], "it has 0 jobs instead of 3"),
        ] {
            let mut file = Vec::new();
            let mut frames = FrameWriter::begin(&mut file).expect("memory");
            frames.write_all(&numbers.map(u64::to_be_bytes).concat()).and_then(|()| frames.flush()).expect("memory");
            assert!(fault(&file).ends_with(expected), "{}", fault(&file));
        }
    }

    #[test]
    fn a_store_with_a_fault_gives_no_complete_backup() {
        let (mut intact, mut put) = (Jobs::default(), sample::put(PART + 1, Existing::Keep));
        for record in put.take_parts(UploadId(7)).chain([put]) {
            intact.apply(record).expect("it is new");
        }
        assert_eq!(verify(&*backup_of(&intact)).expect("it is complete"), 1);
        for (row, value, expected) in [
            (&b"p\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\x01"[..], None, "a part of the job \"app||ns||app||job\" is missing"),
            (b"jother", Some([0xff].into()), "a job is corrupt"),
        ] {
            let (mut jobs, mut file) = (intact.clone(), Vec::new());
            jobs.rows_mut().set(row.into(), value, true);
            let error = write(&jobs, &mut file).expect_err("a row is wrong");
            assert!(error.to_string().contains(expected), "{error}");
            assert!(fault(&file).starts_with("the backup is incomplete"));
        }
    }
}
