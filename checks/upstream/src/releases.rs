//! The releases of upstream that this project has reviewed, and the notes of later ones.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use programs::command;
use regex::Regex;
use serde_json::Value;

use crate::checkout::{Checkout, Names, matches};

const LIST: &str = "charts/dapr/files/safe-sidecars.yaml";

/// Major version, minor version and patch.
pub type Version = [u32; 3];

/// `None` for a pre-release.
fn version(text: &str) -> Option<Version> {
    text.split('.').map(|number| number.parse().ok()).collect::<Option<Vec<_>>>()?.try_into().ok()
}

/// The newest reviewed patch of each minor version.
pub fn reviewed() -> Result<Vec<Version>> {
    let text = std::fs::read_to_string(programs::ours::workspace().join(LIST)).context(LIST)?;
    let list: Value = serde_yaml::from_str(&text).context(LIST)?;
    let newest = &list["newest"];
    let patches = newest.as_array().and_then(|all| all.iter().map(|patch| version(patch.as_str()?)).collect());
    patches.with_context(|| format!("{LIST}: newest is {newest}; allowed is a list of versions such as 1.19.0"))
}

/// Downloads the Go module of a release, and returns its folder.
pub fn sources(release: &str) -> Result<PathBuf> {
    let module = format!("github.com/dapr/dapr@v{release}");
    let go = |arguments: &[&str]| {
        command::output(Command::new("go").args(arguments).arg(&module).current_dir(std::env::temp_dir()))
    };
    // Go also reports an error after a download if the module needs a newer Go, which reading its files does not.
    let download = go(&["mod", "download"]);
    let folder = go(&["list", "-m", "-f", "{{.Dir}}"]).unwrap_or_default();
    if folder.trim().is_empty() {
        download?;
    }
    ensure!(!folder.trim().is_empty(), "Go names no folder for {module}");
    Ok(folder.trim().into())
}

/// The notes of later patches of the `reviewed` ones, and of later minor versions.
fn newer_notes(of: &Checkout, reviewed: &[Version]) -> Result<BTreeMap<Version, (String, String)>> {
    let is_newer = |found: &Version| {
        let mut older = reviewed.iter().filter(|known| *known < found);
        older.clone().count() == reviewed.len() || older.any(|known| known[..2] == found[..2])
    };
    let notes = of.files("docs/release_notes", ".md")?.into_iter().filter_map(|(path, text)| {
        let name = path.rsplit_once("/v")?.1.strip_suffix(".md")?;
        Some((version(name).filter(is_newer)?, (name.to_owned(), text)))
    });
    Ok(notes.collect())
}

pub(crate) fn unread_notes(of: &Checkout, reviewed: &[Version]) -> Result<Names> {
    Ok(newer_notes(of, reviewed)?.into_values().map(|(name, _)| format!("docs/release_notes/v{name}.md")).collect())
}

/// Each heading once, with the releases that have it.
pub(crate) fn security_headings(of: &Checkout, reviewed: &[Version]) -> Result<Names> {
    let (security, mut releases) = (Regex::new("(?i)security|vulnerab|CVE-|GHSA-")?, BTreeMap::<_, Vec<_>>::new());
    for (name, text) in newer_notes(of, reviewed)?.into_values() {
        for heading in matches(&text, r"(?m)^#+ +(.*\S)")?.into_iter().filter(|heading| security.is_match(heading)) {
            releases.entry(heading).or_default().push(name.clone());
        }
    }
    Ok(releases.into_iter().map(|(heading, releases)| format!("{heading} ({})", releases.join(", "))).collect())
}
