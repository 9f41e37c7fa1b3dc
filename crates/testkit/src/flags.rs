//! Assertions that a clap command accepts the flag syntax of Go's package `flag`, such as `-name=value` with one dash.

use clap::{Arg, Command, Error};

/// Suffixes of a boolean flag that Go reads as true. `FALSE` has those for false, and `NEITHER` some that Go rejects.
const TRUE: [&str; 7] = ["", "=true", "=1", "=t", "=T", "=TRUE", "=True"];
const FALSE: [&str; 6] = ["=false", "=0", "=f", "=F", "=FALSE", "=False"];
const NEITHER: [&str; 6] = ["=", "=yes", "=on", "=tRUE", "=2", "= true"];

/// Asserts that all of Go's spellings of each flag give the same result, that invalid booleans and arguments exit with
/// code 2, and that help exits with code 0.
///
/// `parse` parses the arguments of one command line, and returns the result as text so that results can be compared.
pub fn assert_go_spellings(command: &Command, parse: impl Fn(&[&str]) -> Result<String, Error>) {
    let lines = Lines { parse };
    for arg in command.get_arguments() {
        match arg.get_long() {
            None | Some("help" | "version") => {}
            Some(flag) if arg.is_require_equals_set() => lines.assert_boolean(flag),
            Some(flag) => lines.assert_valued(flag, &sample(arg)),
        }
    }
    for help in ["-h", "--h", "-help", "--help"] {
        lines.assert_ends(&[help], 0);
    }
    for wrong in ["word", "-", "---help", "-=1", "--no-such-flag", "-no-such-flag=1"] {
        lines.assert_ends(&[wrong], 2);
    }
}

/// A valid value for the flag: its default, or else an address, a version or `1`, depending on the name of its value.
fn sample(arg: &Arg) -> String {
    match arg.get_default_values() {
        [value, ..] => value.to_str().expect("defaults are text").to_owned(),
        [] => match arg.get_value_names() {
            Some([name]) if name.as_str() == "IP" => "::1".to_owned(),
            Some([name]) if name.as_str() == "HOST:PORT" => "localhost:1".to_owned(),
            Some([name]) if name.as_str() == "VERSION" => "1.2.3".to_owned(),
            _ => "1".to_owned(),
        },
    }
}

struct Lines<P> {
    parse: P,
}

impl<P: Fn(&[&str]) -> Result<String, Error>> Lines<P> {
    fn assert_boolean(&self, flag: &str) {
        let read = |values: &[&str]| {
            let lines = values.iter().flat_map(|value| [format!("-{flag}{value}"), format!("--{flag}{value}")]);
            let lines: Vec<String> = lines.collect();
            let lines: Vec<[&str; 1]> = lines.iter().map(|line| [line.as_str()]).collect();
            self.assert_alike(&lines.iter().map(<[&str; 1]>::as_slice).collect::<Vec<_>>())
        };
        assert_ne!(read(&TRUE), read(&FALSE), "--{flag} has no effect");
        for value in NEITHER {
            self.assert_ends(&[&format!("--{flag}{value}")], 2);
        }
        self.assert_ends(&[&format!("--{flag}"), "true"], 2);
    }

    fn assert_valued(&self, flag: &str, value: &str) {
        let (one, two) = (format!("-{flag}"), format!("--{flag}"));
        let (one_equals, two_equals) = (format!("{one}={value}"), format!("{two}={value}"));
        self.assert_alike(&[&[&one, value], &[&two, value], &[&one_equals], &[&two_equals]]);
        self.assert_ends(&[&two], 2);
    }

    /// Asserts that all command lines parse to the same result, and returns that result.
    fn assert_alike(&self, lines: &[&[&str]]) -> String {
        let mut first = None;
        for line in lines {
            let read = (self.parse)(line).unwrap_or_else(|error| panic!("{line:?} is refused: {error}"));
            assert_eq!(*first.get_or_insert_with(|| read.clone()), read, "{line:?} is read otherwise");
        }
        first.expect("there are lines")
    }

    fn assert_ends(&self, line: &[&str], code: i32) {
        match (self.parse)(line) {
            Ok(_) => panic!("{line:?} is accepted"),
            Err(error) => assert_eq!(error.exit_code(), code, "{line:?}: {error}"),
        }
    }
}
