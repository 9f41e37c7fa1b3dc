//! The commands `scheduler backup` and `scheduler restore`, and the start of `scheduler repair`. Their messages go to
//! standard error, except for logged warnings, which go to standard output.

use std::fs::File;
use std::io::{self, IsTerminal as _, Seek as _, SeekFrom};
use std::num::NonZeroUsize;
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Parser;
use proto::jobs::v1::Restored;
use runtime::BoxError;
use runtime::args::LogArgs;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::spawn_blocking;

use super::client::Connection;
use super::folder::{self, Draft};
use super::{file, offline};
use crate::repair::Repair;
use crate::replica::clock;

/// The path argument that means standard input or standard output.
const STANDARD: &str = "-";

pub enum Command {
    Backup(Backup),
    Restore(Restore),
    Repair(Repair),
}

/// Writes all jobs, as they are at one moment, to a file.
#[derive(Debug, Parser)]
#[command(name = "scheduler backup")]
pub struct Backup {
    /// A new file, a folder for a file with the date in its name, or - for standard output.
    #[arg(default_value = STANDARD)]
    path: PathBuf,
    /// Number of dated backups to keep in the folder. Older ones are deleted after this backup. Up to half of those that
    /// are kept are from just before the jobs fell by more than half.
    #[arg(long, value_name = "NUMBER")]
    keep: Option<NonZeroUsize>,
    /// Read the file jobs.redb of a replica that does not run, or one that was set aside, instead of asking a scheduler.
    #[arg(long, value_name = "FILE")]
    store: Option<PathBuf>,
    /// Save the jobs that are readable although that store is damaged, and say what is lost.
    #[arg(long, requires = "store")]
    salvage: bool,
    /// Also say at which term and index that store ends. Of several replicas, the one with the highest is the newest.
    #[arg(long, requires = "store", conflicts_with = "salvage")]
    position: bool,
    #[command(flatten)]
    connection: Connection,
}

/// Stores the jobs of a backup. It replaces no job.
#[derive(Debug, Parser)]
#[command(name = "scheduler restore")]
pub struct Restore {
    /// A backup, a folder whose newest dated backup is used, or - for standard input.
    #[arg(default_value = STANDARD)]
    path: PathBuf,
    /// Only verify the file and count its jobs, without a scheduler.
    #[arg(long)]
    check: bool,
    /// Also write the verified file to standard output.
    #[arg(long, requires = "check")]
    print: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Command {
    /// The command that the first argument of the process names, if any. Exits the process after `--help` or an invalid
    /// flag.
    pub fn of_process() -> Option<Self> {
        match std::env::args_os().nth(1)?.to_str()? {
            "backup" => Some(Self::Backup(parse("backup"))),
            "restore" => Some(Self::Restore(parse("restore"))),
            "repair" => Some(Self::Repair(parse("repair"))),
            _ => None,
        }
    }

    pub fn run(self) -> ExitCode {
        let outcome = tokio::runtime::Runtime::new().map_err(BoxError::from).and_then(|runtime| {
            let outcome = runtime.block_on(self.until_signal());
            // Do not wait for blocking threads: one may still be blocked on a pipe.
            runtime.shutdown_background();
            outcome
        });
        if let Err(error) = &outcome {
            eprintln!("error: {}", runtime::error_chain(error.as_ref()));
        }
        ExitCode::from(u8::from(outcome.is_err()))
    }

    async fn until_signal(self) -> Result<(), BoxError> {
        let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
        let work = async {
            match self {
                Self::Backup(backup) => backup.run().await,
                Self::Restore(restore) => restore.run().await,
                Self::Repair(repair) => repair.run().await,
            }
        };
        tokio::select! {
            biased;
            _ = interrupt.recv() => Err("interrupted".into()),
            _ = terminate.recv() => Err("terminated".into()),
            outcome = work => outcome,
        }
    }
}

fn parse<A: Parser>(name: &str) -> A {
    let command = runtime::args::command::<A>(name).bin_name(format!("scheduler {name}"));
    A::from_arg_matches(&command.get_matches_from(std::env::args_os().skip(1))).unwrap_or_else(|error| error.exit())
}

/// Turns on the logging of warnings, which explain for example why sentry issues no certificate. The log goes to
/// standard output, so do not call this if the backup goes there too.
fn log_warnings() -> Result<(), BoxError> {
    let log = LogArgs { log_level: "warn".into(), ..LogArgs::default() };
    Ok(runtime::logging::init("dapr.scheduler", &log)?)
}

/// Adds the path to an error.
fn about<E: ToString>(path: &Path) -> impl Fn(E) -> BoxError {
    move |error| format!("{}: {}", path.display(), error.to_string()).into()
}

/// Prints the backups of a folder, because the container image has no other program that could.
fn list(backups: &[PathBuf]) -> Result<(), BoxError> {
    for kept in backups {
        eprintln!("kept: {}, {} bytes", kept.display(), kept.metadata().map_err(about(kept))?.len());
    }
    Ok(())
}

impl Backup {
    async fn run(&self) -> Result<(), BoxError> {
        let is_standard = self.path.as_os_str() == STANDARD;
        if !is_standard && self.path.is_dir() {
            return self.to_folder().await;
        }
        if self.keep.is_some() {
            return Err(about(&self.path)("--keep needs a folder that exists"));
        }
        if is_standard { self.to_standard_output().await } else { self.to_file(&self.path).await }
    }

    async fn to_standard_output(&self) -> Result<(), BoxError> {
        if io::stdout().is_terminal() {
            return Err("a backup is not written to a terminal: name a file, or redirect the output \
                        (kubectl exec: without -t)"
                .into());
        }
        let jobs = self.save(io::stdout().as_fd().try_clone_to_owned()?.into()).await?;
        eprintln!("jobs saved: {jobs}");
        Ok(())
    }

    async fn to_file(&self, path: &Path) -> Result<(), BoxError> {
        log_warnings()?;
        let draft = Draft::create(path).map_err(about(path))?;
        let jobs = self.save(draft.output()?).await?;
        draft.finish().map_err(about(path))?;
        eprintln!("jobs saved: {jobs}, in {}", path.display());
        Ok(())
    }

    async fn to_folder(&self) -> Result<(), BoxError> {
        let folder = &self.path;
        folder::remove_abandoned_drafts(folder).map_err(about(folder))?;
        let path = folder::dated(folder, clock::now());
        self.to_file(&path).await?;
        if let Some(keep) = self.keep {
            folder::prune(&path, keep).map_err(about(folder))?;
        }
        list(&folder::all_dated(folder).map_err(about(folder))?)
    }

    async fn save(&self, output: File) -> Result<u64, BoxError> {
        let save = if self.salvage { offline::salvage } else { offline::save };
        let Some(store) = self.store.clone() else {
            return self.connection.with_client(async |client| client.save(output).await).await;
        };
        let has_position = self.position;
        let read = move || {
            let jobs = save(&store, output)?;
            if has_position {
                let (term, index) = offline::position(&store)?;
                eprintln!("term: {term}, index: {index}");
            }
            Ok(jobs)
        };
        spawn_blocking(read).await?
    }
}

impl Restore {
    async fn run(&self) -> Result<(), BoxError> {
        let mut input = self.open()?;
        let start = if input.metadata()?.is_file() { Some(input.stream_position()?) } else { None };
        if self.check || start.is_some() {
            let whole = input.try_clone()?;
            eprintln!("the backup is intact; jobs: {}", spawn_blocking(move || file::verify(whole)).await??);
        }
        if let Some(start) = start {
            input.seek(SeekFrom::Start(start))?;
        }
        if self.print {
            start.ok_or("--print needs a file or a folder, and not a pipe")?;
            let mut output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
            return Ok(spawn_blocking(move || io::copy(&mut input, &mut output)).await?.map(drop)?);
        }
        if self.check {
            return Ok(());
        }
        log_warnings()?;
        let restored = self.connection.with_client(async |client| client.restore(input).await);
        let Restored { stored, existing } = restored.await?;
        eprintln!("jobs stored: {stored}, existing: {existing}");
        Ok(())
    }

    fn open(&self) -> Result<File, BoxError> {
        if self.path.as_os_str() == STANDARD {
            if io::stdin().is_terminal() {
                return Err("a backup is not read from a terminal: name a file, or redirect the input \
                            (kubectl exec: with -i, without -t)"
                    .into());
            }
            return Ok(io::stdin().as_fd().try_clone_to_owned()?.into());
        }
        let mut path = self.path.clone();
        if path.is_dir() {
            let backups = folder::all_dated(&path).map_err(about(&path))?;
            path = backups.last().ok_or("it has no dated backup").map_err(about(&path))?.clone();
            list(&backups)?;
            eprintln!("the newest backup is {}", path.display());
            for fall in folder::describe_falls(&backups) {
                eprintln!("warning: {fall}. If they were lost, restore that file too");
            }
        }
        File::open(&path).map_err(about(&path))
    }
}
