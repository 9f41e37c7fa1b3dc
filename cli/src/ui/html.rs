//! Renders the frame of every web page (menu, filters and footer), and renders output blocks (headings, notes and
//! tables) as HTML. The maud templates escape all text.

use jiff::Timestamp;
use maud::{DOCTYPE, Markup, html};

use super::cell::{advice, class};
use super::kept::{Latest, STALE};
use super::options::Options;
use super::table::table;
use crate::core::output::view::Block;
use crate::core::output::words::{printable, when};

/// The interval in seconds at which a page reloads itself.
const REFRESH: u8 = 15;
/// The interval in seconds at which a page reloads itself while some of its content has not been read yet.
const REFRESH_SOON: u8 = 2;
pub const NOT_FOUND: &str = "Not found";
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
    /// The namespace that the page shows; `None` for all.
    pub scope: Option<&'a str>,
    /// Whether the user cannot choose another namespace.
    pub is_fixed: bool,
    pub title: &'a str,
    pub options: &'a Options,
    /// When the page's data was read from the cluster.
    pub read: Option<Timestamp>,
    /// Whether some of the content has not been read from the cluster yet.
    pub is_pending: bool,
    /// Whether the content is read again only at the user's request. Such a page does not reload itself.
    pub is_snapshot: bool,
}

impl Frame<'_> {
    /// The seconds after which the page reloads itself, if it does.
    fn refresh(&self) -> Option<u8> {
        let is_still = self.options.paused || self.is_snapshot;
        if self.is_pending { Some(REFRESH_SOON) } else { (!is_still).then_some(REFRESH) }
            .filter(|_| !self.options.typing)
    }

    /// The form of the filter. A page that reloads itself only links to it, because a reload erases what is typed.
    fn filter(&self) -> Markup {
        let (options, namespace) = (self.options, self.scope.unwrap_or("All namespaces"));
        html! { @if self.refresh().is_some() {
            a.filter href={ (options.query()) "&typing=true" } { "Filter: " (printable(&options.q)) span.muted { (printable(namespace)) } }
        } @else { form role="search" {
            input type="search" name="q" value=(options.q) placeholder="Filter" aria-label="Filter" autofocus[options.typing];
            @if !self.is_fixed {
                input type="search" name="namespace" value=(options.namespace) placeholder=(namespace) aria-label="Namespace";
            }
            @if options.paused { input type="hidden" name="paused" value="true"; }
            button { "Show" }
        } } }
    }

    /// The toolbar beside the title: the filter form on the pages of the menu, the time at which the data was read, and
    /// a link to pause the reloading or to read a snapshot again.
    fn tools(&self, now: Timestamp) -> Markup {
        let options = self.options;
        let toggled = Options { paused: !options.paused, ..options.clone() }.query();
        html! {
            @if self.title == NOT_FOUND || MENU.iter().any(|(_, title)| *title == self.title) { (self.filter()) }
            span.muted {
                @if let Some(time) = self.read.filter(|_| self.is_snapshot) {
                    "Snapshot of " (time.strftime("%Y-%m-%d %H:%M:%S UTC")) " · "
                    a href={ (options.query()) "&again=true" } { "Read again" }
                } @else {
                    @if let Some(time) = self.read { "Read " (when(time, now)) ", at " (time.strftime("%H:%M:%S UTC")) " · " }
                    @if options.typing { a href=(options.query()) { "Close filter" } }
                    @else { a href=(toggled) { @if options.paused { "Resume refresh" } @else { "Pause refresh" } } }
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
                    @if let Some(seconds) = self.refresh() { meta http-equiv="refresh" content=(seconds); }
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

/// Renders the part of a page that comes from one reading, after a warning if that is stale or a newer one has failed.
pub fn part<T>(latest: &Latest<T>, content: impl FnOnce(&T) -> Markup) -> Markup {
    let (now, error) = (Timestamp::now(), latest.error.as_deref().map(printable));
    html! { @if let Some((value, time)) = latest.value.as_deref().zip(latest.time) {
        @if error.is_some() || now.duration_since(time) >= STALE {
            p.stale { "What follows was read " (when(time, now)) @if let Some(error) = error { "; since then: " (error) } "." }
        }
        (content(value))
    } @else if let Some(error) = error { p.bad { (error) } } @else { p.muted { "Reading the cluster …" } } }
}

pub fn blocks(blocks: &[Block], options: &Options, root: &str) -> Markup {
    html! { @for block in blocks { @match block {
        Block::Heading(title) => { h2 { (title) } }
        Block::Note(note) => { p class=[class(note.tone)] {
            @if note.text.starts_with("fix: ") { (advice(&note.text)) } @else { (printable(&note.text)) }
        } }
        Block::Table { columns, rows } => { (table(columns, rows, &|_, _| html! {}, options, root)) }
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
        let rows = vec![vec![Cell::app(text, text)]];
        let filter = Options { q: text.into(), namespace: text.into(), sort: text.into(), ..Options::default() };
        let note = Block::note(format!("fix: `kubectl {text}`, `a` and `helm b"));
        let content = blocks(
            &[note, Block::note("cause: `kubectl delete`"), Block::Table { columns: &["app"], rows }],
            &filter,
            "/s/",
        );
        assert!(content.0.contains("<code>kubectl &quot;&gt;&lt;script&gt;&amp;/</code>, `a` and `helm b<"));
        assert_eq!(content.0.matches("<code>").count(), 1);
        let (base, server, title, options, read) = ("/s/", "", text, &filter, None);
        let frame = Frame {
            base,
            server,
            scope: None,
            is_fixed: false,
            title,
            options,
            read,
            is_pending: false,
            is_snapshot: false,
        };
        let page = frame.around(&content, sample::now()).into_string();
        assert!(!page.contains("<script") && page.contains("%2F/%22%3E%3Cscript%3E%26%2F?namespace=%22"), "{page}");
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
