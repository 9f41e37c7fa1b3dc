//! `.ci/newer-upstream` compares a list of patches with the tags of a local repository.
#![allow(clippy::unwrap_used, reason = "helpers of tests fail as the tests do")]

use std::fs;
use std::process::Command;

use programs::command;
use programs::ours::workspace;

/// The exit code and the output. Without `list`, the script reads that of the chart.
fn run(list: Option<&str>, tags: &str) -> (Option<i32>, String) {
    let folder = tempfile::tempdir().unwrap();
    let git = |line: &str| command::output(Command::new("git").args(line.split(' ')).current_dir(&folder)).unwrap();
    git("init --quiet");
    let tree = git("write-tree");
    for tag in tags.split_whitespace() {
        git(&format!("update-ref refs/tags/{tag} {}", tree.trim()));
    }
    let mut script = Command::new(workspace().join(".ci/newer-upstream"));
    script.arg(".").current_dir(&folder);
    if let Some(list) = list {
        fs::write(folder.path().join("list"), list).unwrap();
        script.arg("list");
    }
    let ended = script.output().unwrap();
    (ended.status.code(), String::from_utf8([ended.stdout, ended.stderr].concat()).unwrap())
}

#[test]
fn only_a_newer_patch_of_a_listed_version_or_a_newer_minor_version_fails() {
    for (more, code, text) in [
        ("v1.18.8 v1.16.30 v1.9.99 v1.1.90", 0, "nothing newer than 1.18.9 1.19.3"),
        ("v1.19.4-rc.1 v1.20.0-rc.2 sdk/v2.0.0", 0, "nothing newer"),
        ("v1.18.10", 1, "released 1.18.10;"),
        ("v1.19.4 v1.19.5", 1, "released 1.19.5;"),
        ("v1.18.10 v1.19.4 v1.20.0", 1, "released 1.18.10 1.19.4 1.20.0;"),
        ("v2.0.0", 1, "released 2.0.0;"),
    ] {
        let (found, output) = run(Some("newest: [1.18.9, 1.19.3]\n"), &format!("v1.18.9 v1.19.3 {more}"));
        assert!(found == Some(code) && output.contains(text), "{more}: {found:?} {output}");
    }
}

#[test]
fn what_cannot_be_compared_is_not_taken_for_no_news() {
    for (list, text) in [("newest: [1.19.3]\n", "lacks the tag v1.19.3"), ("newest:\n- 1.19.3\n", "lacks a line")] {
        let (code, output) = run(Some(list), "1.19.3");
        assert!(code == Some(2) && output.contains(text), "{code:?} {output}");
    }
}

#[test]
fn the_script_reads_the_list_of_the_chart() {
    let reviewed = upstream::releases::reviewed().unwrap();
    let tags: Vec<_> = reviewed.iter().map(|[major, minor, patch]| format!("v{major}.{minor}.{patch}")).collect();
    let expected = format!("upstream has nothing newer than {}\n", tags.join(" ").replace('v', ""));
    assert_eq!(run(None, &tags.join(" ")), (Some(0), expected));
}
