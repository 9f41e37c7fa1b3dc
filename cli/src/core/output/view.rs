//! The output of a command as a list of blocks: headings, tables and notes. The terminal and the web pages render the
//! same blocks, and this module has the renderer for the terminal.

use std::fmt::Write as _;

use super::words::printable;

/// The meaning of a text, which determines its colour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tone {
    #[default]
    Plain,
    Good,
    Warning,
    Bad,
    Muted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Colours {
    On,
    Off,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cell {
    pub text: String,
    pub tone: Tone,
    /// The path segments of the web page to which the cell links; empty if it has no link.
    pub link: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Block {
    Heading(String),
    Table { columns: &'static [&'static str], rows: Vec<Vec<Cell>> },
    Note(Cell),
}

impl<T: Into<String>> From<T> for Cell {
    fn from(text: T) -> Self {
        Self::toned(text, Tone::Plain)
    }
}

impl Cell {
    pub fn toned(text: impl Into<String>, tone: Tone) -> Self {
        Self { text: text.into(), tone, link: Vec::new() }
    }

    /// The placeholder `-`, for a value that does not apply or is not known.
    pub fn none() -> Self {
        Self::toned("-", Tone::Muted)
    }

    pub fn or_none(text: Option<impl Into<String>>) -> Self {
        text.map_or_else(Self::none, Self::from)
    }

    pub fn app(namespace: &str, app_id: &str) -> Self {
        Self::from(app_id).linked(&["apps", namespace, app_id])
    }

    pub fn linked(self, path: &[&str]) -> Self {
        Self { link: path.iter().map(|part| (*part).into()).collect(), ..self }
    }
}

impl Block {
    /// A table with these rows, or a note with the text `if_empty` if there are none.
    pub fn table(columns: &'static [&'static str], rows: impl IntoIterator<Item = Vec<Cell>>, if_empty: &str) -> Self {
        let rows: Vec<_> = rows.into_iter().collect();
        if rows.is_empty() { Self::note(if_empty) } else { Self::Table { columns, rows } }
    }

    pub fn note(text: impl Into<String>) -> Self {
        Self::Note(Cell::toned(text, Tone::Muted))
    }

    pub fn warning(text: impl Into<String>) -> Self {
        Self::Note(Cell::toned(text, Tone::Warning))
    }
}

impl Colours {
    pub fn paint(self, text: &str, tone: Tone) -> String {
        let text = printable(text);
        let code = match (self, tone) {
            (Self::Off, _) | (_, Tone::Plain) => return text.into_owned(),
            (_, Tone::Good) => 32,
            (_, Tone::Warning) => 33,
            (_, Tone::Bad) => 31,
            (_, Tone::Muted) => 2,
        };
        format!("\u{1b}[{code}m{text}\u{1b}[0m")
    }
}

/// Renders blocks as text for a terminal. Blocks that follow a heading are indented.
pub fn text(blocks: &[Block], colours: Colours) -> String {
    let (mut out, mut indent) = (String::new(), "");
    for block in blocks {
        let lines = match block {
            Block::Heading(title) => {
                let _ = writeln!(out, "{}{}:", if out.is_empty() { "" } else { "\n" }, printable(title));
                indent = "  ";
                continue;
            }
            Block::Note(note) => vec![colours.paint(&note.text, note.tone)],
            Block::Table { columns, rows } => table(columns, rows, colours),
        };
        for line in lines {
            let _ = writeln!(out, "{indent}{}", line.trim_end());
        }
    }
    out
}

fn table(columns: &[&str], rows: &[Vec<Cell>], colours: Colours) -> Vec<String> {
    let head: Vec<Cell> = columns.iter().map(|name| name.to_uppercase().into()).collect();
    let all = || std::iter::once(&head).chain(rows);
    let width = |cell: &Cell| printable(&cell.text).chars().count();
    let widest = |column: usize| all().map(|row| width(&row[column])).max().unwrap_or_default();
    let widths: Vec<usize> = (0..columns.len()).map(widest).collect();
    let padded =
        |(cell, room): (&Cell, &usize)| colours.paint(&cell.text, cell.tone) + &" ".repeat(room - width(cell) + 3);
    all().map(|row| row.iter().zip(&widths).map(padded).collect()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_also_with_escaped_text() {
        let rows = [vec!["a\tb".into(), Cell::toned("x", Tone::Bad)], vec!["é".into(), Cell::none()]];
        let blocks = [Block::Heading("Jobs".into()), Block::table(&["id", "due"], rows, "")];
        assert_eq!(text(&blocks, Colours::Off), "Jobs:\n  ID     DUE\n  a\\tb   x\n  é      -\n");
        assert!(text(&blocks, Colours::On).contains("a\\tb   \u{1b}[31mx\u{1b}[0m\n"));
    }
}
