//! The documentation: links lead to files and headings that exist, log messages and metrics are those of the code,
//! and figures agree with their source.

use std::fs;
use std::path::Path;

use crate::{files, root};

/// The anchor that GitHub gives to a heading.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    text.chars().filter(|c| c.is_alphanumeric() || matches!(c, '-' | '_')).collect()
}

/// Returns why `link` in a file of `folder` is broken, or `None`.
fn broken(folder: &Path, file: &Path, link: &str) -> Option<String> {
    let (path, fragment) = link.split_once('#').unwrap_or((link, ""));
    let target = if path.is_empty() { file.to_owned() } else { folder.join(path) };
    if !target.exists() {
        return Some(format!("{}: {link}: no such file", file.display()));
    }
    if fragment.is_empty() {
        return None;
    }
    let text = fs::read_to_string(&target).expect("an anchor belongs to a text");
    let has_heading = text.lines().any(|line| line.starts_with('#') && anchor(line) == fragment);
    (!has_heading).then(|| format!("{}: {link}: no such heading", file.display()))
}

#[test]
fn links_between_pages_lead_to_files_and_headings_that_exist() {
    let mut all_broken = Vec::new();
    for (file, text) in files(&root(), &["md"]) {
        let links = text.split("](").skip(1).filter_map(|rest| rest.split_once(')')).map(|(link, _)| link);
        let local = links.filter(|link| !link.contains("://"));
        let folder = file.parent().expect("a file lies in a folder");
        all_broken.extend(local.filter_map(|link| broken(folder, &file, link)));
    }
    assert!(all_broken.is_empty(), "{}", all_broken.join("\n"));
}

#[test]
fn comments_that_name_a_page_name_one_that_exists() {
    let mut all_broken = Vec::new();
    for (file, text) in files(&root(), &["rs", "proto", "toml"]) {
        for word in comments(&file, &text).flat_map(|comment| comment.split(['`', ' ', '(', ')', ',', '<', '>'])) {
            if word.starts_with("docs/") && word.contains(".md") {
                all_broken.extend(broken(&root(), &file, word.trim_end_matches(['.', ':', ';'])));
            }
        }
    }
    assert!(all_broken.is_empty(), "{}", all_broken.join("\n"));
}

fn comments<'a>(file: &Path, text: &'a str) -> impl Iterator<Item = &'a str> {
    let mark = if file.extension().is_some_and(|extension| extension == "toml") { "#" } else { "//" };
    text.lines().filter_map(move |line| Some(&line[line.find(mark)?..]))
}

#[test]
fn log_messages_in_the_documentation_are_those_of_the_code() {
    let joined = |text: String| text.split("\\\n").map(str::trim_start).collect::<String>();
    let is_test = |file: &Path| file.components().any(|part| part.as_os_str() == "tests");
    let sources = files(&root(), &["rs"]).into_iter().filter(|(file, _)| !is_test(file));
    let code: String = sources.map(|(_, text)| joined(text)).collect();
    let mut unknown = Vec::new();
    for (file, text) in files(&root().join("docs"), &["md"]) {
        let tables = text.split("\n| the log says |").skip(1).filter_map(|rest| rest.split("\n\n").next());
        for row in tables.flat_map(|table| table.lines().skip(2)) {
            let cell = row.split('|').nth(1).unwrap_or_default();
            let messages = cell.split('`').skip(1).step_by(2);
            let missing = messages.filter(|message| !code.contains(&format!("\"{message}\"")));
            unknown.extend(missing.map(|message| format!("{}: {message}", file.display())));
        }
    }
    assert!(unknown.is_empty(), "no service logs this:\n{}", unknown.join("\n"));
}

fn read(file: &str) -> String {
    fs::read_to_string(root().join(file)).expect("a file of the repository")
}

/// The rows of the first table after a heading, without its head.
fn rows<'a>(page: &'a str, heading: &str) -> Vec<&'a str> {
    let (_, section) = page.split_once(&format!("\n{heading}\n")).expect("the heading");
    let is_row = |line: &&str| line.starts_with('|');
    section.lines().skip_while(|line| !is_row(line)).take_while(is_row).skip(2).collect()
}

#[test]
fn the_figures_of_the_readme_are_rows_of_the_benchmarks() {
    let (readme, source) = (read("README.md"), read("docs/performance.md"));
    let figures = rows(&readme, "## Performance");
    assert_eq!(figures.len(), 4, "{figures:?}");
    for figure in figures {
        assert!(source.lines().any(|row| row == figure), "docs/performance.md has no row {figure}");
    }
}

#[test]
fn every_recorded_metric_is_documented() {
    let page = read("docs/metrics.md");
    let common = page.split("\n## ").next().unwrap_or_default();
    let mut missing = Vec::new();
    for service in ["operator", "sentry", "injector", "placement"] {
        let prefix = format!("dapr_{service}_");
        let own = rows(&page, &format!("## `{prefix}`")).concat();
        let documented: Vec<&str> = own.split(['`', '{']).chain(common.split(['`', '{'])).collect();
        let recorded = read(&format!("{service}/tests/golden/metrics.txt"));
        let types = recorded.lines().filter_map(|line| line.trim_start_matches("# TYPE ").split_once(' '));
        let names = types.filter(|(_, kind)| ["counter", "gauge", "histogram"].contains(kind)).map(|(name, _)| name);
        let names: Vec<&str> = names.collect();
        assert!(!names.is_empty(), "{service} has no recorded metric");
        let unknown = names.into_iter().filter(|name| !documented.contains(&name.trim_start_matches(&prefix)));
        missing.extend(unknown.map(str::to_owned));
    }
    assert!(missing.is_empty(), "docs/metrics.md lacks {missing:#?}");
}
