//! Draws the steps of a workflow instance as an SVG timeline, with one horizontal bar per step.

use jiff::Timestamp;
use maud::{Markup, html};

use super::picture::short;
use crate::core::output::words::span;
use crate::core::workflow::Instance;
use crate::core::workflow::history::Kind;

/// Width of the area for the steps' names, in SVG pixels.
const LABELS: f64 = 240.0;
/// Width of the area for the bars, in SVG pixels.
const BARS: f64 = 700.0;
const ROW: usize = 22;
/// Min width of a bar, so that a step without a duration stays visible.
const NARROWEST: f64 = 4.0;

pub fn draw(instance: &Instance, now: Timestamp) -> Markup {
    let steps = instance.last_steps();
    let Some(first) = steps.iter().filter_map(|step| step.began).min() else { return html! {} };
    let ends = steps.iter().filter_map(|step| step.ended.or(step.began));
    let last = ends.chain((!instance.status.has_ended()).then_some(now)).max().unwrap_or(first);
    let length = last.duration_since(first);
    let x =
        |time: Timestamp| LABELS + BARS * time.duration_since(first).as_secs_f64() / length.as_secs_f64().max(0.001);
    let (width, height) = (LABELS + BARS + 2.0 * NARROWEST, ROW * (steps.len() + 1));
    html! {
        h2 { "Timeline" }
        div.picture { svg.timeline viewBox={ "0 0 " (width) " " (height) } width=(width) aria-label="Timeline of the steps" {
            text.detail x=(LABELS) y="12" { (first.strftime("%H:%M:%S UTC")) }
            text.detail x=(LABELS + BARS) y="12" text-anchor="end" { (span(length)) " later" }
            @for (at, step) in steps.iter().enumerate() {
                @let (from, to) = (x(step.began.unwrap_or(first)), x(step.ended.unwrap_or(last)));
                text x="0" y=(ROW * (at + 1) + 13) { (short(step.title().trim_start_matches("the "))) }
                rect.failed[step.error.is_some()].open[step.ended.is_none()].waits[matches!(step.kind, Kind::Timer | Kind::Wait)]
                    x=(format!("{from:.1}")) y=(ROW * (at + 1) + 2) width=(format!("{:.1}", (to - from).max(NARROWEST))) height="14" rx="2" {}
            }
        } }
    }
}
