//! The table of annotations in `docs/injector.md` is generated from the code.

use std::fmt::Write as _;

use injector::core::annotations::{ALL, Annotation, RETIRED};

const BEGIN: &str = "<!-- Generated from crates/rules/src/sidecar/annotations.rs by `make golden`. -->\n";
const END: &str = "<!-- End of what is generated. -->\n";

fn row(table: &mut String, annotation: &Annotation) {
    let name = annotation.key.trim_start_matches("dapr.io/");
    let code = |text: &str| if text.is_empty() { String::new() } else { format!("`{text}`") };
    let since = if annotation.since.is_empty() { String::new() } else { format!(" ({})", annotation.since) };
    let (value_type, default, flag) = (annotation.value_type.name(), code(annotation.default), code(annotation.flag));
    writeln!(table, "| `{name}` | {value_type} | {default} | {flag}{since} | {} |", annotation.doc).unwrap();
}

fn generated() -> String {
    let mut text =
        "| `dapr.io/…` | Value | Default | Flag of daprd (since) | Meaning |\n|---|---|---|---|---|\n".to_owned();
    for annotation in ALL {
        row(&mut text, annotation);
    }
    let retired = RETIRED.iter().map(|(old, new)| match new {
        Some(new) => format!("`{old}` (now `{}`)", new.key),
        None => format!("`{old}`"),
    });
    writeln!(text, "\nNo longer honoured: {}.", retired.collect::<Vec<_>>().join(", ")).unwrap();
    text
}

#[test]
fn the_page_lists_every_annotation() {
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/injector.md")).unwrap();
    let (before, rest) = page.split_once(BEGIN).unwrap();
    let (_, after) = rest.split_once(END).unwrap();
    let page = format!("{before}{BEGIN}{}{END}{after}", generated());
    testkit::golden(env!("CARGO_MANIFEST_DIR"), "../docs/injector.md", &page);
}
