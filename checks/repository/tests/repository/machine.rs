//! `e2e/machine` and `e2e/run` judge a machine before anything is compiled. Here its programs are stand-ins.

use std::fmt::Write;
use std::process::Command;

use crate::root;

/// A machine with everything, and a user other than root. Each program is a function of the shell.
const SOUND: [(&str, &str); 10] = [
    ("id", "echo 1000"),
    ("docker", r#"[ "$1" != import ] || cat"#),
    ("podman", "echo broken >&2; false"),
    ("timeout", r#"shift 3; "$@""#),
    ("curl", "echo 401"),
    ("cargo", r#"[ "$1" = --version ] && echo cargo 9.0.0 || { echo compiling >&2; false; }"#),
    ("go", r#"[ "$2" = GOVERSION ] && echo go9.0 || echo /absent"#),
    ("micromamba", "true"),
    ("df", "echo head; echo 999999999 /my disk"),
    ("grep", r#"[ "$1" != -sx ] && command grep "$@""#),
];
const REFUSES: (&str, &str) = ("docker", "case $1 in import) cat;; run) echo no capabilities >&2; false;; esac");

/// Runs a script of `e2e` with these differences, and returns what it prints.
fn printed(line: &str, differences: &[(&str, &str)]) -> String {
    let (home, mut script) = (tempfile::tempdir().expect("a folder"), String::new());
    for (name, body) in SOUND.iter().chain(differences) {
        writeln!(script, "{name}() {{ {body}; }}; export -f {name}").expect("a string takes text");
    }
    let mut bash = Command::new("bash");
    bash.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    bash.env("HOME", home.path()).env("CARGO_TARGET_DIR", home.path()).current_dir(root().join("e2e"));
    let ended = bash.args(["-c", &format!("{script}{line} 2>&1")]).output().expect("there is bash");
    String::from_utf8_lossy(&ended.stdout).trim_end().to_owned()
}

#[test]
fn docker_is_preferred_unless_it_cannot_start_a_node() {
    let root = [("id", "echo 0"), ("unshare", "true"), ("grep", "true")];
    assert_eq!(printed("./machine engine", &root), "docker");
    assert_eq!(printed("./machine engine", &[&root[..], &[("docker", "echo podman version 5")]].concat()), "podman");
    assert_eq!(printed("KIND_EXPERIMENTAL_PROVIDER=podman ./machine engine", &root), "podman");
    assert_eq!(printed("./machine engine", &[&root[..], &[REFUSES]].concat()), "podman");
    assert_eq!(
        printed("./machine engine", &[REFUSES, ("podman", SOUND[1].1), ("stat", "echo cgroup2fs")]),
        "rootless-podman"
    );
    assert_eq!(printed("./machine engine", &[REFUSES]), "none: docker: no capabilities; podman: broken");
}

#[test]
fn without_root_the_nodes_need_a_registry() {
    assert_eq!(printed("cd .. && CDPATH=. e2e/machine engine", &[]), "docker");
    assert!(printed("./machine engine", &[("curl", "echo 000")]).ends_with("assembling it needs root"));
}

#[test]
fn everything_that_the_machine_lacks_is_named_before_anything_compiles() {
    let poor = [
        ("go", "echo go1.9.2"),
        ("df", "echo head; echo 1048576 /my disk"),
        ("grep", r#"[ "$1" = -sx ] && echo 1048576"#),
    ];
    let text = printed("./run run", &poor);
    for part in ["go has version 1.9.2", "1 MiB of memory", "the disk at /my disk has 1.0 GiB free"] {
        assert!(text.contains(part) && !text.contains("compiling"), "{text}");
    }
    assert!(printed("DAPRCP_CHECK_MACHINE=no ./run run", &poor).ends_with("compiling"));
}

#[test]
fn without_containers_a_run_goes_on_except_in_ci() {
    for (ci, command, goes_on) in
        [("", "run", true), ("", "test --unit", true), ("true", "run", false), ("true", "test --unit", false)]
    {
        let text = printed(&format!("DAPRCP_CHECK_MACHINE=no CI={ci} ./run {command}"), &[REFUSES]);
        assert!(text.contains("No container can start here (docker: no capabilities"), "{text}");
        assert_eq!(text.ends_with("compiling"), goes_on, "{text}");
    }
}
