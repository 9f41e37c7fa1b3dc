//! Collects the faults found in a member's files. Code that reads or writes them records errors here directly, because
//! openraft preserves only the text of an error and not its kind.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::core::{Fault, StoreHealth};

/// How `EIO` and `EROFS` appear in `Display` and `Debug` output. They are matched as text, because libraries pass on
/// nothing else. `EROFS` counts because ext4 becomes read-only after a failed write of its journal.
const DISK_ERRORS: [&str; 4] = ["(os error 5)", "Os { code: 5,", "(os error 30)", "Os { code: 30,"];

/// The known faults of a store. Only the first of each kind is kept, since later ones may be its consequences. Clones
/// share the same set.
#[derive(Clone, Debug, Default)]
pub struct Faults(Arc<Mutex<BTreeMap<StoreHealth, String>>>);

impl Faults {
    /// Classifies an I/O error on one of the store's files. Returns `None` for an error that shows no fault of the
    /// store, such as a missing permission.
    pub fn kind_of(error: &io::Error) -> Option<StoreHealth> {
        match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Some(StoreHealth::Full),
            _ if DISK_ERRORS.iter().any(|text| error.to_string().contains(text)) => Some(StoreHealth::Unavailable),
            ErrorKind::InvalidData | ErrorKind::UnexpectedEof | ErrorKind::NotFound => Some(StoreHealth::Damaged),
            _ => None,
        }
    }

    /// Notes a fault, unless one of its kind is known.
    pub fn found(&self, Fault { health, what }: Fault) {
        self.0.lock().entry(health).or_insert(what);
    }

    /// Notes that a file has wrong content.
    pub fn damaged(&self, what: String) {
        self.found(Fault { health: StoreHealth::Damaged, what });
    }

    /// Notes an error of a file of the store, if it [means a fault](Faults::kind_of).
    pub fn note(&self, error: &io::Error) {
        if let Some(health) = Self::kind_of(error) {
            self.found(Fault { health, what: error.to_string() });
        }
    }

    /// Like [`Faults::note`], for an error that does not name its file.
    pub fn note_at(&self, path: &Path, error: &io::Error) {
        self.note(&io::Error::new(error.kind(), format!("{}: {error}", path.display())));
    }

    /// Copies the faults of `other`, which replace known ones of the same kind.
    pub(crate) fn take_from(&self, other: &Self) {
        let theirs = other.0.lock().clone();
        self.0.lock().extend(theirs);
    }

    /// Clears the fault of this kind, and returns whether there was one.
    pub(crate) fn forget(&self, kind: StoreHealth) -> bool {
        self.0.lock().remove(&kind).is_some()
    }

    /// Whether a fault of this kind is recorded.
    pub fn has(&self, kind: StoreHealth) -> bool {
        self.0.lock().contains_key(&kind)
    }

    pub(crate) fn health(&self, is_open: bool) -> StoreHealth {
        StoreHealth::of(self.0.lock().keys().copied(), is_open)
    }

    /// Returns the worst recorded fault. `Torn` is left out, because a store keeps working with it.
    pub fn worst(&self) -> Option<Fault> {
        let faults = self.0.lock();
        faults
            .range(StoreHealth::Full..)
            .next_back()
            .map(|(health, what)| Fault { health: *health, what: what.clone() })
    }

    /// Why the store needs a repair, if it does.
    pub fn damage(&self) -> Option<String> {
        self.worst().filter(|fault| fault.health.needs_repair()).map(|fault| fault.what)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_wrong_content_is_damage() {
        let (faults, eio) = (Faults::default(), io::Error::from_raw_os_error(5));
        for (error, if_closed, if_open) in [
            (ErrorKind::PermissionDenied.into(), StoreHealth::Sound, StoreHealth::Sound),
            (ErrorKind::StorageFull.into(), StoreHealth::Full, StoreHealth::Sound),
            (io::Error::from_raw_os_error(30), StoreHealth::Unavailable, StoreHealth::Unavailable),
            (
                io::Error::new(ErrorKind::InvalidData, format!("{eio:?}")),
                StoreHealth::Unavailable,
                StoreHealth::Unavailable,
            ),
            (io::Error::new(ErrorKind::InvalidData, eio), StoreHealth::Unavailable, StoreHealth::Unavailable),
            (io::Error::new(ErrorKind::InvalidData, "first"), StoreHealth::Damaged, StoreHealth::Damaged),
            (ErrorKind::UnexpectedEof.into(), StoreHealth::Damaged, StoreHealth::Damaged),
        ] {
            faults.note(&error);
            assert_eq!([faults.health(false), faults.health(true)], [if_closed, if_open], "{error}");
        }
        assert_eq!(faults.damage().as_deref(), Some("first"));
    }
}
