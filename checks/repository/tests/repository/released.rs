//! Every flag, variable, value, metric and alert that the manual of the last release shows is still in the manual, or
//! the changelog names it in an upgrade step. Other tests compare today's pages with the programs and the chart.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use crate::root;

const LAST_RELEASE: &str = "d72941c6";

/// The names in the first `columns` of a page's tables, each with the heading above it.
fn names(page: &str, columns: usize) -> BTreeSet<(&str, &str)> {
    let (mut heading, mut names) = ("", BTreeSet::new());
    for line in page.lines() {
        heading = line.strip_prefix("## ").unwrap_or(heading);
        let cells = line.strip_prefix('|').into_iter().flat_map(|row| row.split('|').take(columns));
        let quoted = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));
        // A metric may get further labels.
        names.extend(quoted.map(|name| (heading, name.split_once('{').map_or(name, |(metric, _)| metric))));
        names.extend(line.trim_start().strip_prefix("- alert: ").map(|alert| ("", alert)));
    }
    names
}

#[test]
fn what_the_last_release_shows_exists_or_has_an_upgrade_step() {
    let changelog = fs::read_to_string(root().join("CHANGELOG.md")).expect("a file");
    let steps = changelog.split("\n**").nth(1).filter(|part| part.starts_with("Before you upgrade")).unwrap_or("");
    for (file, columns) in [
        ("docs/flags.md", 2),
        ("docs/values.md", 1),
        ("docs/metrics.md", 1),
        ("charts/dapr/files/alerts.yaml", 0),
        ("charts/dapr/files/app-alerts.yaml", 0),
    ] {
        let shown = Command::new("git").args(["show", &format!("{LAST_RELEASE}:{file}")]).current_dir(root()).output();
        let then = String::from_utf8(shown.expect("git runs").stdout).expect("UTF-8");
        let now = fs::read_to_string(root().join(file)).expect("a file");
        let (then, now) = (names(&then, columns), names(&now, columns));
        assert!(!then.is_empty(), "{file} of {LAST_RELEASE} shows no names; a shallow clone lacks that commit");
        let gone: Vec<_> = then.difference(&now).filter(|(_, name)| !steps.contains(&format!("{name}`"))).collect();
        assert!(gone.is_empty(), "{file} has lost {gone:#?}");
    }
}
