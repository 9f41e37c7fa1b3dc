//! The forms in which people save manifests.

use std::fs;

use serde_json::{Value, json};

use crate::analyze;

const BLOCK: &str = "\
apiVersion: dapr.io/v1alpha1
kind: Component
metadata:
  name: carts
spec:
  type: state.reddis
  version: v1
  metadata: []
";

fn component() -> Value {
    let spec = json!({"type": "state.reddis", "version": "v1", "metadata": []});
    json!({"apiVersion": "dapr.io/v1alpha1", "kind": "Component", "metadata": {"name": "carts"}, "spec": spec})
}

#[test]
fn every_form_gives_the_same_finding_at_its_own_line() {
    let other = json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"a": "\u{1f600}"}});
    let escaped = other.to_string().replace('\u{1f600}', "\\ud83d\\ude00\\/");
    let untyped = "{metadata: {name: carts}, spec: {type: state.reddis, version: v1, metadata: []}}";
    let merged = "apiVersion: v1\nkind: List\nbase: &base {type: state.redis, version: v1}\nitems:\n- apiVersion: dapr.io/v1alpha1
  kind: Component\n  metadata: {name: carts, labels: }\n  spec:\n    <<: *base\n    type: state.reddis\n    metadata: []\n";
    let utf16 = |text: String| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let forms: [(&str, Vec<u8>, u32); 13] = [
        ("plain", BLOCK.into(), 6),
        ("CRLF and BOM", format!("\u{feff}{}", BLOCK.replace('\n', "\r\n")).into(), 6),
        ("UTF-16", utf16(format!("\u{feff}{}", BLOCK.replace('\n', "\r\n"))), 6),
        ("other documents", format!("---\n# a comment\n---\n{other}\n--- # next\n{BLOCK}...\n---\ntext\n").into(), 11),
        ("joined files", format!("{other}\n---\n\u{feff}{BLOCK}").into(), 8),
        ("joined with empty files", format!("\u{feff}\u{feff}{other}\n---\n\u{feff}\u{feff}{BLOCK}").into(), 8),
        ("null values", format!("{BLOCK}  initTimeout:\nscopes: ~\nauth: null").into(), 6),
        ("a repeated key", BLOCK.replace("spec:\n", "spec:\n  type: state.redis\n").into(), 7),
        ("JSON with tabs", format!("{:#}", component()).replace("  ", "\t").into(), 8),
        ("JSON lines", format!("{escaped}\n{}\n", component()).into(), 2),
        ("a List", json!({"apiVersion": "v1", "items": [other, component()], "kind": "List"}).to_string().into(), 1),
        (
            "a list of one kind",
            format!("apiVersion: dapr.io/v1alpha1\nkind: ComponentList\nitems:\n- {untyped}").into(),
            4,
        ),
        ("anchors", merged.into(), 10),
    ];
    for (form, text, line) in forms {
        let found = analyze(&["-", "-o", "json", "-n", "shop"], &text).findings(&[
            "/code",
            "/object/namespace",
            "/position/line",
        ]);
        assert_eq!(found, json!([["DAPR1003", "shop", line]]), "{form}");
    }
}

#[test]
fn a_folder_is_read_with_its_subfolders_but_not_its_other_files() {
    let folder = tempfile::tempdir().unwrap();
    for (path, text) in [
        ("a/one.YML", BLOCK.replace("reddis", "in-memory")),
        ("b/deep/two.json", component().to_string()),
        ("b/tsconfig.json", "{ // not JSON\n]".to_owned()),
        ("b/notes.md", BLOCK.replace("carts", "notes")),
        (".git/three.yaml", BLOCK.replace("carts", "hidden")),
    ] {
        let path = folder.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    std::os::unix::fs::symlink(folder.path(), folder.path().join("loop")).unwrap();
    let run = analyze(&[folder.path().to_str().unwrap(), "-o", "json"], b"");
    let file = folder.path().join("b/deep/two.json");
    assert_eq!(run.findings(&["/code", "/position/file"]), json!([["DAPR1028", file], ["DAPR1003", file]]));
}

#[test]
fn what_cannot_be_read_is_named_with_its_line() {
    for (text, wanted) in [
        (
            BLOCK.replace("  version", "\tversion").into_bytes(),
            "stdin:6:9: this is not YAML: while scanning a plain scalar, found a tab",
        ),
        (BLOCK.replace("carts", "{{ .Release.Name }}-carts").into_bytes(), "render it first"),
        (BLOCK.replace("carts", "{{ .Release.Name }}").into_bytes(), "render it first"),
        ([BLOCK.as_bytes(), b"# caf\xe9"].concat(), "stdin: save it as UTF-8 text"),
        (b"a: &a [*a]".to_vec(), "stdin:1:8: an alias names no anchor"),
    ] {
        let run = analyze(&["-"], &text);
        assert!(run.code == 2 && run.out.is_empty() && run.err.contains(wanted), "{wanted}: {}", run.err);
    }
}
