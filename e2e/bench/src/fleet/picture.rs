//! Draws the memory of both control planes against the number of sidecars, as SVG.

use crate::quantiles::count_of;
use crate::report::{Unit, grouped};

/// The plot within the picture of 720 × 340.
const LEFT: f64 = 90.0;
const WIDTH: f64 = 440.0;
const BOTTOM: f64 = 280.0;
const HEIGHT: f64 = 220.0;
const MIB: f64 = 1_048_576.0;
/// The name and the colour of each line.
const LINES: [(&str, &str); 3] =
    [("upstream", "#b45309"), ("this project", "#1d4ed8"), ("with oneReplicaPerSidecar", "#047857")];
const INK: &str = "#333";

fn text(x: f64, y: f64, anchor: &str, colour: &str, words: &str) -> String {
    format!(r#"<text x="{x:.0}" y="{y:.0}" text-anchor="{anchor}" fill="{colour}">{words}</text>"#)
}

/// `memory`: the bytes of each of the [`LINES`], by ascending numbers of sidecars.
pub fn draw(memory: &[(usize, [Option<f64>; 3])]) -> String {
    let highest = memory.iter().flat_map(|(_, bytes)| *bytes).flatten().fold(MIB, f64::max);
    let widest = count_of(memory.last().map_or(1, |(size, _)| (*size).max(1)) as u64);
    let x = |size: usize| LEFT + WIDTH * count_of(size as u64) / widest;
    let y = |bytes: f64| BOTTOM - HEIGHT * bytes / highest;
    let mut parts = vec![
        r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 720 340" width="720" font-family="sans-serif" font-size="13">"#.into(),
        r#"<rect width="720" height="340" fill="white"/>"#.into(),
        text(LEFT, 30.0, "start", INK, "Resident memory of the whole control plane"),
        text(LEFT + WIDTH / 2.0, BOTTOM + 45.0, "middle", INK, "idle sidecars"),
    ];
    let step = 10_f64.powf((highest / MIB).log10().floor()) * MIB;
    for bytes in (0..10).map(|line| f64::from(line) * step).filter(|bytes| *bytes <= highest) {
        parts.push(format!(r##"<path d="M{LEFT} {:.0}h{WIDTH}" stroke="#ddd"/>"##, y(bytes)));
        parts.push(text(LEFT - 10.0, y(bytes) + 4.0, "end", INK, &format!("{} MiB", Unit::Count.show(bytes / MIB))));
    }
    let sizes = memory.iter().map(|(size, _)| *size).filter(|size| *size > 0);
    parts.extend(sizes.map(|size| text(x(size), BOTTOM + 20.0, "middle", INK, &grouped(size))));
    for (side, (name, colour)) in LINES.into_iter().enumerate() {
        let points: Vec<_> = memory.iter().filter_map(|(size, bytes)| Some((x(*size), bytes[side]?))).collect();
        let Some(&(end, last)) = points.last() else { continue };
        let path = points.iter().map(|(x, bytes)| format!("{x:.0},{:.0}", y(*bytes))).collect::<Vec<_>>().join(" ");
        parts.push(format!(r#"<polyline points="{path}" fill="none" stroke="{colour}" stroke-width="2"/>"#));
        let dot =
            |(x, bytes): (f64, f64)| format!(r#"<circle cx="{x:.0}" cy="{:.0}" r="3" fill="{colour}"/>"#, y(bytes));
        parts.extend(points.into_iter().map(dot));
        parts.push(text(end + 12.0, y(last) - 3.0, "start", colour, name));
        parts.push(text(end + 12.0, y(last) + 13.0, "start", colour, &Unit::Bytes.show(last)));
    }
    parts.join("\n") + "\n</svg>\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_axes_are_linear_and_begin_at_zero() {
        let picture =
            draw(&[(1000, [Some(200.0 * MIB), None, None]), (4000, [Some(400.0 * MIB), Some(100.0 * MIB), None])]);
        assert!(picture.contains(r#"points="200,170 530,60""#) && picture.contains(r#"points="530,225""#), "{picture}");
    }
}
