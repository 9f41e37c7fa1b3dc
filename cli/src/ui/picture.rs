//! Draws the map of a namespace as SVG. It has three columns of boxes, for Components, apps and their other peers, with
//! lines for who uses what and arrows for calls between apps.

use maud::{Markup, html};

use super::cell::{class, link};
use super::options::Options;
use crate::core::graph::{Graph, Line, Node};
use crate::core::health::AppHealth;
use crate::core::output::view::Tone;
use crate::core::output::words::{count, printable};
use crate::core::trend::Point;

/// Width of a box. All lengths here are in SVG pixels.
const WIDTH: usize = 240;
const HEIGHT: usize = 42;
/// Horizontal space between two columns.
const GAP: usize = 260;
/// Vertical space per box in the longest column.
const ROW: usize = 60;
/// Space above the boxes, for the column titles.
const TOP: usize = 28;
/// Max number of characters that fit into a box.
const LETTERS: usize = 30;
/// The width and the height that a label needs.
const LABEL: (usize, usize) = (GAP / 2, 14);

/// Builds the URL of a page from the segments of its path.
type Link<'a> = dyn Fn(&[String]) -> String + 'a;

/// The labels of the lines, each with its centre. They are drawn last, so that no line covers them.
#[derive(Default)]
struct Labels(Vec<(Point, usize, usize)>);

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

    /// Draws the box with the index `at`, with `name` on its first line, `detail` on its second, and a tooltip.
    fn node(self, at: usize, name: &str, detail: &str, tip: &str) -> Markup {
        let (x, y) = (self.left + 12, self.middle(at));
        html! {
            title { (printable(tip)) }
            rect x=(self.left) y=(y - HEIGHT / 2) width=(WIDTH) height=(HEIGHT) rx="7" {}
            text x=(x) y=(y - 3) { (short(name)) }
            text.detail x=(x) y=(y + 13) { (short(detail)) }
        }
    }

    /// Draws an app with its health, and with the reason of its first fault or note.
    fn app(self, at: usize, app: &AppHealth, link: &Link<'_>) -> Markup {
        let (health, cause) = (app.health.cell(), app.causes.first());
        let is_noted = cause.is_some_and(|cause| !cause.is_fault);
        let detail = cause.map(|cause| format!("{} · {}", if is_noted { "note" } else { &health.text }, cause.reason));
        let tone = if is_noted && health.tone == Tone::Good { Tone::Warning } else { health.tone };
        html! {
            a.app.noted[is_noted].(class(tone).unwrap_or_default()) href=(link(&["apps", &app.namespace, &app.app_id].map(Into::into))) {
                (self.node(at, &app.app_id, &detail.unwrap_or(health.text), cause.map_or(&app.app_id, |it| &it.message)))
            }
        }
    }

    /// Draws this column's Components or peers, each with lines to its apps in the column `apps`.
    fn resources(self, nodes: &[Node], apps: Self, link: &Link<'_>, labels: &mut Labels) -> Markup {
        let (from, to) =
            if self.left < apps.left { (self.left + WIDTH, apps.left) } else { (self.left, apps.left + WIDTH) };
        let bend = from.midpoint(to);
        let line = |a: usize, b: usize| format!("M{from} {a}C{bend} {a} {bend} {b} {to} {b}");
        for (at, node) in nodes.iter().enumerate() {
            for (app, used) in &node.users {
                labels.add(*used, (3 * from + to) / 4, (7 * self.middle(at) + apps.middle(*app)) / 8);
            }
        }
        html! { @for (at, node) in nodes.iter().enumerate() {
            @let detail = if node.has_error { format!("error · {}", node.detail) } else { node.detail.clone() };
            g.resource.faulty[node.has_error].shared[node.is_for_all] {
                a href=[(!node.link.is_empty()).then(|| link(&node.link))] { (self.node(at, &node.name, &detail, &node.name)) }
                @for app in &node.apps {
                    @let (used, a, b) = (node.users.get(app), self.middle(at), apps.middle(*app));
                    path.used[used.is_some()].errors[used.is_some_and(|it| it.has_errors)].fails[used.is_some_and(|it| it.fails)] d=(line(a, b)) {}
                }
            }
        } }
    }

    /// Draws a call between two apps, given by their indexes, as a curved arrow on the right side of the column.
    fn call(self, (from, to): (usize, usize), title: &str, line: Line, labels: &mut Labels) -> Markup {
        let (x, a, b) = (self.left + WIDTH, self.middle(from) + 12, self.middle(to) - 12);
        let bend = x + (60 + 16 * from.abs_diff(to)).min(GAP / 2);
        labels.add(line, x + GAP / 4, a.midpoint(b));
        html! {
            g.call.errors[line.has_errors].faulty[line.fails] {
                title { (title) }
                path d={ "M" (x) " " (a) "C" (bend) " " (a) " " (bend) " " (b) " " (x + 8) " " (b) } {}
                polygon points={ (x) "," (b) " " (x + 9) "," (b - 4) " " (x + 9) "," (b + 4) } {}
            }
        }
    }
}

impl Labels {
    /// Adds the label of a line that has traffic now, at this point or at the first free one below it.
    fn add(&mut self, line: Line, x: usize, mut y: usize) {
        while self.0.iter().any(|(_, left, top)| left.abs_diff(x) < LABEL.0 && top.abs_diff(y) < LABEL.1) {
            y += 1;
        }
        self.0.extend(line.present.filter(|it| it.rate > 0.0).map(|point| (point, x, y)));
    }

    /// Draws the rate, any errors and the latency of each line.
    fn draw(&self) -> Markup {
        html! { @for (point, x, y) in &self.0 { @let [rate, errors, p95] = point.cells();
            text.label x=(x) y=(y + 4) {
                (rate.text)
                @if errors.tone == Tone::Bad { " · " tspan { (errors.text) } }
                @if p95.tone != Tone::Muted { " · " (p95.text) }
            }
        } }
    }
}

/// Escapes the control characters in a label, and shortens it with an ellipsis so that it fits into a box.
pub fn short(text: &str) -> String {
    let text = printable(text);
    if text.chars().count() > LETTERS { text.chars().take(LETTERS - 1).chain(['…']).collect() } else { text.into() }
}

/// Draws the whole map. `root` is the secret path prefix of all pages, for the links.
pub fn draw(graph: &Graph<'_>, options: &Options, root: &str) -> Markup {
    let (link, labels) = (&|path: &[String]| link(root, path, options), &mut Labels::default());
    let sizes = [graph.components.len(), graph.apps.len(), graph.peers.len()];
    let height = ROW * sizes.into_iter().max().unwrap_or_default();
    let [components, apps, peers] =
        [0, 1, 2].map(|at| Column { left: 1 + at * (WIDTH + GAP), nodes: sizes[at], height });
    let width = peers.left + WIDTH + 1;
    html! {
        div.picture { svg viewBox={ "0 0 " (width) " " (TOP + height) } width=(width) aria-label="Components, apps and their peers" {
            @for (column, title) in [(components, "Components"), (apps, "Apps"), (peers, "Topics and other peers")] {
                @if column.nodes > 0 { text.detail x=(column.left) y="16" { (title) } }
            }
            (components.resources(&graph.components, apps, link, labels))
            (peers.resources(&graph.peers, apps, link, labels))
            @for ((from, to), line) in &graph.calls {
                @let title = format!("{} calls {}", graph.apps[*from].app_id, graph.apps[*to].app_id);
                (apps.call((*from, *to), &printable(&title), *line, labels))
            }
            @for (at, app) in graph.apps.iter().enumerate() { (apps.app(at, app, link)) }
            (labels.draw())
        } }
        @if graph.more_apps > 0 { p.warning { "Not drawn: " (count(graph.more_apps, "more app")) ". Use the filter." } }
    }
}
