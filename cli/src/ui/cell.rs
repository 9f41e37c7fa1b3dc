//! The CSS class, the text and the link target of a cell, shared by HTML tables, notes and SVG pictures.

use maud::{Markup, html};

use super::options::Options;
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

/// Renders a fix. A command in backticks is set as code, which one click selects. Use it only for fixes: other texts
/// may quote users, whose text in backticks must not look like a suggested command.
pub fn advice(text: &str) -> Markup {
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

/// The namespace in the path of a page about one object, such as `apps/shop/cart`.
pub fn namespace_in(path: &[String]) -> Option<&String> {
    path.get(1).filter(|_| path.len() > 2)
}

/// Builds the URL of a page from the segments of its path, which are percent-encoded. `root` is the secret path prefix
/// of all pages, and ends with a slash. The namespace filter and the pause carry over from `options`. If a namespace is
/// selected, it changes to that of the linked object.
pub fn link(root: &str, path: &[String], options: &Options) -> String {
    let mut options = options.lasting();
    if let Some(namespace) = namespace_in(path).filter(|_| !options.namespace.is_empty()) {
        options.namespace.clone_from(namespace);
    }
    let path = path.iter().map(|part| escaped(part)).collect::<Vec<_>>().join("/");
    format!("{root}{path}{}", options.query().trim_end_matches('?'))
}
