//! The container format of a backup, which splits a byte stream into compressed frames with checksums.
//!
//! The file begins with [`MAGIC`] and the format version. Each frame consists of the length of its body, an XXH3
//! checksum of the body that is seeded with the frame's sequence number, and the body, which is one LZ4 block. Numbers
//! are big-endian.

use std::io::{self, Read, Write};

use lz4_flex::block;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const MAGIC: &[u8] = b"Dapr scheduler backup\n";
const FORMAT: u32 = 1;
/// Maximum size of a frame's data before compression, in bytes.
const FRAME: usize = 256 << 10;
/// Maximum size of a frame's body after compression, in bytes. It allows for LZ4 expanding incompressible data.
const MAX_BODY: usize = FRAME + FRAME / 8;

/// Why a backup cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("the file is not a backup of the scheduler")]
    Foreign,
    #[error("the backup has format {0}, and this release reads format {FORMAT}: use a later one")]
    Newer(u32),
    #[error("the backup is incomplete: it ends after {0} bytes")]
    Truncated(u64),
    #[error("the backup is corrupt within its first {within} bytes: {fault}")]
    Damaged { within: u64, fault: String },
    #[error(transparent)]
    Io(#[from] io::Error),
}

pub struct FrameWriter<W> {
    output: W,
    frame: Vec<u8>,
    number: u64,
}

impl<W: Write> FrameWriter<W> {
    pub fn begin(mut output: W) -> io::Result<Self> {
        output.write_all(&[MAGIC, &FORMAT.to_be_bytes()].concat())?;
        Ok(Self { output, frame: Vec::with_capacity(FRAME), number: 0 })
    }
}

impl<W: Write> Write for FrameWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.frame.len() == FRAME {
            self.flush()?;
        }
        let taken = bytes.len().min(FRAME - self.frame.len());
        self.frame.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    /// Compresses and writes the current frame, and starts a new one.
    fn flush(&mut self) -> io::Result<()> {
        let body = block::compress(&self.frame);
        let length = u32::try_from(body.len()).map_err(io::Error::other)?;
        let checksum = xxh3_64_with_seed(&body, self.number);
        self.output.write_all(&[&length.to_be_bytes()[..], &checksum.to_be_bytes(), &body].concat())?;
        self.frame.clear();
        self.number += 1;
        self.output.flush()
    }
}

/// Reads the byte stream back from the frames. It returns no data of a frame before that frame's checksum is verified.
pub struct FrameReader<R> {
    input: R,
    /// Bytes that were read from `input`.
    position: u64,
    frame: Vec<u8>,
    /// Bytes of `frame` that were returned.
    taken: usize,
    number: u64,
}

impl<R: Read> FrameReader<R> {
    pub fn begin(input: R) -> Result<Self, FileError> {
        let mut reader = Self { input, position: 0, frame: Vec::new(), taken: 0, number: 0 };
        if !MAGIC.starts_with(&reader.read_up_to(MAGIC.len())?) {
            return Err(FileError::Foreign);
        }
        match u32::from_be_bytes(reader.read_array()?) {
            FORMAT => Ok(reader),
            0 => Err(reader.damaged("there is no format 0")),
            newer => Err(FileError::Newer(newer)),
        }
    }

    pub fn damaged(&self, fault: impl Into<String>) -> FileError {
        FileError::Damaged { within: self.position, fault: fault.into() }
    }

    /// Gives the next `length` bytes to `receive`, piece by piece.
    pub fn take(&mut self, mut length: usize, mut receive: impl FnMut(&[u8])) -> Result<(), FileError> {
        while length > 0 {
            if self.taken == self.frame.len() {
                self.next_frame()?;
            }
            let piece = length.min(self.frame.len() - self.taken);
            receive(&self.frame[self.taken..][..piece]);
            (self.taken, length) = (self.taken + piece, length - piece);
        }
        Ok(())
    }

    pub fn fill(&mut self, buffer: &mut [u8]) -> Result<(), FileError> {
        let mut filled = 0;
        self.take(buffer.len(), |piece| {
            buffer[filled..][..piece.len()].copy_from_slice(piece);
            filled += piece.len();
        })
    }

    /// Checks that the input is exhausted, and fails if any data is left.
    pub fn end(&mut self) -> Result<(), FileError> {
        let is_at_end = self.taken == self.frame.len() && self.read_up_to(1)?.is_empty();
        if is_at_end { Ok(()) } else { Err(self.damaged("there is trailing data")) }
    }

    fn next_frame(&mut self) -> Result<(), FileError> {
        let length = u32::from_be_bytes(self.read_array()?) as usize;
        if length > MAX_BODY {
            return Err(self.damaged(format!("a frame has {length} bytes, allowed are {MAX_BODY}")));
        }
        let checksum = u64::from_be_bytes(self.read_array()?);
        let body = self.read_up_to(length)?;
        if body.len() < length {
            return Err(FileError::Truncated(self.position));
        }
        if xxh3_64_with_seed(&body, self.number) != checksum {
            return Err(self.damaged("a checksum is wrong"));
        }
        self.frame.resize(FRAME, 0);
        let length = block::decompress_into(&body, &mut self.frame).map_err(|error| self.damaged(error.to_string()))?;
        self.frame.truncate(length);
        (self.taken, self.number) = (0, self.number + 1);
        Ok(())
    }

    fn read_array<const N: usize>(&mut self) -> Result<[u8; N], FileError> {
        self.read_up_to(N)?.try_into().map_err(|_| FileError::Truncated(self.position))
    }

    /// Reads `length` raw bytes from the input, or fewer if it ends first.
    fn read_up_to(&mut self, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(length);
        self.position += self.input.by_ref().take(length as u64).read_to_end(&mut bytes)? as u64;
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file with one frame for each text.
    fn framed(texts: &[&[u8]]) -> Vec<u8> {
        let mut writer = FrameWriter::begin(Vec::new()).expect("memory");
        for text in texts {
            writer.write_all(text).and_then(|()| writer.flush()).expect("memory");
        }
        writer.output
    }

    fn read(file: &[u8], length: usize) -> Result<Vec<u8>, FileError> {
        let (mut reader, mut bytes) = (FrameReader::begin(file)?, vec![0; length]);
        reader.fill(&mut bytes)?;
        reader.end().map(|()| bytes)
    }

    #[test]
    fn bytes_that_cannot_be_compressed_fit_into_frames() {
        let noise: Vec<u8> = (0..2 * FRAME as u64).map(|seed| xxh3_64_with_seed(&[], seed).to_be_bytes()[0]).collect();
        assert!(read(&framed(&[&noise]), noise.len()).expect("it is intact") == noise);
    }

    #[test]
    fn frames_in_another_order_are_damaged() {
        let (file, header) = (framed(&[b"a", b"b"]), framed(&[]));
        let (first, second) = file[header.len()..].split_at((file.len() - header.len()) / 2);
        assert_eq!(read(&file, 2).expect("it is intact"), b"ab");
        let error = read(&[&header, second, first].concat(), 2).expect_err("they are swapped");
        assert!(error.to_string().ends_with("a checksum is wrong"), "{error}");
    }

    #[test]
    fn a_long_frame_is_refused_before_it_is_read() {
        let error = read(&[framed(&[]), vec![0xff; 4]].concat(), 1).expect_err("it is too long");
        assert!(error.to_string().ends_with("a frame has 4294967295 bytes, allowed are 294912"), "{error}");
    }
}
