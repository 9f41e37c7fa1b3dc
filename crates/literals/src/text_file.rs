//! Reads text as editors and shells save it.

use std::io::{self, Read};

use encoding_rs_io::DecodeReaderBytesBuilder;

/// Reads UTF-8, or UTF-16 with a byte order mark, as PowerShell writes it. Fails for other bytes.
pub fn read(source: impl Read) -> io::Result<String> {
    let text = io::read_to_string(DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(source))?;
    // Joined files have further marks at the start of their lines.
    Ok(text.replace("\n\u{feff}", "\n"))
}
