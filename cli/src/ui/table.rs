//! Renders a table as HTML, with the filter, sort order and page that the URL's query selects.

use maud::{Markup, html};

use super::cell::{advice, class, link, namespace_in};
use super::options::Options;
use crate::core::output::view::Cell;
use crate::core::output::words::printable;

/// Max number of table rows on one page.
const ROWS: usize = 200;
/// The suffixes of durations, each with its length in milliseconds.
const UNITS: [(&str, u64); 5] = [("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)];

/// Returns what is drawn before the text of a cell, given the index of its row and the name of its column.
type Plot<'a> = dyn Fn(usize, &str) -> Markup + 'a;

/// The sort key of a cell's text, for natural ordering: numbers and durations compare by value, so `9` sorts before
/// `10`, and `90s` before `2m`.
fn order(text: &str) -> Vec<(String, u64)> {
    let (mut key, mut rest) = (Vec::new(), text);
    while !rest.is_empty() {
        let (words, tail) = rest.split_at(rest.find(|c: char| c.is_ascii_digit()).unwrap_or(rest.len()));
        let (digits, tail) = tail.split_at(tail.find(|c: char| !c.is_ascii_digit()).unwrap_or(tail.len()));
        let unit = UNITS.into_iter().find(|(unit, _)| tail.split(' ').next() == Some(unit));
        let (unit, length) = unit.unwrap_or(("", 1));
        key.push((words.to_lowercase(), digits.parse::<u64>().unwrap_or_default().saturating_mul(length)));
        rest = &tail[unit.len()..];
    }
    key
}

/// Renders one cell. It carries its column's name in `data-column`, which the style sheet shows beside the value on a
/// narrow screen.
fn cell(cell: &Cell, column: &str, plot: &Markup, options: &Options, root: &str) -> Markup {
    let text = if column == "fix" {
        advice(&cell.text)
    } else {
        html! { (printable(&cell.text)) }
    };
    let length = cell.text.len();
    let is_long = length > 40 || (length > 32 && cell.text.contains(' '));
    let narrowed = || Options { namespace: cell.text.clone(), page: 0, ..options.clone() }.query();
    let page = (!cell.link.is_empty())
        .then(|| link(root, &cell.link, options))
        .or_else(|| (column == "namespace").then(narrowed));
    html! {
        td class=[class(cell.tone)] data-column=(column) {
            (plot)
            @if let Some(page) = page { a.long[is_long] href=(page) { (text) } }
            @else if is_long { span.long { (text) } }
            @else { (text) }
        }
    }
}

fn head(column: &str, options: &Options) -> Markup {
    let is_sorted = options.sort == column;
    let sorted =
        Options { sort: column.into(), descending: is_sorted && !options.descending, page: 0, ..options.clone() };
    let direction = is_sorted.then_some(if options.descending { "descending" } else { "ascending" });
    html! { th scope="col" aria-sort=[direction] { a href=(sorted.query()) { (column) } } }
}

/// The namespace that a row is about: the one in its column `namespace`, or else that of the first page it links to.
fn namespace<'a>(columns: &[&str], row: &'a [Cell]) -> Option<&'a String> {
    let named = columns.iter().position(|column| *column == "namespace").map(|at| &row[at].text);
    named.or_else(|| row.iter().find_map(|cell| namespace_in(&cell.link)))
}

pub fn table(columns: &[&str], rows: &[Vec<Cell>], plot: &Plot<'_>, options: &Options, root: &str) -> Markup {
    let is_shown = |row: &[Cell]| {
        (options.namespace.is_empty() || namespace(columns, row).is_none_or(|it| *it == options.namespace))
            && options.accepts(&row.iter().map(|cell| &*cell.text).collect::<Vec<_>>())
    };
    let mut rows: Vec<_> = rows.iter().enumerate().filter(|(_, row)| is_shown(row)).collect();
    if let Some(column) = columns.iter().position(|column| *column == options.sort) {
        rows.sort_by_cached_key(|(_, row)| order(&row[column].text));
        if options.descending {
            rows.reverse();
        }
    }
    let last = rows.len().saturating_sub(1) / ROWS;
    let page = options.page.min(last);
    let turned = |page: usize| Options { page, ..options.clone() }.query();
    html! {
        @if let Some(shown) = rows.chunks(ROWS).nth(page) {
            div.scroll { table {
                thead { tr { @for column in columns { (head(column, options)) } } }
                tbody { @for (at, row) in shown { tr {
                    @for (one, column) in row.iter().zip(columns) { (cell(one, column, &plot(*at, column), options, root)) }
                } } }
            } }
            @if last > 0 {
                p.pages {
                    (page * ROWS + 1) " to " (page * ROWS + shown.len()) " of " (rows.len())
                    @if page > 0 { a href=(turned(page - 1)) { "Previous" } }
                    @if page < last { a href=(turned(page + 1)) { "Next" } }
                }
            }
        } @else {
            p.muted { @if options.q.is_empty() { "None in this namespace." } @else { "No row matches the filter." } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_times_are_sorted_by_their_values() {
        for texts in
            [["app-2", "App-10", "b"], ["119s ago", "2m ago", "2d ago"], ["down for 900ms", "down for 5s", "healthy"]]
        {
            assert!(texts.map(order).is_sorted_by(|a, b| a < b), "{texts:?}");
        }
    }
}
