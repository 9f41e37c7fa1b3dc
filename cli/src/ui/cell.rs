//! The CSS class, the text and the link target of a cell, shared by HTML tables, notes and SVG pictures.

use maud::{Markup, html};

use crate::core::output::view::Tone;
use crate::core::output::words::escaped;
use crate::core::output::words::printable;

pub fn class(tone: Tone) -> Option<&'static str> {
    match tone {
        Tone::Plain => None,
        Tone::Good => Some("good"),
        Tone::Warning => Some("warning"),
        Tone::Bad => Some("bad"),
        Tone::Muted => Some("muted"),
    }
}

/// Renders a text. A command in backticks is set as code, which one click selects.
pub fn prose(text: &str) -> Markup {
    let text = printable(text);
    let parts: Vec<_> = text.split('`').collect();
    let is_command = |part: &str| ["kubectl ", "helm ", "dapr "].iter().any(|program| part.starts_with(program));
    html! { @for (at, part) in parts.iter().enumerate() {
        @if at % 2 == 0 { (part) }
        @else if at + 1 == parts.len() { "`" (part) }
        @else if is_command(part) { code { (part) } }
        @else { "`" (part) "`" }
    } }
}

/// Builds the URL path of a page from its segments, which are percent-encoded. `root` is the secret path prefix of all
/// pages, and ends with a slash.
pub fn link(root: &str, parts: &[impl AsRef<str>]) -> String {
    root.to_owned() + &parts.iter().map(|part| escaped(part.as_ref())).collect::<Vec<_>>().join("/")
}
