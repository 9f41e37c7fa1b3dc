//! Draws the map of a namespace as SVG. It has three columns of boxes, for Components, apps and topics, with lines for
//! who uses what and arrows for calls between apps.

use maud::{Markup, html};

use super::cell::{class, link};
use crate::core::graph::{Graph, Node};
use crate::core::output::words::{count, printable};

/// Width of a box. All lengths here are in SVG pixels.
const WIDTH: usize = 230;
const HEIGHT: usize = 42;
/// Horizontal space between two columns.
const GAP: usize = 150;
/// Vertical space per box in the longest column.
const ROW: usize = 52;
/// Space above the boxes, for the column titles.
const TOP: usize = 28;
/// Max number of characters that fit into a box.
const LETTERS: usize = 28;

/// The layout of one column. Its boxes are spread evenly over the height of the picture.
#[derive(Clone, Copy)]
struct Column {
    left: usize,
    nodes: usize,
    height: usize,
}

impl Column {
    /// The y coordinate of the centre of the box with the index `at`.
    fn middle(self, at: usize) -> usize {
        TOP + self.height * (2 * at + 1) / (2 * self.nodes)
    }

    /// Draws the box with the index `at`, with `name` on its first line and `detail` on its second.
    fn node(self, at: usize, name: &str, detail: &str) -> Markup {
        let (x, y) = (self.left + 12, self.middle(at));
        html! {
            title { (printable(name)) }
            rect x=(self.left) y=(y - HEIGHT / 2) width=(WIDTH) height=(HEIGHT) rx="7" {}
            text x=(x) y=(y - 3) { (short(name)) }
            text.detail x=(x) y=(y + 13) { (short(detail)) }
        }
    }

    /// Draws this column's Components or topics, each with lines to its apps in the column `apps`. `page` returns the
    /// URL to which a box links.
    fn resources(self, nodes: &[Node], apps: Self, page: impl Fn(&Node) -> String) -> Markup {
        let (from, to) =
            if self.left < apps.left { (self.left + WIDTH, apps.left) } else { (self.left, apps.left + WIDTH) };
        let bend = from.midpoint(to);
        let line = |a: usize, b: usize| format!("M{from} {a}C{bend} {a} {bend} {b} {to} {b}");
        html! { @for (at, node) in nodes.iter().enumerate() {
            @let detail = if node.has_error { format!("error · {}", node.detail) } else { node.detail.clone() };
            g.resource.faulty[node.has_error].shared[node.is_for_all] {
                a href=(page(node)) { (self.node(at, &node.name, &detail)) }
                @for app in &node.apps { path.used[node.users.contains_key(app)].fails[node.users.get(app) == Some(&true)]
                    d=(line(self.middle(at), apps.middle(*app))) {} }
            }
        } }
    }

    /// Draws a call between two apps, given by their indexes, as a curved arrow on the right side of the column.
    fn call(self, (from, to): (usize, usize), title: &str, has_failed: bool) -> Markup {
        let (x, a, b) = (self.left + WIDTH, self.middle(from) + 12, self.middle(to) - 12);
        let bend = x + (40 + 12 * from.abs_diff(to)).min(GAP);
        html! {
            g.call.faulty[has_failed] {
                title { (title) }
                path d={ "M" (x) " " (a) "C" (bend) " " (a) " " (bend) " " (b) " " (x + 8) " " (b) } {}
                polygon points={ (x) "," (b) " " (x + 9) "," (b - 4) " " (x + 9) "," (b + 4) } {}
            }
        }
    }
}

/// Escapes the control characters in a label, and shortens it with an ellipsis so that it fits into a box.
pub fn short(text: &str) -> String {
    let text = printable(text);
    if text.chars().count() > LETTERS { text.chars().take(LETTERS - 1).chain(['…']).collect() } else { text.into() }
}

/// Draws the whole map. `root` is the secret path prefix of all pages, for the links.
pub fn draw(graph: &Graph, namespace: &str, root: &str) -> Markup {
    let sizes = [graph.components.len(), graph.apps.len(), graph.topics.len()];
    let height = ROW * sizes.into_iter().max().unwrap_or_default();
    let [components, apps, topics] =
        [0, 1, 2].map(|at| Column { left: 1 + at * (WIDTH + GAP), nodes: sizes[at], height });
    let width = topics.left + WIDTH + 1;
    let component = |name: &str| link(root, &["resources", namespace, "Component", name]);
    html! {
        div.picture { svg viewBox={ "0 0 " (width) " " (TOP + height) } width=(width) aria-label="Components, apps and topics" {
            @for (column, title) in [(components, "Components"), (apps, "Apps"), (topics, "Subscribed topics")] {
                @if column.nodes > 0 { text.detail x=(column.left) y="16" { (title) } }
            }
            (components.resources(&graph.components, apps, |node| component(&node.name)))
            (topics.resources(&graph.topics, apps, |node| component(&node.detail)))
            @for ((from, to), (requests, errors, fails)) in &graph.calls {
                @let title = format!("{} to {}: {requests} calls, {errors} errors", graph.apps[*from].0, graph.apps[*to].0);
                (apps.call((*from, *to), &printable(&title), *fails))
            }
            @for (at, (app_id, health)) in graph.apps.iter().enumerate() {
                @let health = health.cell();
                a class={ "app " (class(health.tone).unwrap_or_default()) } href=(link(root, &["apps", namespace, app_id])) {
                    (apps.node(at, app_id, &health.text))
                }
            }
        } }
        @if graph.more_apps > 0 { p.warning { "Not drawn: " (count(graph.more_apps, "more app")) ". Use the filter." } }
    }
}
