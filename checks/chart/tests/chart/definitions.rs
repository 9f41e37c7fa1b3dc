//! Compares our definitions with upstream's in the Go module of 1.19.3. `crd-differences.yaml` lists
//! all deliberate differences but the status and its columns, which only ours have. Descriptions are not compared,
//! because ours are written anew.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::LazyLock;

use serde::Deserialize;
use serde_json::Value;
use upstream::chart::flatten;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Reviewed {
    file: String,
    path: String,
    upstream: Option<Value>,
    ours: Option<Value>,
    why: String,
}

static UPSTREAM: LazyLock<PathBuf> = LazyLock::new(|| programs::upstream::V1_19.crds().unwrap());

const OF_THE_STATUS: [&str; 3] =
    ["/additionalPrinterColumns/", "/subresources/status", "/openAPIV3Schema/properties/status/"];

type Found = BTreeMap<(String, String), (Option<Value>, Option<Value>)>;

#[test]
fn definitions_differ_from_upstreams_only_as_reviewed() {
    let mut found = Found::new();
    for definition in crds::definitions() {
        let upstream = flatten(&of_upstream(definition.file));
        let mut ours = flatten(&definition.object);
        ours.retain(|path, _| !OF_THE_STATUS.iter().any(|part| path.contains(part)));
        let paths: BTreeSet<_> = upstream.keys().chain(ours.keys()).collect();
        for path in paths {
            let pair = (upstream.get(path).cloned(), ours.get(path).cloned());
            if pair.0 != pair.1 {
                found.insert((definition.file.to_owned(), path.clone()), pair);
            }
        }
    }
    let mut reviewed = Found::new();
    for entry in reviewed_differences() {
        assert!(!entry.why.trim().is_empty(), "{} {}: no reason", entry.file, entry.path);
        reviewed.insert((entry.file, entry.path), (entry.upstream, entry.ours));
    }
    let unreviewed: Vec<_> = found.iter().filter(|(key, pair)| reviewed.get(key) != Some(pair)).collect();
    let stale: Vec<_> = reviewed.keys().filter(|key| !found.contains_key(key)).collect();
    assert!(unreviewed.is_empty(), "not in crd-differences.yaml: {unreviewed:#?}");
    assert!(stale.is_empty(), "in crd-differences.yaml but equal: {stale:#?}");
}

#[test]
fn every_definition_of_upstream_has_one_of_ours() {
    let upstreams: BTreeSet<String> =
        std::fs::read_dir(&*UPSTREAM).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    let ours: BTreeSet<String> = crds::definitions().iter().map(|definition| definition.file.to_owned()).collect();
    assert_eq!(upstreams, ours);
}

#[test]
fn nothing_that_upstream_accepts_is_required_or_restricted_beyond_the_reviewed_rules() {
    for definition in crds::definitions() {
        let upstream = flatten(&of_upstream(definition.file));
        for (path, value) in flatten(&definition.object) {
            let restricts =
                ["required", "minLength", "maxLength", "minItems", "maxItems", "enum", "x-kubernetes-list-type"]
                    .iter()
                    .any(|keyword| path.split('/').any(|part| part == *keyword));
            if restricts && !path.contains("/properties/enum") {
                assert_eq!(upstream.get(&path), Some(&value), "{} {path}", definition.file);
            }
        }
    }
}

fn of_upstream(file: &str) -> Value {
    let text = std::fs::read_to_string(UPSTREAM.join(file)).unwrap();
    serde_yaml::from_str(&text).unwrap()
}

fn reviewed_differences() -> Vec<Reviewed> {
    serde_yaml::from_str(include_str!("crd-differences.yaml")).unwrap()
}
