//! Walks the paths given to `analyze`, and picks out the manifests, charts, kustomizations, templates and invalid
//! files. Scripts and Markdown pages are searched for commands that show whether a folder is for `dapr run`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use globset::GlobMatcher;

use super::files::{self, Error, name};
use crate::core::repository::kustomization::{self, Kustomization};
use crate::core::repository::{Layout, Manifest, clean, dapr_run};

pub const STDIN: &str = "-";
pub const CHART: &str = "Chart.yaml";
const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];
/// Max size in bytes of a script that is searched for `dapr run` and `kubectl apply` commands.
const MAX_SCRIPT: u64 = 1 << 20;

/// The result of the walk. In its maps, the keys are absolute paths, and the values are paths as the user gave them,
/// for messages.
#[derive(Default)]
pub struct Found {
    pub manifests: Vec<Manifest>,
    pub layout: Layout,
    /// The `Chart.yaml` of each Helm chart, by the chart's folder. Library charts are left out.
    pub charts: BTreeMap<PathBuf, PathBuf>,
    /// The file of each kustomization, by its folder.
    pub kustomizations: BTreeMap<PathBuf, PathBuf>,
    /// Files that are unrendered templates, and so cannot be analyzed as they are.
    pub templates: BTreeMap<PathBuf, PathBuf>,
    /// Files that are skipped because they are not valid YAML and do not mention `dapr.io`.
    pub invalid: Vec<PathBuf>,
    /// The errors of files and folders that could not be read or parsed, except for those in `templates` and `invalid`.
    pub errors: Vec<Error>,
    /// The `.dapr` folders that were skipped. Hidden folders are read only if the user names them.
    pub hidden: Vec<PathBuf>,
    /// Whether any Kubernetes object was seen, including those of kinds that no rule checks.
    pub has_objects: bool,
}

struct Walk<'a> {
    namespace: &'a str,
    excluded: &'a [GlobMatcher],
    seen: BTreeSet<PathBuf>,
    found: Found,
}

/// Walks `paths`, leaving out what matches `excluded`. Objects without a namespace get `namespace`.
pub fn find(paths: &[&PathBuf], excluded: &[GlobMatcher], namespace: &str) -> Result<Found, Error> {
    let mut walk = Walk { namespace, excluded, seen: BTreeSet::new(), found: Found::default() };
    for shown in paths {
        if !walk.is_due(shown)? {
            continue;
        }
        let added = walk.add_path(shown);
        walk.found.errors.extend(added.err());
    }
    walk.found
        .hidden
        .retain(|shown| absolute(shown).is_ok_and(|path| !walk.seen.iter().any(|seen| seen.starts_with(&path))));
    Ok(walk.found)
}

/// Makes a path absolute, and resolves `.` and `..`. The path `-` for standard input is returned unchanged.
pub fn absolute(path: &Path) -> Result<PathBuf, Error> {
    if path == Path::new(STDIN) {
        return Ok(path.to_owned());
    }
    std::path::absolute(path).map(|path| clean(&path)).map_err(|error| Error::Unreadable(name(path), error))
}

/// The chart's folder, if `path` is inside the `templates` folder of a Helm chart.
pub fn chart_of(path: &Path) -> Option<&Path> {
    let is_templates = |folder: &&Path| folder.ends_with("templates") && folder.with_file_name(CHART).is_file();
    path.ancestors().find(is_templates)?.parent()
}

impl Walk<'_> {
    /// Whether the path should be read, because it is neither excluded nor visited before. Marks it as visited.
    fn is_due(&mut self, shown: &Path) -> Result<bool, Error> {
        Ok(!self.excluded.iter().any(|glob| glob.is_match(shown)) && self.seen.insert(absolute(shown)?))
    }

    fn add_path(&mut self, shown: &Path) -> Result<(), Error> {
        if shown == Path::new(STDIN) {
            self.add_named(Path::new("stdin"), STDIN.into(), &files::text("stdin", io::stdin().lock())?)
        } else if shown.is_dir() {
            self.add_folder(shown)
        } else {
            self.add_named(shown, absolute(shown)?, &files::file_text(shown)?)
        }
    }

    /// Adds a file that the user named explicitly. If it cannot be parsed, that is an error: it is not skipped as a
    /// template or an invalid file.
    fn add_named(&mut self, shown: &Path, path: PathBuf, text: &str) -> Result<(), Error> {
        let parsed = files::parse(&name(shown), text, self.namespace)?;
        self.found.has_objects |= parsed.has_objects;
        self.found.manifests.push(Manifest { path, shown: shown.to_owned(), is_named: true, objects: parsed.objects });
        Ok(())
    }

    /// Adds a folder recursively. Skips hidden entries, `node_modules`, and symbolic links to folders.
    fn add_folder(&mut self, folder: &Path) -> Result<(), Error> {
        let entries = fs::read_dir(folder).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let mut entries = entries.map_err(|error| Error::Unreadable(name(folder), error))?;
        self.found.hidden.extend(entries.iter().map(fs::DirEntry::path).filter(|path| path.ends_with(".dapr")));
        entries.retain(|entry| {
            !entry.file_name().as_encoded_bytes().starts_with(b".") && entry.file_name() != "node_modules"
        });
        entries.sort_by_key(fs::DirEntry::file_name);
        for entry in entries {
            let (shown, file_name) = (entry.path(), entry.file_name());
            let is_data = kustomization::is_file_name(&file_name)
                || shown
                    .extension()
                    .is_some_and(|found| EXTENSIONS.iter().any(|known| found.eq_ignore_ascii_case(known)));
            if entry.file_type().is_ok_and(|found| found.is_dir()) {
                if self.is_due(&shown)? {
                    let added = self.add_folder(&shown);
                    self.found.errors.extend(added.err());
                }
            } else if is_data && shown.is_file() && self.is_due(&shown)? {
                let added = self.add_file(&absolute(folder)?, shown);
                self.found.errors.extend(added.err());
            } else if dapr_run::is_script(&file_name.to_string_lossy()) && self.is_due(&shown)? {
                self.add_script(&absolute(folder)?, &shown);
            }
        }
        Ok(())
    }

    /// Records the paths that a script passes to `dapr run` or `kubectl apply`. These are only hints, so a script that
    /// cannot be read is not an error.
    fn add_script(&mut self, folder: &Path, shown: &Path) {
        if shown.metadata().is_ok_and(|found| found.is_file() && found.len() <= MAX_SCRIPT)
            && let Ok(script) = files::file_text(shown)
        {
            self.found.layout.mentioned.extend(dapr_run::mentioned(folder, &script));
            self.found.layout.applied.extend(dapr_run::applied(folder, &script));
        }
    }

    fn add_file(&mut self, folder: &Path, shown: PathBuf) -> Result<(), Error> {
        let text = match files::file_text(&shown) {
            Err(Error::Unreadable(_, error))
                if error.kind() == io::ErrorKind::InvalidData
                    && fs::read(&shown).is_ok_and(|bytes| !mentions_dapr(&String::from_utf8_lossy(&bytes))) =>
            {
                self.found.invalid.push(shown);
                return Ok(());
            }
            text => text?,
        };
        let document = || files::first_document(&name(&shown), &text).unwrap_or_default();
        if shown.file_name().is_some_and(kustomization::is_file_name) {
            self.found.layout.kustomizations.insert(folder.to_owned(), Kustomization::new(folder, &document()));
            self.found.kustomizations.insert(folder.to_owned(), shown.clone());
        } else if shown.ends_with(CHART) && document()["type"] != "library" {
            self.found.charts.insert(folder.to_owned(), shown.clone());
        } else if dapr_run::may_name_paths(&text) {
            self.found.layout.given_to_daprd.extend(dapr_run::paths(folder, &document()));
        }
        let path = absolute(&shown)?;
        let is_template = text.contains("{{") && chart_of(&path).is_some();
        if !is_template && !text.contains("apiVersion") && !text.contains("dapr.io/v") {
            return Ok(());
        }
        let parsed = files::parse(&name(&shown), &text, self.namespace);
        self.found.has_objects |= parsed.as_ref().is_ok_and(|parsed| parsed.has_objects);
        match parsed {
            Ok(parsed) if !is_template => {
                self.found.manifests.push(Manifest { path, shown, is_named: false, objects: parsed.objects });
            }
            Err(error) if !is_template && !matches!(error, Error::Template(..)) => {
                if mentions_dapr(&text) {
                    return Err(error);
                }
                self.found.invalid.push(shown);
            }
            _ => drop(self.found.templates.insert(path, shown)),
        }
        Ok(())
    }
}

fn mentions_dapr(text: &str) -> bool {
    text.contains("dapr.io")
}
