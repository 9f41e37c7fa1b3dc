//! Renders the frame of every web page (menu, filters and footer), and renders output blocks (headings, notes and
//! tables) as HTML. The maud templates escape all text.

use jiff::Timestamp;
use maud::{DOCTYPE, Markup, html};

use super::cell::class;
use super::options::Options;
use super::table::table;
use crate::core::output::view::Block;
use crate::core::output::words::printable;

/// The interval in seconds at which a page reloads itself.
const REFRESH: u8 = 30;
/// The navigation menu: the path of each page, relative to the secret base path, and its title.
const MENU: [(&str, &str); 9] = [
    ("", "Overview"),
    ("apps", "Apps"),
    ("workflows", "Workflows"),
    ("resources", "Resources"),
    ("map", "Map"),
    ("actors", "Actors"),
    ("jobs", "Jobs"),
    ("events", "Events"),
    ("certificates", "Certificates"),
];

pub struct Frame<'a> {
    /// The secret path prefix of all pages.
    pub base: &'a str,
    /// The URL of the API server, which the footer shows.
    pub server: &'a str,
    /// The namespace to which the pages are restricted; `None` if they may show all.
    pub scope: Option<&'a str>,
    pub title: &'a str,
    pub options: &'a Options,
    /// For a page that shows a cached snapshot, the time at which that was read. Such a page does not reload itself.
    pub snapshot: Option<Timestamp>,
}

impl Frame<'_> {
    /// The toolbar beside the title: the filter form on the pages of the menu, the time at which the data was read, and
    /// a link to pause the reloading or to read a snapshot again.
    fn tools(&self, now: Timestamp) -> Markup {
        let options = self.options;
        let toggled = Options { paused: !options.paused, ..options.clone() }.query();
        html! {
            @if MENU.iter().any(|(_, title)| *title == self.title) {
                form role="search" {
                    input type="search" name="q" value=(options.q) placeholder="Filter" aria-label="Filter";
                    @if self.scope.is_none() {
                        input type="search" name="namespace" value=(options.namespace) placeholder="All namespaces" aria-label="Namespace";
                    }
                    @if options.paused { input type="hidden" name="paused" value="true"; }
                    button { "Show" }
                }
            }
            span.muted {
                @if let Some(time) = self.snapshot {
                    "Snapshot of " (time.strftime("%Y-%m-%d %H:%M:%S UTC")) " · "
                    a href={ (options.query()) "&again=true" } { "Read again" }
                } @else {
                    "Read at " (now.strftime("%H:%M:%S UTC")) " · "
                    a href=(toggled) { @if options.paused { "Resume refresh" } @else { "Pause refresh" } }
                }
            }
        }
    }

    /// The complete HTML document, with `content` inside the frame.
    pub fn around(&self, content: &Markup, now: Timestamp) -> Markup {
        let lasting = self.options.lasting().query();
        html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    @if !self.options.paused && self.snapshot.is_none() { meta http-equiv="refresh" content=(REFRESH); }
                    title { (self.title) " · Dapr" }
                    link rel="stylesheet" href={ (self.base) "style.css" };
                    link rel="icon" href="data:,";
                }
                body {
                    header {
                        strong { "Dapr" }
                        nav { @for (path, title) in MENU {
                            a href={ (self.base) (path) (lasting) } aria-current=[(title == self.title).then_some("page")] { (title) }
                        } }
                    }
                    main {
                        div.title { h1 { (printable(self.title)) } (self.tools(now)) }
                        (content)
                    }
                    footer.muted { (self.server) @if let Some(scope) = self.scope { " · " (scope) } }
                }
            }
        }
    }
}

pub fn blocks(blocks: &[Block], options: &Options, root: &str) -> Markup {
    html! { @for block in blocks { @match block {
        Block::Heading(title) => { h2 { (title) } }
        Block::Note(note) => { p class=[class(note.tone)] { (printable(&note.text)) } }
        Block::Table { columns, rows } => { (table(columns, rows, options, root)) }
    } } }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::output::view::Cell;
    use crate::core::sample;

    #[test]
    fn text_of_users_stays_text_also_in_links() {
        let text = "\"><script>&/";
        let rows = vec![vec![Cell::app("shop", text)]];
        let filter = Options { q: text.into(), namespace: text.into(), sort: text.into(), ..Options::default() };
        let content = blocks(&[Block::note(text), Block::Table { columns: &["app"], rows }], &filter, "/s/");
        let frame = Frame { base: "/s/", server: "", scope: None, title: text, options: &filter, snapshot: None };
        let page = frame.around(&content, sample::now()).into_string();
        assert!(!page.contains("<script") && page.contains("href=\"/s/apps/shop/%22%3E%3Cscript%3E%26%2F\""), "{page}");
    }

    #[test]
    fn a_thousand_apps_are_filtered_and_come_in_pages() {
        let survey = sample::survey((0..1000).map(|at| sample::pod(&format!("pod-{at}"), &format!("app-{at:03}"))));
        let table = sample::apps(&survey).wide_view(sample::now());
        let page =
            |q: &str, page| blocks(&table, &Options { q: q.into(), page, ..Options::default() }, "/").into_string();
        let second = page("", 1);
        assert!(second.contains("201 to 400 of 1000") && second.contains(">app-200<") && !second.contains(">app-400<"));
        assert!(page("", usize::MAX).contains("801 to 1000 of 1000"));
        assert_eq!(page("SHOP app-77", 0).matches("href=\"/apps/").count(), 10);
        assert!(page("nothing", 0).contains("No row matches"));
    }
}
