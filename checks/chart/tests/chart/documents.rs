//! Commands in the documentation work: Helm accepts them, and the values, files, objects and targets of `make` that
//! they name exist.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use programs::upstream::V1_11;
use serde_json::Value;

use crate::render::{
    Objects, chart_folder, container, crate_folder, helm, helm_template, objects, render, render_chart,
};
use crate::upstream_chart::defaults_of;

fn repository() -> PathBuf {
    crate_folder().join("../..")
}

/// Name and text of every document about the chart.
fn documents() -> Vec<(String, String)> {
    let folder = fs::read_dir(repository().join("docs")).unwrap().map(|entry| entry.unwrap().path());
    let others = ["README.md", "charts/dapr/README.md"].map(|file| repository().join(file));
    let files = folder.chain(others).filter(|file| file.extension().is_some_and(|extension| extension == "md"));
    files.map(|file| (file.display().to_string(), fs::read_to_string(&file).unwrap())).collect()
}

/// The fenced blocks of a language, with the document's name.
fn blocks(language: &str) -> Vec<(String, String)> {
    let fence = format!("```{language}\n");
    let of = |(name, text): (String, String)| {
        let blocks = text.split(&fence).skip(1).map(|rest| rest.split("```").next().unwrap().to_owned());
        blocks.map(|block| (name.clone(), block)).collect::<Vec<_>>()
    };
    documents().into_iter().flat_map(of).collect()
}

/// The commands of all shell blocks as words, without comments.
fn commands() -> Vec<(String, Vec<String>)> {
    let of = |(name, block): (String, String)| {
        let joined = block.replace("\\\n", " ");
        let lines = joined.lines().map(|line| line.split(" #").next().unwrap().trim().to_owned());
        let lines: Vec<_> = lines.filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
        lines.into_iter().map(move |line| (name.clone(), line.split_whitespace().map(str::to_owned).collect()))
    };
    blocks("sh").into_iter().flat_map(of).collect()
}

#[test]
fn helm_renders_what_its_documented_commands_ask_for() {
    let mut count = 0;
    for (document, words) in commands() {
        let is_install = words.starts_with(&["helm".into(), "upgrade".into()])
            || words.starts_with(&["helm".into(), "install".into()]);
        if !is_install {
            continue;
        }
        let flags = words.iter().skip(2).filter(|word| *word != "--install").map(|word| match word.as_str() {
            chart if chart == "." || chart.ends_with("charts/dapr") || chart.ends_with(versioned!("dapr-", ".tgz")) => {
                chart_folder().display().to_string()
            }
            "values.yaml" => repository().join("e2e/acceptance/values.yaml").display().to_string(),
            "production.yaml" => chart_folder().join("examples/production.yaml").display().to_string(),
            other => other.to_owned(),
        });
        let output = helm_template(flags);
        assert!(output.status.success(), "{document}: {words:?}: {}", String::from_utf8_lossy(&output.stderr));
        count += 1;
    }
    assert!(count >= 4, "{count} commands");
}

/// Packages the second release of the chart for this runtime.
fn package(folder: &Path) -> PathBuf {
    let variable = |name: &str, path: &Path| format!("{name}={}", path.display());
    let make = Command::new("make")
        .args(["chart", "REGISTRY=registry.example.com/dapr", "REVISION=2"])
        .args([variable("PACKAGES", folder), variable("HELM", &helm())])
        .current_dir(repository())
        .output()
        .unwrap();
    assert!(make.status.success(), "{}", String::from_utf8_lossy(&make.stderr));
    folder.join(concat!("dapr-", env!("CARGO_PKG_VERSION"), "+2.tgz"))
}

#[test]
fn a_packaged_chart_has_its_definitions_and_needs_no_value_for_its_images() {
    let folder = tempfile::tempdir().unwrap();
    let package = package(folder.path());
    let definitions = objects(&fs::read_to_string(folder.path().join("crds.yaml")).unwrap());
    assert_eq!(definitions.len(), crds::definitions().len());
    // The package knows its own values, in which `null` removes a key.
    let unset = render_chart(&package, &["--set", "global.scheduler.enabled=null"]);
    assert!(unset.keys().all(|(_, _, name)| name != "dapr-scheduler-server"));
    let mirrored = ["--set", "global.registry=mirror.example/dapr"];
    // `--reuse-values` replaces the values of this chart by those of the installed one.
    let reused = folder.path().join("dapr");
    fs::write(reused.join("values.yaml"), defaults_of(&V1_11).to_string()).unwrap();
    for objects in [render_chart(&package, &mirrored), render_chart(&reused, &[])] {
        for service in ["operator", "sentry"] {
            let image = container(&objects, &format!("dapr-{service}"))["image"].as_str().unwrap();
            assert!(image.starts_with(&format!("registry.example.com/dapr/{service}:")), "{image}");
        }
    }
}

async fn file(State(folder): State<PathBuf>, uri: Uri) -> Result<Vec<u8>, StatusCode> {
    fs::read(folder.join(uri.path().trim_start_matches('/'))).map_err(|_| StatusCode::NOT_FOUND)
}

/// The `dapr` CLI asks the repository in `DAPR_HELM_REPO_URL` for the version of the runtime.
#[test]
fn a_repository_has_the_latest_chart_under_the_version_of_the_runtime() {
    let [folder, cache] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let package = package(folder.path());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let url = address.as_str();
    let files = Router::new().fallback(file).with_state(folder.path().to_owned());
    runtime.spawn(async move { axum::serve(listener, files).await });
    let [served, pulled] = [folder.path(), cache.path()].map(|path| path.to_str().unwrap());
    let pull = ["pull", "dapr", "--repo", url, "--version", env!("CARGO_PKG_VERSION"), "--destination", pulled];
    for arguments in [["repo", "index", served, "--url", url].as_slice(), &pull] {
        let output = Command::new(helm()).args(arguments).env("HELM_CACHE_HOME", pulled).output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    }
    assert!(cache.path().join(package.file_name().unwrap()).is_file());
}

#[test]
fn values_in_documents_exist() {
    let index = fs::read_to_string(repository().join("charts/dapr/files/values-index.json")).unwrap();
    let known = serde_json::from_str::<Value>(&index).unwrap()["known"].clone();
    let mut unknown = BTreeSet::new();
    for (document, text) in documents() {
        let paths = text.split(|c: char| !c.is_ascii_alphanumeric() && !"_.".contains(c));
        for path in paths.map(|path| path.trim_matches('.')).filter(|path| path.contains('.')) {
            let first = path.split('.').next().unwrap();
            if known.get(first).is_some() && !exists(&known, path) {
                unknown.insert(format!("{document}: {path}"));
            }
        }
    }
    assert!(unknown.is_empty(), "{unknown:#?}");
}

fn exists(known: &Value, path: &str) -> bool {
    let mut below = known;
    for key in path.split('.') {
        match below.get(key) {
            Some(next) => below = next,
            None => return *below == true,
        }
    }
    true
}

#[test]
fn values_files_in_documents_are_taken() {
    let mut count = 0;
    for (document, block) in blocks("yaml") {
        let parsed: Value = serde_yaml::from_str(&block).unwrap_or_else(|error| panic!("{document}: {error}\n{block}"));
        let is_values = parsed
            .as_object()
            .is_some_and(|map| map.keys().all(|key| key == "global" || key == "dapr" || key.starts_with("dapr_")));
        if is_values {
            let file = tempfile::NamedTempFile::new().unwrap();
            fs::write(file.path(), &block).unwrap();
            render(&["--values", file.path().to_str().unwrap()]);
            count += 1;
        }
    }
    assert!(count > 0);
}

#[test]
fn objects_files_and_targets_in_commands_exist() {
    let objects = render(&["--set", "dapr_operator.secretNamespaces={shop}", "--set", crate::backup::ON]);
    let makefile = fs::read_to_string(repository().join("Makefile")).unwrap();
    let mut missing = Vec::new();
    for (document, words) in commands() {
        for (place, word) in words.iter().enumerate() {
            let is_target = words[0] == "make" && place == 1;
            let is_file = word.starts_with("charts/") || word.starts_with("e2e/") || word.starts_with("docs/");
            let fine = if is_target {
                makefile.contains(&format!("\n{word}:"))
            } else if is_file {
                repository().join(word).exists()
            } else {
                words[0] != "kubectl" || names_an_object(word, &objects)
            };
            if !fine {
                missing.push(format!("{document}: {word} in {}", words.join(" ")));
            }
        }
    }
    assert!(missing.is_empty(), "{missing:#?}");
}

/// Whether a word of a `kubectl` command that looks like a name of ours is one, as `deploy/name` or alone.
fn names_an_object(word: &str, objects: &Objects) -> bool {
    let name = word.rsplit(['/', '=']).next().unwrap();
    let is_ours = name.starts_with("dapr-") && !["dapr-system"].contains(&name);
    // The first pod of a StatefulSet.
    let name = name.strip_suffix("-0").unwrap_or(name);
    let is_claim = |set: &Value| {
        let mut claims = set["spec"]["volumeClaimTemplates"].as_array().into_iter().flatten();
        let named = |object: &Value| object["metadata"]["name"].as_str().unwrap().to_owned();
        claims.any(|claim| format!("{}-{}", named(claim), named(set)) == name)
    };
    !is_ours || objects.iter().any(|((_, _, other), object)| other == name || is_claim(object))
}
