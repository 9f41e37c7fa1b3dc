//! Writes a log file from a dedicated thread. If the disk is slow, full or gone, lines are dropped and no caller
//! blocks.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::{Duration, Instant};

use super::format::Format;
use super::rotation::Rotation;

/// Maximum number of lines that wait for the disk, or for a rotated file to be compressed. Further lines are dropped.
const QUEUE: usize = 8192;

/// The handle through which lines are queued for a file's writer thread.
pub(super) struct LogFile {
    lines: SyncSender<String>,
    counts: Arc<Counts>,
}

#[derive(Default)]
struct Counts {
    /// Number of lines that are queued or being written.
    waiting: AtomicU64,
    /// Number of dropped lines that no warning in the file has reported yet.
    lost: AtomicU64,
}

/// Opens `path` for appending, and creates it if necessary.
pub(super) fn append_to(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).open(path)
}

impl LogFile {
    /// Starts the writer thread. `file` is the result of [`append_to`] for `path`.
    pub(super) fn start(path: &Path, file: File, rotation: Option<Rotation>, format: Arc<Format>) -> io::Result<Self> {
        let (lines, queue) = sync_channel::<String>(QUEUE);
        let (path, counts) = (std::path::absolute(path)?, Arc::<Counts>::default());
        let mut writer = Writer { path, rotation, format, counts: counts.clone(), file: None, is_failing: false };
        writer.file = Some(writer.rotating(file));
        std::thread::Builder::new().name("log".into()).spawn(move || {
            for line in queue {
                writer.write(&line);
            }
        })?;
        Ok(Self { lines, counts })
    }

    /// Queues a line without blocking, or drops it if the queue is full.
    pub(super) fn write(&self, line: &str) {
        self.counts.waiting.fetch_add(1, Ordering::SeqCst);
        if self.lines.try_send(line.to_owned()).is_err() {
            self.counts.lost.fetch_add(1, Ordering::SeqCst);
            self.counts.waiting.fetch_sub(1, Ordering::SeqCst);
        }
    }

    /// Waits until all lines are written, at most until `deadline`.
    pub(super) fn flush(&self, deadline: Instant) {
        while self.counts.waiting.load(Ordering::SeqCst) > 0 && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

struct Writer {
    path: PathBuf,
    rotation: Option<Rotation>,
    format: Arc<Format>,
    counts: Arc<Counts>,
    /// The open file. It is `None` after an error, and the next line reopens it.
    file: Option<Box<dyn Write + Send>>,
    is_failing: bool,
}

impl Writer {
    fn write(&mut self, line: &str) {
        // `file_rotate` panics if the directory is gone and cannot be created.
        let written = catch_unwind(AssertUnwindSafe(|| self.try_write(line)));
        let written = written.unwrap_or_else(|_| Err(io::Error::other("the rotation failed")));
        if let Err(error) = &written {
            self.counts.lost.fetch_add(1, Ordering::SeqCst);
            if !self.is_failing {
                let fields = [("path", self.path.to_string_lossy().into()), ("error", error.to_string().into())];
                let _ = io::stderr().write_all(self.format.warning("log file cannot be written", fields).as_bytes());
            }
        }
        self.is_failing = written.is_err();
        self.counts.waiting.fetch_sub(1, Ordering::SeqCst);
    }

    fn try_write(&mut self, line: &str) -> io::Result<()> {
        let mut file = match self.file.take().filter(|_| self.path.exists()) {
            Some(file) => file,
            None => self.rotating(append_to(&self.path)?),
        };
        let lost = self.counts.lost.load(Ordering::SeqCst);
        if lost > 0 {
            // A failed write may have left a part of a line.
            let start = if self.is_failing { "\n" } else { "" };
            let warning = self.format.warning("log lines were lost", [("lines", lost.into())]);
            file.write_all(format!("{start}{warning}").as_bytes())?;
            self.counts.lost.fetch_sub(lost, Ordering::SeqCst);
        }
        file.write_all(line.as_bytes())?;
        self.file = Some(file);
        Ok(())
    }

    fn rotating(&self, file: File) -> Box<dyn Write + Send> {
        match self.rotation {
            Some(rotation) => Box::new(rotation.open(&self.path)),
            None => Box::new(file),
        }
    }
}
