//! Reads a bbolt file, the database in which etcd keeps its keys.
//!
//! Only the two meta pages, 0 and 1, have checksums. bbolt writes one of them last in a commit, so the pages that it
//! refers to are complete. The disk may still damage those pages, so every offset is checked against the size of the
//! page or file. Existing crates for this format panic on damaged files.

use std::io::{Read, Seek, SeekFrom};
use std::iter;

use super::error::Error;

const MAGIC: u32 = 0xed0c_daed;
const VERSION: u32 = 2;

/// Size in bytes of a page header. Each element that follows it has the same size.
const HEADER: usize = 16;

/// The page sizes that occur on Linux. bbolt uses that of the system that created the file.
const PAGE_SIZES: [usize; 5] = [1 << 12, 1 << 13, 1 << 14, 1 << 15, 1 << 16];

/// Bytes at the start of the file that hold both meta pages, whatever the size of a page.
const HEAD: u64 = (1 << 16) + 128;

const BRANCH: u16 = 1;
const LEAF: u16 = 2;

/// A meta page, which refers to the last committed state.
#[derive(Clone, Copy, Debug)]
struct Meta {
    page_size: usize,
    root: u64,
    /// Number of pages that were ever used.
    pages: u64,
    transaction: u64,
}

impl Meta {
    /// Parses a meta page. `None` if its magic number, version or checksum is wrong, as after an interrupted write.
    fn parse(page: &[u8]) -> Option<Self> {
        let meta = page.get(HEADER..HEADER + 64)?;
        let checksum = meta[..56].iter().fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
            (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3) // FNV-1a
        });
        let is_whole =
            u32_at(meta, 0) == Some(MAGIC) && u32_at(meta, 4) == Some(VERSION) && u64_at(meta, 56) == Some(checksum);
        is_whole.then_some(Self {
            page_size: u32_at(meta, 8)? as usize,
            root: u64_at(meta, 16)?,
            pages: u64_at(meta, 40)?,
            transaction: u64_at(meta, 48)?,
        })
    }
}

#[derive(Debug)]
pub(super) struct Bolt<F> {
    file: F,
    meta: Meta,
}

impl<F: Read + Seek> Bolt<F> {
    pub(super) fn open(mut file: F) -> Result<Self, Error> {
        let mut head = Vec::new();
        file.rewind()?;
        (&mut file).take(HEAD).read_to_end(&mut head)?;
        // If the first page is incomplete, the page size is unknown, and so is the position of the second page.
        let metas = iter::once(0).chain(PAGE_SIZES).filter_map(|place| {
            let meta = Meta::parse(head.get(place..)?)?;
            (PAGE_SIZES.contains(&meta.page_size) && [0, meta.page_size].contains(&place)).then_some(meta)
        });
        let meta = metas.max_by_key(|meta| meta.transaction).ok_or(Error::Database("it has no whole meta page"))?;
        Ok(Self { file, meta })
    }

    /// Calls `take` with each entry of a bucket, in the order of the keys. Does nothing if the bucket does not exist.
    pub(super) fn each(
        &mut self,
        bucket: &str,
        mut take: impl FnMut(&[u8], &[u8]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut found = None;
        self.walk(self.meta.root, &mut |name, value| {
            if name == bucket.as_bytes() {
                found = Some(value.to_vec());
            }
            Ok(())
        })?;
        let Some(bucket) = found else { return Ok(()) };
        match u64_at(&bucket, 0) {
            // Root page 0 marks an inline bucket, whose only page is stored in the bucket's own entry.
            Some(0) => leaf(bucket.get(HEADER..).unwrap_or_default(), &mut take),
            Some(root) => self.walk(root, &mut take),
            None => Err(OUT_OF_BOUNDS),
        }
    }

    fn walk(&mut self, root: u64, take: Take) -> Result<(), Error> {
        let mut next = vec![root];
        let mut left = self.meta.pages;
        while let Some(id) = next.pop() {
            let page = self.page(id)?;
            let size = (page.len() / self.meta.page_size) as u64;
            left = left.checked_sub(size).ok_or(Error::Database("its pages refer to each other in a circle"))?;
            match u16_at(&page, 8) {
                Some(LEAF) => leaf(&page, take)?,
                Some(BRANCH) => {
                    let children = elements(&page).map(|at| u64_at(&page, at + 8).ok_or(OUT_OF_BOUNDS));
                    next.extend(children.rev().collect::<Result<Vec<_>, _>>()?);
                }
                _ => return Err(Error::Database("a page is of an unknown kind")),
            }
        }
        Ok(())
    }

    /// Reads a page with its overflow pages.
    fn page(&mut self, id: u64) -> Result<Vec<u8>, Error> {
        let size = self.meta.page_size as u64;
        let start = id.checked_mul(size).filter(|_| id < self.meta.pages).ok_or(OUT_OF_BOUNDS)?;
        self.file.seek(SeekFrom::Start(start))?;
        let mut page = Vec::with_capacity(self.meta.page_size);
        (&mut self.file).take(size).read_to_end(&mut page)?;
        let more = u64::from(u32_at(&page, 12).ok_or(OUT_OF_BOUNDS)?) * size;
        (&mut self.file).take(more).read_to_end(&mut page)?;
        if u64_at(&page, 0) != Some(id) || page.len() as u64 != size + more {
            return Err(Error::Database("a page is torn"));
        }
        Ok(page)
    }
}

/// Receives the key and the value of each entry.
type Take<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result<(), Error>;

const OUT_OF_BOUNDS: Error = Error::Database("a page refers to something beyond its bounds");

/// The byte offsets of the elements in a page.
fn elements(page: &[u8]) -> impl DoubleEndedIterator<Item = usize> + use<> {
    (1..=usize::from(u16_at(page, 10).unwrap_or(0))).map(|element| HEADER * element)
}

fn leaf(page: &[u8], take: Take) -> Result<(), Error> {
    for element in elements(page) {
        let number = |at| u32_at(page, element + at).map(|number| number as usize).ok_or(OUT_OF_BOUNDS);
        let key = element + number(4)?;
        let value = key + number(8)?;
        let end = value + number(12)?;
        let entry = page.get(key..value).zip(page.get(value..end)).ok_or(OUT_OF_BOUNDS)?;
        take(entry.0, entry.1)?;
    }
    Ok(())
}

fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    bytes.get(at..)?.first_chunk().copied().map(u16::from_le_bytes)
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    bytes.get(at..)?.first_chunk().copied().map(u32::from_le_bytes)
}

fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    bytes.get(at..)?.first_chunk().copied().map(u64::from_le_bytes)
}
