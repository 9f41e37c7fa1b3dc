//! Reads the files of a repository.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use regex::Regex;
use walkdir::WalkDir;

pub type Names = BTreeSet<String>;

pub struct Checkout(pub PathBuf);

impl Checkout {
    /// Path and text of the files below `folder` whose paths have this end, without tests. There must be one, so that
    /// code that has moved does not look like code without news.
    pub fn files(&self, folder: &str, end: &str) -> Result<Vec<(String, String)>> {
        let (folder, mut found) = (self.0.join(folder), Vec::new());
        let is_test = |name: &str| ["tests", "tests.rs"].contains(&name) || name.ends_with("_test.go");
        for entry in WalkDir::new(&folder).into_iter().filter_entry(|it| !is_test(&it.file_name().to_string_lossy())) {
            let entry = entry?;
            let path = entry.path().display().to_string();
            if path.ends_with(end) && !entry.file_type().is_dir() {
                let bytes = std::fs::read(&path).with_context(|| format!("read {path}"))?;
                found.push((path, String::from_utf8_lossy(&bytes).trim_start_matches('\u{feff}').to_owned()));
            }
        }
        ensure!(!found.is_empty(), "{} has no file *{end}", folder.display());
        Ok(found)
    }

    /// The same as one text.
    pub fn text(&self, folder: &str, end: &str) -> Result<String> {
        Ok(self.files(folder, end)?.into_iter().map(|(_, text)| text).collect())
    }

    /// The first group of each match in the Go files below `folder`. There must be one.
    pub fn in_go(&self, folder: &str, pattern: &str) -> Result<Names> {
        let found = matches(&self.text(folder, ".go")?, pattern)?;
        ensure!(!found.is_empty(), "nothing in {} matches {pattern}", self.0.join(folder).display());
        Ok(found)
    }
}

pub fn matches(text: &str, pattern: &str) -> Result<Names> {
    Ok(Regex::new(pattern)?.captures_iter(text).filter_map(|found| Some(found.get(1)?.as_str().to_owned())).collect())
}
