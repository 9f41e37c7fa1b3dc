//! What has gone wrong with the files of a member. Whoever reads or writes them notes it here, because openraft keeps
//! only the text of an error.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch;

/// The error number of a sector that the disk cannot read.
const EIO: i32 = 5;

/// Clones share the faults.
#[derive(Clone, Debug, Default)]
pub struct Faults {
    damage: watch::Sender<Option<String>>,
    was_full: Arc<AtomicBool>,
}

impl Faults {
    /// Notes damage. Only the first is kept, because later ones may follow from it.
    pub fn damaged(&self, what: String) {
        self.damage.send_if_modified(|damage| {
            let is_first = damage.is_none();
            damage.get_or_insert(what);
            is_first
        });
    }

    /// Notes an error of a file of the store, if it means damage or a full volume.
    pub fn note(&self, error: &io::Error) {
        self.note_as(error, || error.to_string());
    }

    /// Like [`Faults::note`], for an error that does not name its file.
    pub fn note_at(&self, path: &Path, error: &io::Error) {
        self.note_as(error, || format!("{}: {error}", path.display()));
    }

    fn note_as(&self, error: &io::Error, what: impl Fn() -> String) {
        match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => self.was_full.store(true, Ordering::Release),
            ErrorKind::InvalidData | ErrorKind::UnexpectedEof | ErrorKind::NotFound => self.damaged(what()),
            _ if error.raw_os_error() == Some(EIO) => self.damaged(what()),
            _ => {}
        }
    }

    /// What is damaged, if anything is.
    pub fn damage(&self) -> Option<String> {
        self.damage.borrow().clone()
    }

    /// Returns what is damaged, once something is.
    pub async fn until_damaged(&self) -> String {
        let mut damage = self.damage.subscribe();
        damage.wait_for(Option::is_some).await.ok().and_then(|what| what.clone()).unwrap_or_default()
    }

    /// Whether a write has failed for lack of space.
    pub fn was_full(&self) -> bool {
        self.was_full.load(Ordering::Acquire)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_volume_and_a_missing_permission_are_no_damage() {
        let faults = Faults::default();
        faults.note(&ErrorKind::PermissionDenied.into());
        assert_eq!((faults.damage(), faults.was_full()), (None, false));
        faults.note(&ErrorKind::StorageFull.into());
        assert_eq!((faults.damage(), faults.was_full()), (None, true));
        faults.note(&io::Error::new(ErrorKind::InvalidData, "first"));
        faults.note(&io::Error::from_raw_os_error(EIO));
        assert_eq!(faults.damage().as_deref(), Some("first"));
    }
}
