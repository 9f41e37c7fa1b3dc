//! No test is lost: Cargo ignores files that no `mod` line names, and tests of programs with `test = false`.

use std::fs;
use std::path::Path;

use crate::{files, root};

/// Whether the file is a program or library of its own, or the module above it has a `mod` line for it.
fn is_compiled(file: &Path) -> bool {
    let folder = file.parent().expect("a file lies in a folder");
    let manifest = fs::read_to_string(folder.with_file_name("Cargo.toml"));
    let is_program = folder.ends_with("tests") && manifest.is_ok_and(|text| !text.contains("autotests = false"));
    if is_program
        || folder.ends_with("benches")
        || ["build.rs", "lib.rs", "main.rs"].iter().any(|root| file.ends_with(root))
    {
        return true;
    }
    let module = if file.ends_with("mod.rs") { folder.to_owned() } else { file.with_extension("") };
    let line = format!("mod {};", module.file_name().expect("a module has a name").display());
    let folder = module.parent().expect("a module lies in a folder");
    let above = [folder.join("lib.rs"), folder.join("main.rs"), folder.join("mod.rs"), folder.with_extension("rs")];
    let texts = above.iter().filter_map(|file| fs::read_to_string(file).ok());
    let is_line =
        |found: &str| ["", "pub ", "pub(crate) "].iter().any(|v| found.trim_start().strip_prefix(v) == Some(&line));
    texts.into_iter().any(|text| text.lines().any(is_line))
}

#[test]
fn every_file_is_compiled() {
    let mut ignored = files(&root(), &["rs"]);
    ignored.retain(|(file, _)| !is_compiled(file));
    let ignored: Vec<_> = ignored.into_iter().map(|(file, _)| file.display().to_string()).collect();
    assert!(ignored.is_empty(), "no `mod` line names these files:\n{}", ignored.join("\n"));
}

/// Such a program is a thin shell, and linking its tests would take as long as linking the service.
#[test]
fn a_program_whose_tests_are_off_has_none() {
    let untested = files(&root(), &["toml"]).into_iter().filter(|(_, text)| text.contains("\ntest = false\n"));
    for (manifest, _) in untested {
        let program = manifest.with_file_name("src/main.rs");
        let text = fs::read_to_string(&program).expect("a program");
        assert!(!text.contains("#[test]") && !text.contains("\nmod "), "{}", program.display());
    }
}

#[test]
fn a_file_without_a_mod_line_is_noticed() {
    let folder = tempfile::tempdir().expect("a folder");
    let tests = folder.path().join("tests");
    fs::create_dir_all(tests.join("all/deep")).expect("a folder");
    fs::write(folder.path().join("Cargo.toml"), "").expect("a file");
    fs::write(tests.join("all/main.rs"), "pub(crate) mod deep;\n// mod lost;\n").expect("a file");
    fs::write(tests.join("all/deep/mod.rs"), "pub mod end;\n").expect("a file");
    for (file, expected) in [
        ("alone.rs", true),
        ("all/main.rs", true),
        ("all/deep/mod.rs", true),
        ("all/deep/end.rs", true),
        ("all/lost.rs", false),
        ("all/deep/lost.rs", false),
    ] {
        assert_eq!(is_compiled(&tests.join(file)), expected, "{file}");
    }
}
