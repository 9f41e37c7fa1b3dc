//! Rotation of log files. Rotated files are named as in upstream: `sentry.log` becomes
//! `sentry-2026-01-02T15-04-05.000.log`.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use file_rotate::compression::Compression;
use file_rotate::suffix::{Representation, SuffixScheme};
use file_rotate::{ContentLimit, FileRotate, SuffixInfo};
use time::format_description::BorrowedFormatItem;
use time::macros::format_description;
use time::{Duration, UtcDateTime};

use super::error::LogError;
use crate::args::LogArgs;

/// Size in MiB at which a file is rotated, if other flags enable rotation and `--log-file-max-size` is not set.
const DEFAULT_MEGABYTES: u32 = 100;
const TIME_IN_NAME: &[BorrowedFormatItem<'_>] =
    format_description!("[year]-[month]-[day]T[hour]-[minute]-[second].[subsecond digits:3]");

/// The size at which files are rotated, and how many old ones are kept for how long. Zero means the default size for
/// `megabytes`, and no limit for `backups` and `days`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Rotation {
    megabytes: u32,
    backups: u32,
    days: u32,
    gzip: bool,
}

impl Rotation {
    /// Parses the rotation flags. Returns `None` if none of them enables rotation.
    pub(super) fn from_flags(args: &LogArgs) -> Result<Option<Self>, LogError> {
        let rotation = Self {
            megabytes: number("--log-file-max-size", &args.log_file_max_size)?,
            backups: number("--log-file-max-backups", &args.log_file_max_backups)?,
            days: number("--log-file-max-age", &args.log_file_max_age)?,
            gzip: match args.log_file_compression.as_str() {
                "" | "none" => false,
                "gzip" => true,
                found => return Err(LogError::Compression { found: found.to_owned() }),
            },
        };
        Ok(Some(rotation).filter(|rotation| *rotation != Self::default()))
    }

    /// Deletes the rotated files that are beyond the limits, and opens `path`, which must be absolute.
    pub(super) fn open(self, path: &Path) -> impl io::Write + use<> {
        for (number, backup) in self.scan_suffixes(path).iter().enumerate() {
            if self.too_old(&backup.suffix, number) {
                // The next rotation tries again, and reports the error.
                let _ = fs::remove_file(backup.to_path(path));
            }
        }
        let megabytes = if self.megabytes == 0 { DEFAULT_MEGABYTES } else { self.megabytes };
        let limit = ContentLimit::BytesSurpassed((megabytes as usize).saturating_mul(1 << 20));
        let compression = if self.gzip { Compression::OnRotate(0) } else { Compression::None };
        FileRotate::new(path, self, limit, compression, None)
    }
}

fn number(flag: &'static str, text: &str) -> Result<u32, LogError> {
    if text.is_empty() {
        return Ok(0);
    }
    text.parse().map_err(|_| LogError::Number { flag, found: text.to_owned() })
}

/// When a file was rotated. The newest sorts first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RotatedAt(Reverse<UtcDateTime>);

impl fmt::Display for RotatedAt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.0.format(TIME_IN_NAME).map_err(|_| fmt::Error)?)
    }
}

impl Representation for RotatedAt {
    fn to_path(&self, log: &Path) -> PathBuf {
        let (before, after) = around_time(log);
        log.with_file_name(format!("{before}{self}{after}"))
    }
}

/// The parts of a rotated file's name before and after the time.
fn around_time(log: &Path) -> (String, String) {
    let extension = log.extension().map(|extension| format!(".{}", extension.display()));
    (format!("{}-", log.file_stem().unwrap_or_default().display()), extension.unwrap_or_default())
}

impl SuffixScheme for Rotation {
    type Repr = RotatedAt;

    fn rotate_file(&mut self, _: &Path, newest: Option<&RotatedAt>, _: &Option<RotatedAt>) -> io::Result<RotatedAt> {
        // Names stay unique and in order if the clock is set back.
        let earliest = newest.map_or(UtcDateTime::MIN, |newest| newest.0.0.saturating_add(Duration::MILLISECOND));
        Ok(RotatedAt(Reverse(UtcDateTime::now().max(earliest))))
    }

    fn parse(&self, time: &str) -> Option<RotatedAt> {
        UtcDateTime::parse(time, TIME_IN_NAME).ok().map(Reverse).map(RotatedAt)
    }

    fn too_old(&self, rotated: &RotatedAt, newer_files: usize) -> bool {
        let is_surplus = self.backups > 0 && newer_files >= self.backups as usize;
        is_surplus || (self.days > 0 && UtcDateTime::now() - rotated.0.0 > Duration::days(self.days.into()))
    }

    fn scan_suffixes(&self, log: &Path) -> BTreeSet<SuffixInfo<RotatedAt>> {
        let (before, after) = around_time(log);
        let entries = log.parent().and_then(|directory| fs::read_dir(directory).ok()).into_iter().flatten();
        let rotated = entries.filter_map(|entry| {
            let name = entry.ok()?.file_name().into_string().ok()?;
            let plain = name.strip_suffix(".gz").unwrap_or(&name);
            let suffix = self.parse(plain.strip_prefix(&before)?.strip_suffix(&after)?)?;
            // If both the plain and the `.gz` file exist, the compression was interrupted, and the plain one counts.
            Some(SuffixInfo { suffix, compressed: !suffix.to_path(log).exists() })
        });
        rotated.collect()
    }
}
