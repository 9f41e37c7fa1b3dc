//! Reads text as editors and shells save it.

use std::io::{self, Error, ErrorKind, Read};

use encoding_rs_io::DecodeReaderBytesBuilder;

/// Max size of one file in MiB.
pub const MAX_MIB: u64 = 64;

/// Reads UTF-8, or UTF-16 with a byte order mark, as PowerShell writes it. Fails for other bytes, and for too many.
pub fn read(source: impl Read) -> io::Result<String> {
    let mut limited = source.take((MAX_MIB << 20) + 1);
    let decoded = DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(&mut limited);
    match io::read_to_string(decoded) {
        _ if limited.limit() == 0 => Err(Error::other(format!("the file is larger than {MAX_MIB} MiB; split it"))),
        Err(error) if error.kind() == ErrorKind::InvalidData => Err(Error::new(error.kind(), "save it as UTF-8 text")),
        // Joined files have further marks at the start of their lines.
        text => Ok(text?.split_inclusive('\n').map(|line| line.trim_start_matches('\u{feff}')).collect()),
    }
}
