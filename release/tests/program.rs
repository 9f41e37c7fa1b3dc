//! Starts the program as the Makefile does.

use std::process::Command;

#[test]
fn each_task_reads_its_arguments() {
    for (arguments, expected) in [
        ("write --help", "--architectures"),
        ("images --help", "--registry"),
        ("publish --registry localhost/dapr --check", "is no registry"),
    ] {
        let ended = Command::new(env!("CARGO_BIN_EXE_release")).args(arguments.split(' ')).output().unwrap();
        let printed = String::from_utf8([ended.stdout, ended.stderr].concat()).unwrap();
        assert!(printed.contains(expected), "{arguments}: {printed}");
    }
}
