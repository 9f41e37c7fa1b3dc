//! Blocks as HTML. The templates escape all text.

use jiff::Timestamp;
use maud::{DOCTYPE, Markup, html};
use serde::Deserialize;

use crate::cluster::escaped;
use crate::core::view::{Block, Cell, Tone};
use crate::core::words::printable;

/// Rows of a table on one page.
const ROWS: usize = 200;
/// The pages in the header, each with its path below the secret address.
const MENU: [(&str, &str); 7] = [
    ("", "Overview"),
    ("apps", "Apps"),
    ("resources", "Resources"),
    ("map", "Map"),
    ("actors", "Actors"),
    ("jobs", "Jobs"),
    ("certificates", "Certificates"),
];

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Filter {
    /// Words that a row must contain.
    q: String,
    /// Begins at 0.
    page: usize,
}

pub struct Frame<'a> {
    pub base: &'a str,
    pub server: &'a str,
    pub scope: Option<&'a str>,
    pub title: &'a str,
    pub filter: Option<&'a Filter>,
}

impl Filter {
    pub fn accepts(&self, texts: &[&str]) -> bool {
        self.q
            .split_whitespace()
            .all(|word| texts.iter().any(|text| text.to_lowercase().contains(&word.to_lowercase())))
    }
}

impl Frame<'_> {
    pub fn around(&self, content: &Markup, now: Timestamp) -> Markup {
        html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { (self.title) " · Dapr" }
                    link rel="stylesheet" href={ (self.base) "style.css" };
                    link rel="icon" href="data:,";
                }
                body {
                    header {
                        strong { "Dapr" }
                        nav { @for (path, title) in MENU {
                            a href={ (self.base) (path) } aria-current=[(title == self.title).then_some("page")] { (title) }
                        } }
                    }
                    main {
                        div.title {
                            h1 { (self.title) }
                            @if let Some(filter) = self.filter {
                                form role="search" {
                                    input type="search" name="q" value=(filter.q) placeholder="Filter" aria-label="Filter";
                                }
                            }
                        }
                        (content)
                    }
                    footer.muted {
                        (self.server) " · " (self.scope.unwrap_or("all namespaces")) " · read at " (now.strftime("%H:%M:%S UTC"))
                    }
                }
            }
        }
    }
}

fn class(tone: Tone) -> Option<&'static str> {
    match tone {
        Tone::Plain => None,
        Tone::Good => Some("good"),
        Tone::Warning => Some("warning"),
        Tone::Bad => Some("bad"),
        Tone::Muted => Some("muted"),
    }
}

/// `root`: the path of the overview.
pub fn app_link(root: &str, namespace: &str, app_id: &str) -> String {
    format!("{root}apps/{}/{}", escaped(namespace), escaped(app_id))
}

fn cell(cell: &Cell, root: &str) -> Markup {
    let text = printable(&cell.text);
    html! {
        td class=[class(cell.tone)] {
            @if let Some(namespace) = &cell.app_in { a href=(app_link(root, namespace, &cell.text)) { (text) } }
            @else if text.len() > 40 || (text.len() > 24 && text.contains(' ')) { span.long { (text) } }
            @else { (text) }
        }
    }
}

fn table(columns: &[&str], rows: &[Vec<Cell>], filter: Option<&Filter>, root: &str) -> Markup {
    let is_shown = |row: &'_ Vec<Cell>| {
        filter.is_none_or(|filter| filter.accepts(&row.iter().map(|cell| &*cell.text).collect::<Vec<_>>()))
    };
    let rows: Vec<_> = rows.iter().filter(|row| is_shown(row)).collect();
    let size = if filter.is_some() { ROWS } else { rows.len().max(1) };
    let last = rows.len().saturating_sub(1) / size;
    let page = filter.map_or(0, |filter| filter.page.min(last));
    let link = |page: usize| format!("?q={}&page={page}", escaped(filter.map_or("", |filter| &filter.q)));
    html! {
        @if let Some(shown) = rows.chunks(size).nth(page) {
            div.scroll { table {
                thead { tr { @for column in columns { th scope="col" { (column) } } } }
                tbody { @for row in shown { tr { @for one in *row { (cell(one, root)) } } } }
            } }
            @if last > 0 {
                p.pages {
                    (page * size + 1) " to " (page * size + shown.len()) " of " (rows.len())
                    @if page > 0 { a href=(link(page - 1)) { "Previous" } }
                    @if page < last { a href=(link(page + 1)) { "Next" } }
                }
            }
        } @else {
            p.muted { "No row matches the filter." }
        }
    }
}

/// With a filter, long tables have pages.
pub fn blocks(blocks: &[Block], filter: Option<&Filter>, root: &str) -> Markup {
    html! { @for block in blocks { @match block {
        Block::Heading(title) => { h2 { (title) } }
        Block::Note(note) => { p class=[class(note.tone)] { (printable(&note.text)) } }
        Block::Table { columns, rows } => { (table(columns, rows, filter, root)) }
    } } }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::sample;

    #[test]
    fn text_of_users_stays_text_also_in_links() {
        let text = "\"><script>&/";
        let rows = vec![vec![Cell::app("shop", text)]];
        let filter = Filter { q: text.into(), page: 0 };
        let content = blocks(&[Block::note(text), Block::Table { columns: &["app"], rows }], Some(&filter), "/s/");
        let frame = Frame { base: "/s/", server: "", scope: None, title: text, filter: Some(&filter) };
        let page = frame.around(&content, sample::now()).into_string();
        assert!(!page.contains("<script") && page.contains("href=\"/s/apps/shop/%22%3E%3Cscript%3E%26%2F\""), "{page}");
    }

    #[test]
    fn a_thousand_apps_are_filtered_and_come_in_pages() {
        let survey = sample::survey((0..1000).map(|at| sample::pod(&format!("pod-{at}"), &format!("app-{at:03}"))));
        let table = sample::apps(&survey).wide_view(sample::now());
        let page = |q: &str, page| blocks(&table, Some(&Filter { q: q.into(), page }), "/").into_string();
        let second = page("", 1);
        assert!(second.contains("201 to 400 of 1000") && second.contains(">app-200<") && !second.contains(">app-400<"));
        assert!(page("", usize::MAX).contains("801 to 1000 of 1000"));
        assert_eq!(page("SHOP app-77", 0).matches("<a ").count(), 10);
        assert!(page("nothing", 0).contains("No row matches"));
    }
}
