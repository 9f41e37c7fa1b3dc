//! Renders the traffic of apps as a table, with small SVG plots of the rate, the errors and the latency over time.

use std::cmp::Reverse;

use jiff::Timestamp;
use maud::{Markup, html};

use super::options::Options;
use super::table::table;
use crate::core::history::{Link, Trends};
use crate::core::output::view::{Cell, Tone};
use crate::core::trend::{Point, REMEMBERED, Trend};

const COLUMNS: [&str; 8] = ["namespace", "app", "kind", "peer", "errors since", "rate, 15 min", "errors", "p95"];
/// Height of a plot in SVG units. Its x coordinates are seconds relative to now, and so are negative.
const HEIGHT: f64 = 20.0;

/// Draws one bar for each point. The full height stands for the largest value, or for `least` if that is larger. The
/// line below the bars marks the periods that were measured.
fn plot(trend: &Trend, value: fn(&Point) -> Option<f64>, least: f64, now: Timestamp) -> Markup {
    let top = trend.points.iter().filter_map(value).fold(least, f64::max);
    let bars = |height: &dyn Fn(&Point) -> Option<f64>| {
        let bar = |point: &Point| {
            let [from, to] = [point.from, point.to].map(|time| time.duration_since(now).as_secs());
            Some(format!("M{from} {HEIGHT}v-{:.0}H{to}V{HEIGHT}", height(point)?.ceil()))
        };
        trend.points.iter().filter_map(bar).collect::<String>()
    };
    let seconds = REMEMBERED.as_secs();
    html! {
        svg.plot viewBox={ (-seconds) " 0 " (seconds) " " (HEIGHT) } preserveAspectRatio="none" aria-hidden="true" {
            path.read d=(bars(&|_| Some(1.0))) {}
            path d=(bars(&|point| Some(HEIGHT * value(point).filter(|value| *value > 0.0)? / top))) {}
        }
    }
}

/// The table of the trends that pass `filter`, with those that fail first.
pub fn draw(traffic: &Trends, filter: impl Fn(&Link, &Trend) -> bool, options: &Options, root: &str) -> Markup {
    let now = Timestamp::now();
    let mut wanted: Vec<_> = traffic.all.iter().filter(|(link, trend)| filter(link, trend)).collect();
    wanted.sort_by_key(|(_, trend)| Reverse(trend.errors.map(|run| run.goes_on(now))));
    let rows = wanted.iter().map(|((namespace, app_id, peer), trend)| {
        let name = [&peer.name].into_iter().chain(&peer.topic).filter(|name| !name.is_empty()).cloned();
        let name = Cell::or_none(name.reduce(|name, topic| format!("{name} / {topic}")));
        let since = trend.errors.map_or_else(Cell::none, |run| run.cell(now));
        let figures = trend.points.last().copied().unwrap_or_default().cells().map(|cell| {
            if trend.at(traffic.time).is_some() { cell } else { Cell::toned(format!("was {}", cell.text), Tone::Muted) }
        });
        let cells = [namespace.into(), Cell::app(namespace, app_id), peer.kind.word().into(), name, since];
        cells.into_iter().chain(figures).collect()
    });
    let plots = |row: usize, column: &str| match column {
        "rate, 15 min" => plot(wanted[row].1, |point| Some(point.rate), 0.0, now),
        "errors" => plot(wanted[row].1, |point| point.errors, 1.0, now),
        "p95" => plot(wanted[row].1, |point| point.p95_ms, 0.0, now),
        _ => html! {},
    };
    let none = match &traffic.unread {
        Some(reason) => format!("No rates are known, because the sidecars' metrics cannot be read: {reason}."),
        None if traffic.all.is_empty() => {
            "No rates are known yet. They need two readings with requests between them.".into()
        }
        None => "No such requests were measured.".into(),
    };
    html! { @if wanted.is_empty() { p.muted { (none) } } @else { (table(&COLUMNS, &rows.collect::<Vec<_>>(), &plots, options, root)) } }
}
