//! A redb storage backend that never modifies its file. redb writes whenever it opens or closes a database, so this
//! backend keeps all writes in memory and overlays them on what it reads from the file.

use std::fs::{File, TryLockError};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::Path;

use parking_lot::Mutex;
use redb::{DatabaseError, StorageBackend};

#[derive(Debug)]
pub struct Overlay(Mutex<Layers>);

#[derive(Debug)]
struct Layers {
    file: File,
    length: u64,
    /// Length of the file's prefix that reads still see. `set_len` lowers it, and the bytes beyond it read as zeros.
    visible: u64,
    /// The writes kept in memory, as offset and data, oldest first.
    writes: Vec<(u64, Vec<u8>)>,
}

impl Overlay {
    /// Opens the file with a shared lock. Fails if a running member has it open, and keeps members from opening it
    /// meanwhile.
    pub fn open(path: &Path) -> Result<Self, DatabaseError> {
        let file = crate::log::uncached::open(path)?;
        // Not all file systems have locks.
        if let Err(TryLockError::WouldBlock) = file.try_lock_shared() {
            return Err(DatabaseError::DatabaseAlreadyOpen);
        }
        let length = file.metadata()?.len();
        Ok(Self(Mutex::new(Layers { file, length, visible: length, writes: Vec::new() })))
    }
}

/// Returns `to - from`, clamped to the range from 0 to `max`.
fn distance(from: u64, to: u64, max: usize) -> usize {
    usize::try_from(to.saturating_sub(from)).map_or(max, |bytes| bytes.min(max))
}

impl StorageBackend for Overlay {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.lock().length)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let mut layers = self.0.lock();
        if distance(offset, layers.length, out.len()) < out.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let stored = distance(offset, layers.visible, out.len());
        layers.file.seek(SeekFrom::Start(offset))?;
        layers.file.read_exact(&mut out[..stored])?;
        out[stored..].fill(0);
        for (at, data) in &layers.writes {
            let (from, to) = (&data[distance(*at, offset, data.len())..], distance(offset, *at, out.len()));
            let length = from.len().min(out.len() - to);
            out[to..to + length].copy_from_slice(&from[..length]);
        }
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let mut layers = self.0.lock();
        layers.length = length;
        layers.visible = layers.visible.min(length);
        for (at, data) in &mut layers.writes {
            data.truncate(distance(*at, length, data.len()));
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut layers = self.0.lock();
        layers.length = layers.length.max(offset + data.len() as u64);
        layers.writes.push((offset, data.to_vec()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_reads_like_a_changed_file_and_leaves_the_file_alone() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, "abcdefgh").expect("a file");
        let overlay = Overlay::open(file.path()).expect("it opens");
        overlay.write(1, b"1234").expect("memory");
        overlay.write(3, b"XYZ!").expect("memory");
        overlay.set_len(6).and_then(|()| overlay.set_len(9)).expect("memory");
        let expected = b"a12XYZ\0\0\0";
        for (from, to) in (0..9_u8).flat_map(|from| (from..=9).map(move |to| (from, to))) {
            let mut read = vec![b'?'; (to - from).into()];
            overlay.read(from.into(), &mut read).expect("it is that long");
            assert_eq!(read, expected[from.into()..to.into()]);
        }
        overlay.read(8, &mut [0; 2]).expect_err("it is shorter");
        assert_eq!(std::fs::read(&file).expect("a file"), b"abcdefgh");
    }
}
