//! No files of a crate import each other, directly or through others. So they can be read one after the other.
//!
//! A name counts for the file that defines it, also if it is imported through a `pub use`. Unit tests do not count.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::{files, root};

/// The segments of a path. That of the crate's root has none.
type Segments = Vec<String>;

#[derive(Default)]
struct Module {
    /// By the name that each has here.
    imports: BTreeMap<String, Segments>,
    /// Its private imports, and all paths and words of its code.
    mentions: BTreeSet<Segments>,
}

fn segments(path: &str) -> Segments {
    path.split("::").map(str::to_owned).collect()
}

/// The text without unit tests, comments, strings and `mod` lines.
fn code(text: &str) -> String {
    let product = text.split("\n#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let is_mod = |line: &str| line.ends_with(';') && line.split(' ').any(|word| word == "mod");
    let lines: Vec<_> = product.lines().filter(|line| !line.trim_start().starts_with("//") && !is_mod(line)).collect();
    let unescaped = lines.join("\n").replace(r"\\", "").replace("\\\"", "").replace("'\"'", "");
    unescaped.split('"').step_by(2).collect()
}

impl Module {
    /// Relies on the style of this repository: one `use` for each module, so that braces are not nested.
    fn read(text: &str) -> Self {
        let mut module = Self::default();
        for statement in code(text).split(';') {
            let (before, tree) = statement.split_once("use ").unwrap_or((statement, ""));
            if tree.is_empty() || !(before.is_empty() || before.ends_with([' ', '\n'])) {
                module.mention(statement);
                continue;
            }
            module.mention(before);
            let (prefix, names) = tree.split_once('{').unwrap_or(("", tree));
            for import in names.split([',', '}']).map(str::trim).filter(|import| !import.is_empty()) {
                let (path, alias) = import.split_once(" as ").unwrap_or((import, ""));
                let path = segments(format!("{prefix}{path}").trim_end_matches("::self"));
                if !before.ends_with("pub ") && !before.ends_with(") ") {
                    module.mentions.insert(path.clone());
                }
                let name = if alias.is_empty() { path[path.len() - 1].clone() } else { alias.to_owned() };
                module.imports.insert(name, path);
            }
        }
        module
    }

    fn mention(&mut self, code: &str) {
        self.mentions.extend(code.split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':').map(segments));
    }
}

/// The module that defines the item which `path` names in the module `at`. `None` for a module, and for other crates.
fn definition(modules: &BTreeMap<Segments, Module>, mut at: Segments, path: &[String]) -> Option<Segments> {
    for (index, segment) in path.iter().enumerate() {
        let child = [&at[..], std::slice::from_ref(segment)].concat();
        let is_last = index + 1 == path.len();
        let import = modules.get(&at)?.imports.get(segment).filter(|import| import[0] != *segment);
        match (segment.as_str(), import) {
            ("crate", _) => at.clear(),
            ("super", _) => drop(at.pop()),
            ("self", _) => {}
            (_, Some(import)) if is_last || !modules.contains_key(&child) => {
                return definition(modules, at, &[&import[..], &path[index + 1..]].concat());
            }
            _ if modules.contains_key(&child) => at = child,
            _ => return (index > 0).then_some(at),
        }
    }
    None
}

/// The imports that are part of a circle, or lead from one circle to another.
fn in_circles(modules: &BTreeMap<Segments, Module>) -> Vec<String> {
    let mut edges = BTreeSet::new();
    for (user, module) in modules {
        let used = module.mentions.iter().filter_map(|path| definition(modules, user.clone(), path));
        edges.extend(used.filter(|used| used != user).map(|used| (user.join("::"), used.join("::"))));
    }
    loop {
        let (users, used): (BTreeSet<_>, BTreeSet<_>) = edges.iter().cloned().unzip();
        let before = edges.len();
        edges.retain(|(from, to)| used.contains(from) && users.contains(to));
        if edges.len() == before {
            return edges.iter().map(|(from, to)| format!("crate::{from} imports crate::{to}")).collect();
        }
    }
}

/// The modules of the library in this folder, or else of the program.
fn modules(source: &Path) -> BTreeMap<Segments, Module> {
    let top = if source.join("lib.rs").exists() { "lib" } else { "main" };
    let module = |(file, text): (PathBuf, String)| {
        let file = file.strip_prefix(source).expect("it lies in the folder").with_extension("");
        let mut path: Segments = file.iter().map(|part| part.to_string_lossy().into()).collect();
        path.pop_if(|name| name == "mod" || name == top);
        (!file.ends_with("tests") && !file.starts_with("bin")).then(|| (path, Module::read(&text)))
    };
    files(source, &["rs"]).into_iter().filter_map(module).collect()
}

#[test]
fn no_crate_has_a_circle_of_imports() {
    let sources = files(&root(), &["toml"]).into_iter().filter(|(file, _)| file.ends_with("Cargo.toml"));
    let sources: Vec<_> = sources.map(|(file, _)| file.with_file_name("src")).filter(|src| src.is_dir()).collect();
    assert!(sources.len() > 20, "{sources:?}");
    let mut found = Vec::new();
    for source in sources {
        found.extend(in_circles(&modules(&source)).iter().map(|edge| format!("{}: {edge}", source.display())));
    }
    assert!(found.is_empty(), "move what both ends need into a file of its own:\n{}", found.join("\n"));
}

#[test]
fn a_circle_is_noticed_also_through_a_parent_or_a_path_in_the_code() {
    let with = |b: &str| {
        let top = "mod a;\nmod b;\npub use a::A;\npub const LIMIT: u8 = 1;";
        let all = [(vec![], top), (segments("a"), "use crate::b::{self, B};\npub struct A(B);"), (segments("b"), b)];
        in_circles(&all.into_iter().map(|(path, text)| (path, Module::read(text))).collect())
    };
    for circle in ["use crate::A;", "use super::a::{A as Other};", "use crate::a;\nfn f() { a::g(); }"] {
        assert_eq!(with(circle), ["crate::a imports crate::b", "crate::b imports crate::a"], "{circle}");
    }
    let in_test = "\n#[cfg(test)]\nmod tests {\n    use crate::A;\n}";
    for harmless in ["use crate::LIMIT;", "/// [`crate::A`]", "const C: &str = \"crate::A\";", in_test] {
        assert_eq!(with(harmless), [""; 0], "{harmless}");
    }
}
