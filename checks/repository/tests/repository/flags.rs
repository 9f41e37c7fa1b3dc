//! The tables in `docs/flags.md` are generated from the parsers of the services.

use std::fs;

use clap::{Arg, Command};
use runtime::args::command;

use crate::root;

const BEGIN: &str = "<!-- Generated from `args.rs` of the services and of `crates/runtime` by `make fix`. -->\n";
const END: &str = "<!-- End of what is generated. -->\n";
const HEAD: &str = "| Flag | Variable | Default | Meaning |\n|---|---|---|---|\n";

fn table(service: &Command) -> String {
    let rows: String = service.get_arguments().filter_map(row).collect();
    format!("\n## `{}`\n\n{HEAD}{rows}", service.get_name())
}

/// Returns `None` for `--help` and `--version`, which have no variable.
fn row(arg: &Arg) -> Option<String> {
    let (flag, variable) = (arg.get_long()?, arg.get_env()?.display());
    let default = match arg.get_default_values() {
        [value, ..] if !value.is_empty() => format!("`{}`", value.display()),
        _ => String::new(),
    };
    let help = arg.get_help().expect("every flag has a help text");
    let values = possible_values(arg);
    let hidden = if arg.is_hide_set() { " Not in `--help`." } else { "" };
    Some(format!("| `--{flag}` | `{variable}` | {default} | {help}.{values}{hidden} |\n"))
}

/// Names the values of an enumeration.
fn possible_values(arg: &Arg) -> String {
    let names: Vec<String> = arg.get_possible_values().iter().map(|value| format!("`{}`", value.get_name())).collect();
    let is_boolean = arg.is_require_equals_set();
    if names.is_empty() || is_boolean { String::new() } else { format!(" Possible values: {}.", names.join(", ")) }
}

pub fn services() -> [Command; 5] {
    [
        command::<operator::args::Args>("operator"),
        command::<sentry::args::Args>("sentry"),
        command::<placement::args::Args>("placement"),
        command::<injector::args::Args>("injector"),
        command::<scheduler::args::Args>("scheduler"),
    ]
}

#[test]
fn the_page_lists_every_flag() {
    let tables: String = services().iter().map(table).collect();
    let page = fs::read_to_string(root().join("docs/flags.md")).expect("the page");
    let (before, rest) = page.split_once(BEGIN).expect("the mark before the tables");
    let (_, after) = rest.split_once(END).expect("the mark after the tables");
    let page = format!("{before}{BEGIN}{tables}{END}{after}");
    testkit::golden(env!("CARGO_MANIFEST_DIR"), "../../docs/flags.md", &page);
}
