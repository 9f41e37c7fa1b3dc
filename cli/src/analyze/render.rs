//! Renders Helm charts and Kustomize overlays for `analyze --render`. Their author is not trusted, so rendering may not
//! run plugins, download anything, or follow symbolic links to unrelated files.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Component, Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, Result, anyhow, ensure};
use literals::text_file::MAX_MIB;
use rules::{Object, Origin, Positions};

use super::files::{self, name};
use super::program::Program;
use crate::core::repository::kustomization::{self, FILE_NAMES};

/// Runs `helm template` on the chart in `folder`, and returns the YAML. `values` holds the contents of the `--values`
/// files.
pub fn chart(folder: &Path, values: &[String], namespace: &str, deadline: Instant) -> Result<String> {
    let folder = fs::canonicalize(folder)?;
    refuse_links(&folder, &folder)?;
    let mut helm = Program::new("helm", "template")?;
    let plugins = helm.folder().join("plugins");
    // Validation is skipped because the chart's values schema may refer to other schemas by URL, which Helm would
    // download.
    helm.command.args(["--skip-schema-validation", "--namespace", namespace, "release"]).arg(folder);
    helm.command.env("HELM_PLUGINS", plugins);
    for (at, text) in values.iter().enumerate() {
        let file = format!("values-{at}.yaml");
        fs::write(helm.folder().join(&file), text)?;
        helm.command.args(["--values", &file]);
    }
    helm.output(deadline)
}

/// Fails if a symbolic link below `folder` points outside of `chart`. Helm follows links, so a template could print the
/// target file.
fn refuse_links(chart: &Path, folder: &Path) -> Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let (path, file_type) = (entry.path(), entry.file_type()?);
        if file_type.is_dir() {
            refuse_links(chart, &path)?;
        } else if file_type.is_symlink() {
            let is_inside = fs::canonicalize(&path).is_ok_and(|target| target.starts_with(chart));
            ensure!(is_inside, "the link {} leads out of the chart", name(&path));
        }
    }
    Ok(())
}

/// Runs `kubectl kustomize` on the overlay in `folder`, and returns the YAML.
///
/// Kustomize has no flag that forbids downloads. So it runs on a temporary copy of the files, in which each
/// kustomization has been checked for URLs and plugins, and is written back exactly as the check parsed it.
pub fn overlay(folder: &Path, deadline: Instant) -> Result<String> {
    let folder = fs::canonicalize(folder)?;
    let mut kubectl = Program::new("kubectl", "kustomize")?;
    let mut copy = Mirror { root: kubectl.folder().join("copy"), seen: BTreeSet::new(), bytes: 0 };
    let mut open = vec![folder.clone()];
    while let Some(folder) = open.pop() {
        open.extend(copy.add_kustomization(&folder)?);
    }
    kubectl.command.arg(copy.path_of(&folder)).envs([("KUBERC", "off"), ("GIT_ALLOW_PROTOCOL", "none")]);
    kubectl.output(deadline)
}

/// A temporary copy of the files that an overlay needs. The file `/a/b` is copied to `root/a/b`, so relative references
/// still work.
struct Mirror {
    root: PathBuf,
    /// The source files and folders that are already copied or queued.
    seen: BTreeSet<PathBuf>,
    /// Total size of the copied files, which is limited.
    bytes: u64,
}

impl Mirror {
    fn path_of(&self, path: &Path) -> PathBuf {
        self.root.join(path.components().filter(|part| matches!(part, Component::Normal(_))).collect::<PathBuf>())
    }

    /// Checks the kustomization in `folder`, and copies it with the files that it names. Returns the folders of its
    /// bases and components that still have to be copied.
    fn add_kustomization(&mut self, folder: &Path) -> Result<Vec<PathBuf>> {
        let file = FILE_NAMES.iter().map(|name| folder.join(name)).find(|file| file.is_file());
        let file = file.with_context(|| format!("{} has no kustomization.yaml", name(folder)))?;
        let target = self.admit(&file)?;
        let json = files::first_document(&name(&file), &files::file_text(&file)?)?;
        let (mut resources, texts) = kustomization::inputs(folder, &json).with_context(|| name(&file))?;
        fs::write(target, json.to_string())?;
        if let Some(missing) = resources.iter().find(|path| !path.exists()) {
            return Err(anyhow!("{} does not exist", name(missing)));
        }
        for path in texts {
            let is_judged = path.file_name().is_some_and(kustomization::is_file_name);
            if path.is_file() && !is_judged && self.seen.insert(path.clone()) {
                let target = self.admit(&path)?;
                fs::copy(&path, target)?;
            }
        }
        resources.retain(|path| path.is_dir() && self.seen.insert(path.clone()));
        Ok(resources)
    }

    /// Checks that the file's path has no symbolic link and that the copy stays within its size limit. Creates the
    /// target folder, and returns the path to which the file should be copied.
    fn admit(&mut self, file: &Path) -> Result<PathBuf> {
        ensure!(fs::canonicalize(file)? == file, "the path {} has a link", name(file));
        self.bytes += file.metadata()?.len();
        ensure!(self.bytes <= MAX_MIB << 20, "its files have more than {MAX_MIB} MiB");
        let target = self.path_of(file);
        fs::create_dir_all(target.parent().unwrap_or(&self.root))?;
        Ok(target)
    }
}

/// Parses rendered YAML into objects. Line numbers of that text mean nothing to the user, so each object is positioned
/// at line 1 of the template that Helm's `# Source:` comment names. Without such a template it is line 1 of `source`,
/// the `Chart.yaml` or kustomization file.
pub fn objects(source: &Path, text: &str, namespace: &str) -> Result<Vec<Object>> {
    let template = |line: &str| Some(source.with_file_name(line.strip_prefix("# Source: ")?.split_once('/')?.1));
    let templates: Vec<(u32, PathBuf)> =
        (1..).zip(text.lines()).filter_map(|(at, line)| Some((at, template(line)?))).collect();
    let place = |object: Object| {
        let line = object.origin().map_or(0, |origin| origin.positions.line);
        let template = templates[..templates.partition_point(|(at, _)| *at < line)].last();
        let file = template.map(|(_, path)| &**path).filter(|path| path.is_file()).unwrap_or(source);
        object.with_origin(Origin {
            file: name(file).into(),
            positions: Positions { line: 1, column: 1, children: Vec::new() },
        })
    };
    Ok(files::parse("the output", text, namespace)?.objects.into_iter().map(place).collect())
}
