//! Decides which files can affect a test. A file is an input unless a rule here knows better.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::Result;
use programs::ours::workspace;

use super::needs::{Subject, Test};
use super::packages::Packages;
use super::snapshot::{CODE_BLOCKS, Snapshot};

/// The package of the runner and of the end-to-end tests.
const HARNESS: &str = "e2e";
/// The part of the harness that starts the unit tests.
const RUNNER: &str = "e2e/src/suite*";
const MANUAL: [&str; 6] =
    ["docs/*", "README.md*", "CHANGELOG.md*", "CONTRIBUTING.md*", "SECURITY.md*", "charts/dapr/README.md*"];
/// Settings of CI and of the linters, which some unit tests check, but no end-to-end test reads.
const LINTS: [&str; 6] = [".ci/*", ".github/*", "book.toml", "clippy.toml", "deny.toml", "rustfmt.toml"];

/// What a change of a file means for the result of a test.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Relevance {
    Irrelevant,
    /// The file belongs to a program that may run during the test, but is not its subject.
    Indirect,
    Input,
}

/// Patterns of paths, of which the first match decides. One `*` in a pattern stands for any text.
#[derive(Debug, Clone, Default)]
pub struct Inputs(Vec<(String, Relevance)>);

fn matches(pattern: &str, file: &str) -> bool {
    match pattern.split_once('*') {
        Some((start, end)) => file.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
        None => file == pattern,
    }
}

impl Inputs {
    /// Adds a rule for the files that no earlier rule matches.
    pub fn then(mut self, relevance: Relevance, patterns: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.0.extend(patterns.into_iter().map(|pattern| (pattern.into(), relevance)));
        self
    }

    pub fn relevance(&self, file: &str) -> Relevance {
        self.0.iter().find(|(pattern, _)| matches(pattern, file)).map_or(Relevance::Input, |(_, relevance)| *relevance)
    }
}

/// Returns a pattern for each of the folders.
fn below<'a>(folders: impl IntoIterator<Item = &'a str>, pattern: &str) -> Vec<String> {
    folders.into_iter().map(|folder| format!("{folder}/{pattern}")).collect()
}

/// The workspace's packages and Rust files, from which the inputs of each test follow.
pub struct Sources {
    pub packages: Packages,
    /// The text of each file of the end-to-end tests.
    scenarios: BTreeMap<String, String>,
    /// For each Rust file, the patterns of the pages that it names.
    named_pages: Vec<(String, String)>,
}

impl Sources {
    pub fn read(snapshot: &Snapshot) -> Result<Self> {
        let (mut scenarios, mut named_pages) = (BTreeMap::new(), Vec::new());
        for file in snapshot.files().filter(|file| matches("*.rs", file)) {
            let text = String::from_utf8_lossy(&fs::read(workspace().join(file)).unwrap_or_default()).into_owned();
            named_pages.extend(text.split('"').filter_map(page_pattern).map(|page| (file.to_owned(), page)));
            if file.starts_with("e2e/tests/") {
                scenarios.insert(file.to_owned(), text);
            }
        }
        Ok(Self { packages: Packages::of_workspace()?, scenarios, named_pages })
    }

    /// The inputs of the test programs of a package.
    pub fn of_unit_tests(&self, package: &str) -> Inputs {
        // The checks of the repository read the sources of other packages, and the whole manual.
        if package.starts_with("checks/") {
            return Inputs::default();
        }
        let mut compiled = below(self.packages.linked_into_tests_of(package), "src/*");
        compiled.push(format!("{package}/tests/*"));
        Inputs::default()
            .then(Relevance::Input, self.pages_named_in(&compiled))
            .then(Relevance::Irrelevant, MANUAL)
            .then(Relevance::Input, compiled)
            .then(Relevance::Input, [RUNNER])
            .then(Relevance::Irrelevant, below(self.packages.folders(), "src/*.rs"))
            .then(Relevance::Irrelevant, below(self.packages.folders(), "tests/*.rs"))
    }

    /// The inputs of the examples in the doc comments of all packages.
    pub fn of_examples(&self) -> Inputs {
        Inputs::default()
            .then(Relevance::Irrelevant, MANUAL)
            .then(Relevance::Irrelevant, below(self.packages.folders(), "tests/*.rs"))
    }

    /// The inputs of an end-to-end test.
    pub fn of(&self, test: &Test) -> Inputs {
        let linked_into = |subjects: &[Subject]| self.packages.linked_into(subjects.iter().map(|it| it.package()));
        let (subjects, modules) = (linked_into(test.needs.subjects), self.modules_of(test));
        let own: Vec<_> = modules.iter().flat_map(|module| files_of(module)).collect();
        let groups = modules.iter().filter_map(|module| Some(module.rsplit_once('/')?.0));
        let runs_unit_tests = test.needs.programs.iter().any(|program| program.has_tests());
        Inputs::default()
            .then(Relevance::Input, test.needs.pages.iter().map(|page| format!("{page}{CODE_BLOCKS}")))
            .then(Relevance::Input, self.pages_named_in(&own))
            .then(Relevance::Irrelevant, MANUAL.into_iter().chain(LINTS))
            .then(Relevance::Input, own)
            .then(Relevance::Input, below(subjects.iter().copied().filter(|_| runs_unit_tests), "tests/*"))
            // These files list the tests and their order, so each new file of tests changes them.
            .then(Relevance::Indirect, groups.clone().chain(["e2e/tests/main"]).map(|module| format!("{module}.rs")))
            .then(Relevance::Irrelevant, below(self.packages.folders(), "tests/*.rs"))
            // The files of a folder in `e2e/tests` share its manifests and other data.
            .then(Relevance::Input, below(groups, "*"))
            .then(Relevance::Irrelevant, ["e2e/tests/*"])
            .then(Relevance::Input, below(&subjects | &self.packages.linked_into_tests_of(HARNESS), "*"))
            .then(Relevance::Indirect, below(linked_into(Subject::ALL), "*"))
            .then(Relevance::Irrelevant, below(self.packages.folders(), "src/*.rs"))
    }

    fn pages_named_in(&self, patterns: &[String]) -> BTreeSet<&str> {
        let named = self.named_pages.iter().filter(|(file, _)| patterns.iter().any(|pattern| matches(pattern, file)));
        named.map(|(_, page)| page.as_str()).collect()
    }

    /// The module of a test and those that it imports, as paths such as `e2e/tests/plugin/compat_check`.
    fn modules_of(&self, test: &Test) -> BTreeSet<String> {
        let own = test.module.split("::").skip(1).fold("e2e/tests".to_owned(), |path, name| path + "/" + name);
        let (mut found, mut open) = (BTreeSet::new(), vec![own]);
        while let Some(module) = open.pop() {
            let patterns = files_of(&module);
            if !found.insert(module) {
                continue;
            }
            let texts = self.scenarios.iter().filter(|(file, _)| patterns.iter().any(|pattern| matches(pattern, file)));
            let words: BTreeSet<_> = texts.flat_map(|(_, text)| imported_words(text)).collect();
            let modules = self.scenarios.keys().filter_map(|file| file.strip_suffix(".rs"));
            let imported = modules.filter(|module| module.split('/').nth(3).is_some_and(|name| words.contains(name)));
            open.extend(imported.map(str::to_owned));
        }
        found
    }
}

/// The patterns of a module's file and of its submodules.
fn files_of(module: &str) -> [String; 2] {
    [format!("{module}.rs"), format!("{module}/*")]
}

/// The words of the statements that refer to other modules of the same program.
fn imported_words(text: &str) -> impl Iterator<Item = &str> {
    let paths = ["crate::", "super::"].into_iter().flat_map(|start| text.split(start).skip(1));
    let statements = paths.filter_map(|rest| rest.split(';').next());
    statements.flat_map(|statement| statement.split(|c: char| !c.is_alphanumeric() && c != '_'))
}

/// If a string literal is the path of a page, the start of one or a template for one, returns a pattern for these pages.
fn page_pattern(literal: &str) -> Option<String> {
    let path = literal.rsplit("../").next()?.split('{').next()?;
    (path == "docs" || MANUAL.iter().any(|pattern| matches(pattern, path))).then(|| format!("{path}*"))
}

#[cfg(test)]
mod tests;
