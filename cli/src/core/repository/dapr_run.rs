//! Finds out which paths of a repository are meant for a self-hosted daprd, and which for a cluster. It reads the files
//! of `dapr run -f` and Docker Compose, and the commands in scripts and Markdown pages.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use globset::GlobMatcher;
use regex::Regex;
use serde_json::Value;

use super::glob;
use super::path::clean;
use crate::core::output::words::{items, text};

const RUN_FILE_FIELDS: [&str; 3] = ["resourcesPath", "resourcesPaths", "configFilePath"];
/// The flags of `dapr run` and daprd that take a folder of resources. They also match with a second leading dash.
const FLAGS: [&str; 3] = ["-resources-path", "-components-path", "-d"];

/// A cheap test of whether a text may be a file for `dapr run -f` or for Docker Compose, and so is worth parsing.
pub fn may_name_paths(text: &str) -> bool {
    RUN_FILE_FIELDS.iter().any(|field| text.contains(field)) || text.contains("services:") && text.contains("daprd")
}

/// The files and folders that a `dapr run -f` or Compose file passes to daprd. `document` is the parsed file, and
/// `folder` is where it lies.
pub fn paths(folder: &Path, document: &Value) -> Vec<PathBuf> {
    let services = document["services"].as_object().into_iter().flatten();
    let mounted = services.flat_map(|(_, service)| of_compose_service(folder, service));
    of_run_file(folder, document).into_iter().chain(mounted).map(|path| clean(&path)).collect()
}

fn texts(field: &Value) -> impl Iterator<Item = &str> {
    items(field).iter().chain([field]).filter_map(Value::as_str)
}

/// The resource and configuration paths in a file for `dapr run -f`. Empty if an app has `containerImage`, because the
/// file is then for Kubernetes (`dapr run -k`).
fn of_run_file(folder: &Path, file: &Value) -> Vec<PathBuf> {
    let apps = items(&file["apps"]);
    if apps.is_empty() || apps.iter().any(|app| app["containerImage"].is_string()) {
        return Vec::new();
    }
    let sections = apps.iter().map(|app| (folder.join(text(&app["appDirPath"])), app));
    let mut paths = Vec::new();
    for (base, section) in sections.chain([(folder.to_owned(), &file["common"])]) {
        paths.extend(RUN_FILE_FIELDS.iter().flat_map(|field| texts(&section[field])).map(|path| base.join(path)));
    }
    paths
}

/// For a Compose service that runs daprd, translates its resource and configuration paths from the container to the
/// host, through the service's volumes.
fn of_compose_service(folder: &Path, service: &Value) -> Vec<PathBuf> {
    let command = texts(&service["entrypoint"]).chain(texts(&service["command"]));
    let words: Vec<&str> = command.flat_map(words).collect();
    if !words.iter().chain([&text(&service["image"])]).any(|word| word.contains("daprd")) {
        return Vec::new();
    }
    let inside = |path: &str| clean(&Path::new("/").join(path));
    let is_flag = |word: &str| word.ends_with("-config") || has_folder(word);
    let arguments: Vec<_> = words.windows(2).filter(|pair| is_flag(pair[0])).map(|pair| inside(pair[1])).collect();
    let mut paths = Vec::new();
    for volume in items(&service["volumes"]) {
        let mut short = text(volume).split(':');
        let [source, target] = ["source", "target"].map(|field| volume[field].as_str().or_else(|| short.next()));
        let Some((source, target)) = source.zip(target.map(inside)) else { continue };
        let within = arguments.iter().filter_map(|argument| argument.strip_prefix(&target).ok());
        paths.extend(within.map(|rest| folder.join(source).join(rest)));
    }
    paths
}

/// Turns a path with Compose variables, such as `${DIR}`, into a glob with `*` for each variable. `None` if the path
/// has no `$`.
pub fn pattern(path: &Path) -> Option<GlobMatcher> {
    static VARIABLE: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\$\{[^}]*\}|\$[[:word:]]+").expect("it is valid"));
    glob::at_end(&VARIABLE.replace_all(path.to_str().filter(|path| path.contains('$'))?, "*")).ok()
}

fn words(command: &str) -> impl Iterator<Item = &str> {
    command.split(|c: char| c.is_whitespace() || "=\"'`,".contains(c)).filter(|word| !word.is_empty())
}

/// Whether the flag is one of `FLAGS`, and so takes a folder of resources as its value.
fn has_folder(flag: &str) -> bool {
    FLAGS.iter().any(|known| flag == *known || flag.strip_prefix('-') == Some(known))
}

/// Whether a file of this name may have commands such as `dapr run`.
pub fn is_script(name: &str) -> bool {
    let extension = name.rsplit('.').next().unwrap_or(name);
    ["bat", "cmd", "makefile", "md", "ps1", "sh"].iter().any(|known| extension.eq_ignore_ascii_case(known))
}

/// The resource folders that the commands of a script in `folder` may pass to daprd. The script may change into a
/// subfolder first, so each path is also tried without its leading `../`.
pub fn mentioned(folder: &Path, script: &str) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for line in script.lines().filter(|line| line.contains("dapr run") || line.contains("-path")) {
        let words: Vec<&str> = words(line).collect();
        for pair in words.windows(2).filter(|pair| has_folder(pair[0])) {
            let path = pair[1].replace('\\', "/");
            paths.extend([&*path, path.trim_start_matches("../")].map(|path| clean(&folder.join(path))));
        }
    }
    paths
}

/// The files and folders that a script in `folder` passes to `kubectl apply`. Only the first `-f` or `--filename` of
/// each line is read.
pub fn applied(folder: &Path, script: &str) -> Vec<PathBuf> {
    let lines = script.lines().filter(|line| line.contains("kubectl ") && line.contains(" apply "));
    let paths = lines.filter_map(|line| words(line).skip_while(|word| !matches!(*word, "-f" | "--filename")).nth(1));
    paths.map(|path| clean(&folder.join(path))).collect()
}
