//! The colour and the link of a cell, in tables and in pictures.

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

/// `root`: the path of the overview.
pub fn link(root: &str, parts: &[impl AsRef<str>]) -> String {
    root.to_owned() + &parts.iter().map(|part| escaped(part.as_ref())).collect::<Vec<_>>().join("/")
}
