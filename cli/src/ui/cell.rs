//! The CSS class and the link target of a cell, shared by HTML tables and SVG pictures.

use crate::collection::escaped;
use crate::core::output::view::Tone;

pub fn class(tone: Tone) -> Option<&'static str> {
    match tone {
        Tone::Plain => None,
        Tone::Good => Some("good"),
        Tone::Warning => Some("warning"),
        Tone::Bad => Some("bad"),
        Tone::Muted => Some("muted"),
    }
}

/// Builds the URL path of a page from its segments, which are percent-encoded. `root` is the secret path prefix of all
/// pages, and ends with a slash.
pub fn link(root: &str, parts: &[impl AsRef<str>]) -> String {
    root.to_owned() + &parts.iter().map(|part| escaped(part.as_ref())).collect::<Vec<_>>().join("/")
}
