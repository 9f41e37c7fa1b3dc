//! Where log lines go: `--log-outputs` and `--log-file`.

use std::collections::HashSet;
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::error::LogError;
use super::format::Format;
use super::log_file::{LogFile, append_to};
use super::rotation::Rotation;
use crate::args::LogArgs;

/// How long the end of the process waits for lines that are not yet in their files.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// The destinations of the log, without duplicates.
#[derive(Default)]
pub(super) struct Outputs {
    stdout: bool,
    stderr: bool,
    files: Vec<LogFile>,
}

impl Outputs {
    pub(super) fn open(args: &LogArgs, rotation: Option<Rotation>, format: &Arc<Format>) -> Result<Self, LogError> {
        let listed = args.log_outputs.split(',').map(|name| ("--log-outputs", name));
        let (mut outputs, mut opened) = (Self::default(), HashSet::new());
        for (flag, name) in listed.chain([("--log-file", args.log_file.as_str())]) {
            match name.trim() {
                "" => {}
                "stdout" => outputs.stdout = true,
                "stderr" => outputs.stderr = true,
                path => {
                    let fail = |source| LogError::File { flag, path: path.to_owned(), source };
                    let file = append_to(Path::new(path)).map_err(fail)?;
                    let metadata = file.metadata().map_err(fail)?;
                    if opened.insert((metadata.dev(), metadata.ino())) {
                        // Rotate only regular files, because a device or a pipe must not be renamed.
                        let rotation = rotation.filter(|_| metadata.is_file());
                        outputs
                            .files
                            .push(LogFile::start(Path::new(path), file, rotation, format.clone()).map_err(fail)?);
                    }
                }
            }
        }
        outputs.stdout |= !outputs.stderr && !outputs.has_file();
        Ok(outputs)
    }

    pub(super) fn has_file(&self) -> bool {
        !self.files.is_empty()
    }

    pub(super) fn write(&self, line: &str) {
        // Errors on stdout and stderr are ignored, because there is nowhere to report them.
        if self.stdout {
            let _ = io::stdout().write_all(line.as_bytes());
        }
        if self.stderr {
            let _ = io::stderr().write_all(line.as_bytes());
        }
        for file in &self.files {
            file.write(line);
        }
    }

    pub(super) fn flush(&self) {
        let deadline = Instant::now() + FLUSH_TIMEOUT;
        for file in &self.files {
            file.flush(deadline);
        }
    }
}
