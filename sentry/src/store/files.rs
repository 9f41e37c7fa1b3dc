//! Stores the trust bundle in files, for standalone mode. The bundle has up to five files. Rotations and renewals add
//! up to seven more, and one with the user's command.
//!
//! A change of several files must take effect as a whole. The new files are first written to a staging directory, which
//! a single rename commits, and are then copied to their places one by one. If the process crashes, the next read
//! finishes the copying. The directory also holds a digest of each file's old content, and a file is replaced only if
//! it still matches, so a user's edit is not overwritten. Only one process at a time can commit a change, because all
//! rename their directories to the same name.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::fs;
use tokio::io::AsyncWriteExt as _;

use super::error::StoreError;
use super::items::{
    EXTERNAL, FORMER_ROOTS, ItemNames, NEXT_CHAIN, NEXT_KEY, REMOVED_ROOTS, REQUESTED_KEY, ROTATION_STATE,
};
use super::read::{Read, Revision};
use crate::core::bundle::snapshot::{Snapshot, StoredRotation};

/// Name of the directory of a committed change, while its files are being copied to their places.
const PENDING: &str = ".sentry-pending";
/// Name prefix of a change that is not committed yet, and of a file that is being written. The rest of the name is
/// random, because processes in different containers may have the same process id.
const STAGING: &str = ".sentry-staging-";
/// Temporary files of crashed processes are removed after this time, which is longer than any write.
const STALE_AFTER: Duration = Duration::from_mins(1);
/// Name of the file in which the user gives a command for a root rotation.
const COMMAND: &str = "ca-rotation";
/// Extension of the file, within a change, that holds the digest of the content to replace. If there is no such file,
/// the target is written only if it is missing or empty.
const REPLACED: &str = "was";

#[derive(Debug, Clone)]
pub struct FileStore {
    directory: PathBuf,
    names: ItemNames,
}

impl FileStore {
    /// Creates a store in `directory`. Each of the `names` is relative to it, or is an absolute path.
    pub fn new(directory: impl Into<PathBuf>, names: ItemNames) -> Self {
        Self { directory: directory.into(), names }
    }

    pub(super) async fn read(&self) -> Result<Read, StoreError> {
        if !fs::try_exists(&self.directory).await.unwrap_or(false) {
            return Err(StoreError::Missing { object: format!("directory {}", self.directory.display()) });
        }
        self.remove_stale().await.map_err(failed("clean up", &self.directory))?;
        self.finish_pending().await?;
        let snapshot = self.snapshot().await?;
        let revision = Revision::Files(Box::new(snapshot.clone()));
        Ok(Read { snapshot, revision })
    }

    async fn snapshot(&self) -> Result<Snapshot, StoreError> {
        let names = &self.names;
        let command = self.item(COMMAND).await?;
        let command = String::from_utf8_lossy(&command).trim().to_owned();
        let jwks = self.item(&names.jwks).await?;
        Ok(Snapshot {
            has_blank_jwks: jwks.is_empty() && fs::try_exists(self.path(&names.jwks)).await.unwrap_or(false),
            anchors: self.item(&names.anchors).await?,
            chain: self.item(&names.chain).await?,
            key: self.item(&names.key).await?,
            jwt_key: self.item(&names.jwt_key).await?,
            jwks,
            rotation: StoredRotation {
                state: self.item(ROTATION_STATE).await?,
                next_chain: self.item(NEXT_CHAIN).await?,
                next_key: self.item(NEXT_KEY).await?,
                former_roots: self.item(FORMER_ROOTS).await?,
                removed_roots: self.item(REMOVED_ROOTS).await?,
                external: self.item(EXTERNAL).await?,
                requested_key: self.item(REQUESTED_KEY).await?,
                command: (!command.is_empty()).then_some(command),
            },
            ..Snapshot::default()
        })
    }

    /// Writes the files in which `next` differs from the store. Fails with `Conflict` if the store no longer equals
    /// `read`, or if another process is committing a change.
    pub(super) async fn write(&self, next: &Snapshot, read: &Snapshot) -> Result<(), StoreError> {
        let stored = self.snapshot().await?;
        if stored != *read {
            return Err(self.conflict());
        }
        let staging = temporary_in(&self.directory);
        let staged = async {
            fs::create_dir(&staging).await?;
            let (before, after) = (self.files(&stored), self.files(next));
            for (index, ((_, old), (_, new))) in before.into_iter().zip(after).enumerate() {
                // Files of the trust bundle are never removed.
                if old == new || (new.is_empty() && self.is_bundle(index)) {
                    continue;
                }
                write_private(&staging.join(index.to_string()), new).await?;
                write_private(&staging.join(format!("{index}.{REPLACED}")), digest(old).as_bytes()).await?;
            }
            sync_dir(&staging).await?;
            fs::rename(&staging, self.directory.join(PENDING)).await?;
            sync_dir(&self.directory).await
        };
        match staged.await {
            Ok(()) => self.finish_pending().await,
            Err(error) => {
                // If this cleanup fails, `remove_stale` removes the directory later.
                remove_dir(&staging).await.ok();
                if matches!(error.kind(), ErrorKind::DirectoryNotEmpty | ErrorKind::AlreadyExists) {
                    return Err(self.conflict());
                }
                Err(failed("write new trust bundle in", &self.directory)(error))
            }
        }
    }

    /// Copies the files of a committed change to their places, if there is such a change.
    async fn finish_pending(&self) -> Result<(), StoreError> {
        let pending = self.directory.join(PENDING);
        if !fs::try_exists(&pending).await.unwrap_or(false) {
            return Ok(());
        }
        let stored = self.snapshot().await?;
        for (index, (name, there)) in self.files(&stored).into_iter().enumerate() {
            let source = pending.join(index.to_string());
            let content = match fs::read(&source).await {
                Ok(content) => content,
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                Err(error) => return Err(failed("read", &source)(error)),
            };
            let digest_file = pending.join(format!("{index}.{REPLACED}"));
            let was = fs::read(&digest_file).await.or_else(nothing_if_absent).map_err(failed("read", &digest_file))?;
            // If the digest differs, the file was already replaced or a user has changed it, so leave it alone.
            if digest(there).as_bytes() == was || (was.is_empty() && there.is_empty()) {
                self.put(name, &content).await?;
            }
        }
        remove_dir(&pending).await.map_err(failed("remove", &pending))
    }

    /// Replaces a file atomically. Empty content removes it.
    async fn put(&self, name: &str, content: &[u8]) -> Result<(), StoreError> {
        let target = self.path(name);
        if content.is_empty() {
            return match fs::remove_file(&target).await {
                Err(error) if error.kind() != ErrorKind::NotFound => Err(failed("remove", &target)(error)),
                _ => Ok(()),
            };
        }
        let folder = target.parent().unwrap_or(&self.directory);
        let temporary = temporary_in(folder);
        let put = async {
            write_private(&temporary, content).await?;
            fs::rename(&temporary, &target).await?;
            sync_dir(folder).await
        };
        put.await.map_err(failed("write", &target))
    }

    /// Removes temporary files of crashed processes.
    async fn remove_stale(&self) -> io::Result<()> {
        let mut entries = fs::read_dir(&self.directory).await?;
        while let Some(entry) = entries.next_entry().await? {
            if !entry.file_name().to_string_lossy().starts_with(STAGING) {
                continue;
            }
            // Another process may remove or rename it at the same time.
            let Ok(metadata) = entry.metadata().await else { continue };
            let is_stale = metadata.modified()?.elapsed().is_ok_and(|age| age > STALE_AFTER);
            if is_stale && metadata.is_dir() {
                remove_dir(&entry.path()).await?;
            } else if is_stale {
                fs::remove_file(entry.path()).await.ok();
            }
        }
        Ok(())
    }

    /// The name and content of each file of a snapshot. Within a change's directory, a file is named after its index in
    /// this list.
    fn files<'a>(&'a self, snapshot: &'a Snapshot) -> Vec<(&'a str, &'a [u8])> {
        let rotation = &snapshot.rotation;
        let command = rotation.command.as_deref().unwrap_or_default();
        let bundle = self.names.each(snapshot).map(|(name, content)| (name, content.as_slice()));
        let more = [
            (ROTATION_STATE, rotation.state.as_slice()),
            (NEXT_CHAIN, &rotation.next_chain),
            (NEXT_KEY, &rotation.next_key),
            (COMMAND, command.as_bytes()),
            (FORMER_ROOTS, &rotation.former_roots),
            (EXTERNAL, &rotation.external),
            (REQUESTED_KEY, &rotation.requested_key),
            (REMOVED_ROOTS, &rotation.removed_roots),
        ];
        bundle.into_iter().chain(more).collect()
    }

    /// Whether this index of `files` is one of the bundle's five files, as opposed to the state of a rotation or
    /// renewal.
    fn is_bundle(&self, index: usize) -> bool {
        index < self.names.each(&Snapshot::default()).len()
    }

    fn conflict(&self) -> StoreError {
        StoreError::Conflict { object: self.directory.display().to_string() }
    }

    async fn item(&self, name: &str) -> Result<Vec<u8>, StoreError> {
        let path = self.path(name);
        fs::read(&path).await.or_else(nothing_if_absent).map_err(failed("read", &path))
    }

    /// The path of a stored file. An absolute `name` is returned as it is.
    fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }
}

fn temporary_in(folder: &Path) -> PathBuf {
    folder.join(format!("{STAGING}{:016x}", rand::random::<u64>()))
}

/// Calls fsync on a directory, so that its entries are durable.
async fn sync_dir(folder: &Path) -> io::Result<()> {
    fs::File::open(folder).await?.sync_all().await
}

fn digest(content: &[u8]) -> String {
    hex::encode(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, content))
}

fn nothing_if_absent(error: io::Error) -> io::Result<Vec<u8>> {
    if error.kind() == ErrorKind::NotFound { Ok(Vec::new()) } else { Err(error) }
}

fn failed(verb: &'static str, path: &Path) -> impl FnOnce(io::Error) -> StoreError {
    let path = path.display().to_string();
    move |source| StoreError::File { verb, path, source }
}

async fn remove_dir(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path).await {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Creates a file that only its owner can read, and calls fsync.
async fn write_private(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut options = fs::OpenOptions::new();
    options.write(true).create_new(true).mode(0o600);
    let mut file = options.open(path).await?;
    file.write_all(content).await?;
    file.sync_all().await
}

#[cfg(test)]
mod tests {
    use tokio::task::JoinSet;

    use super::*;

    fn store(directory: &Path) -> FileStore {
        let [anchors, chain, key, jwt_key, jwks] =
            ["ca.crt", "issuer.crt", "issuer.key", "jwt.key", "jwks.json"].map(str::to_owned);
        FileStore::new(directory, ItemNames { anchors, chain, key, jwt_key, jwks })
    }

    /// If two processes finish one change, chain and key must still match.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_change_that_several_processes_finish_at_once_is_complete() {
        let content = |text: &str| text.repeat(20_000).into_bytes();
        for round in 0..20 {
            let folder = tempfile::tempdir().unwrap();
            let next = Snapshot {
                anchors: content("anchors"),
                chain: content("chain"),
                key: content("key"),
                ..Snapshot::default()
            };
            let writer = store(folder.path());
            let mut readers = JoinSet::new();
            for _ in 0..4 {
                let reader = store(folder.path());
                readers.spawn(async move {
                    for _ in 0..20 {
                        // The directory may be removed by another reader, which causes another attempt.
                        let _read = reader.read().await;
                    }
                });
            }
            let _written = writer.write(&next, &Snapshot::default()).await;
            readers.join_all().await;
            let found = writer.read().await.unwrap().snapshot;
            assert!(found == next, "round {round}: {found:?}");
        }
    }
}
