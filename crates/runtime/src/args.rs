//! Command lines with Go's flag syntax, an environment variable for each flag, and shared groups of flags.
//!
//! In Go `-flag` equals `--flag`, a value may look like a flag, and a boolean takes its value only after `=`.
//! [`command`] gives every `bool` these rules, so it is declared as `#[arg(long)]` or `#[arg(long, default_value_t
//! = true)]`. The variables are called `DAPRCP_<COMPONENT>_<FLAG>`, because Kubernetes itself sets variables such
//! as `DAPR_…_PORT`.

use std::any::TypeId;
use std::ffi::OsString;
use std::ops::RangeInclusive;
use std::path::Path;

use clap::builder::{OsStr, PossibleValue, PossibleValuesParser, RangedI64ValueParser, TypedValueParser as _};
use clap::{Arg, ArgAction, Args, Command, CommandFactory, Parser};

/// Go's `strconv.ParseBool` accepts these besides `true`.
const TRUE: [&str; 5] = ["1", "t", "T", "TRUE", "True"];
/// Go's `strconv.ParseBool` accepts these besides `false`.
const FALSE: [&str; 5] = ["0", "f", "F", "FALSE", "False"];

/// Flags of logging.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Logs")]
pub struct LogArgs {
    /// Lowest level to log: debug, info, warn, error or fatal.
    #[arg(long, value_name = "LEVEL", default_value = "info")]
    pub log_level: String,
    /// Log JSON objects, one per line.
    #[arg(long)]
    pub log_as_json: bool,
    /// Go time layout of the times in the log, which are in UTC; empty means RFC 3339 with nanoseconds.
    #[arg(long, value_name = "LAYOUT", default_value = "")]
    pub log_timestamp_format: String,
    /// Outputs of the log, separated by commas: stdout, stderr or files. Without this and --log-file: stdout.
    #[arg(long, value_name = "OUTPUTS", default_value = "")]
    pub log_outputs: String,
    /// File to append the log to, besides --log-outputs.
    #[arg(long, value_name = "FILE", default_value = "")]
    pub log_file: String,
    /// Size in MiB at which a log file is rotated. Empty or 0: 100 if one of the next three flags is set, otherwise
    /// never.
    #[arg(long, value_name = "MIB", default_value = "")]
    pub log_file_max_size: String,
    /// Number of rotated log files to keep; empty or 0 means all.
    #[arg(long, value_name = "NUMBER", default_value = "")]
    pub log_file_max_backups: String,
    /// Days to keep a rotated log file; empty or 0 means no limit.
    #[arg(long, value_name = "DAYS", default_value = "")]
    pub log_file_max_age: String,
    /// Compression of rotated log files: none or gzip; empty means none.
    #[arg(long, value_name = "METHOD", default_value = "")]
    pub log_file_compression: String,
}

/// Flags of the metrics endpoint.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Metrics")]
pub struct MetricsArgs {
    /// Serve Prometheus metrics.
    #[arg(long, default_value_t = true)]
    pub enable_metrics: bool,
    /// TCP port of the metrics endpoint.
    #[arg(long, value_name = "PORT", default_value_t = 9090)]
    pub metrics_port: u16,
    /// Address the metrics endpoint listens on.
    #[arg(long, value_name = "ADDRESS", default_value = "0.0.0.0")]
    pub metrics_listen_address: String,
}

/// Flags of the health endpoint.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Health")]
pub struct HealthArgs {
    /// TCP port of the health endpoint, `/healthz`.
    #[arg(long, value_name = "PORT", default_value_t = 8080)]
    pub healthz_port: u16,
    /// Address the health endpoint listens on; empty means all.
    #[arg(long, value_name = "ADDRESS", default_value = "")]
    pub healthz_listen_address: String,
}

/// Flags for large clusters. `CONNECTIONS` is the default limit of the service.
#[derive(Args, Clone, Copy, Debug)]
#[command(next_help_heading = "Capacity")]
pub struct CapacityArgs<const CONNECTIONS: usize> {
    /// Limit for the connections of all clients to this replica, 16 to 10000000.
    #[arg(long, value_name = "COUNT", default_value = CONNECTIONS.to_string(), value_parser = count(16..=10_000_000))]
    pub max_connections: usize,
    /// Threads that serve requests, 1 to 256. If unset: two, but one for the scheduler, and for sentry on up to two
    /// cores.
    #[arg(long, value_name = "COUNT", value_parser = count(1..=256))]
    pub worker_threads: Option<usize>,
}

fn count(allowed: RangeInclusive<i64>) -> RangedI64ValueParser<usize> {
    RangedI64ValueParser::new().range(allowed)
}

/// Flags of the Kubernetes client.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Kubernetes")]
pub struct KubeArgs {
    /// Path of a kubeconfig file. If unset: $KUBECONFIG, the pod's service account, ~/.kube/config.
    #[arg(long, value_name = "FILE", default_value = "")]
    pub kubeconfig: String,
}

/// Parses the command line of the process. `component` is the service's name in lower case, such as `sentry`.
///
/// Exits with code 0 after `--help` and `--version`, and with code 2 after an invalid flag, as Go's flag package
/// does.
pub fn parse<A: Parser>(component: &str) -> A {
    parse_line(component, std::env::args_os()).unwrap_or_else(|error| error.exit())
}

/// Like [`parse`], for tests and tools. `arguments` does not contain the name of the program.
pub fn try_parse<A: Parser>(component: &str, arguments: &[&str]) -> Result<A, clap::Error> {
    parse_line(component, std::iter::once(component).chain(arguments.iter().copied()).map(OsString::from))
}

fn parse_line<A: Parser>(component: &str, line: impl IntoIterator<Item = OsString>) -> Result<A, clap::Error> {
    let command = command::<A>(component);
    let line = normalized(&command, without_repeated_program(component, line));
    A::from_arg_matches(&command.try_get_matches_from(line)?)
}

/// Drops a first argument such as `./placement`. Upstream's images have no entry point, so the commands in Compose
/// files begin with the program. A container runtime appends such a command to the entry point of our images.
fn without_repeated_program(component: &str, line: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut line = Vec::from_iter(line);
    let is_program = |path: &OsString| Flag::of(path).is_none() && Path::new(path).ends_with(component);
    if line.get(1).is_some_and(is_program) {
        line.remove(1);
    }
    line
}

/// The clap command of [`parse`], with Go's booleans and the environment variables.
pub fn command<A: CommandFactory>(component: &str) -> Command {
    let prefix = format!("DAPRCP_{}_", component.to_uppercase());
    let version = format!("{} (commit {})", crate::VERSION, crate::commit());
    // As in Go, the last of several equal flags wins.
    A::command().version(version).args_override_self(true).mut_args(|arg| match arg.get_long() {
        None | Some("help" | "version") => arg,
        Some(long) => {
            let name = format!("{prefix}{}", long.to_uppercase().replace('-', "_"));
            let arg = if is_bool(&arg) { go_bool(arg) } else { arg };
            arg.env(OsStr::from(OsString::from(name)))
        }
    })
}

fn is_bool(arg: &Arg) -> bool {
    arg.get_value_parser().type_id() == TypeId::of::<bool>()
}

fn go_bool(arg: Arg) -> Arg {
    let spellings = [PossibleValue::new("true").aliases(TRUE), PossibleValue::new("false").aliases(FALSE)];
    let parser = PossibleValuesParser::new(spellings).map(|text| text == "true" || TRUE.contains(&text.as_str()));
    let arg = if arg.get_default_values().is_empty() { arg.default_value("false") } else { arg };
    let arg = arg.action(ArgAction::Set).num_args(0..=1).require_equals(true).default_missing_value("true");
    arg.value_parser(parser)
}

/// Translates Go's syntax to clap's: two dashes, and values after `=`.
///
/// The first element is the name of the program. As in Go, the first argument that is not a flag ends the flags.
fn normalized(command: &Command, line: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut rest = line.into_iter();
    let mut normal: Vec<OsString> = rest.next().into_iter().collect();
    while let Some(argument) = rest.next() {
        let Some(Flag { dashes, name, has_value }) = Flag::of(&argument) else {
            normal.push(argument);
            normal.extend(rest);
            break;
        };
        if matches!(name.as_str(), "h" | "help") {
            normal.push("--help".into());
            continue;
        }
        let mut flag = OsString::from(if dashes == 1 { "-" } else { "" });
        flag.push(&argument);
        let takes_next =
            !has_value && command.get_arguments().any(|arg| arg.get_long() == Some(name.as_str()) && !is_bool(arg));
        if let Some(value) = takes_next.then(|| rest.next()).flatten() {
            flag.push("=");
            flag.push(value);
        }
        normal.push(flag);
    }
    normal
}

/// An argument that Go would read as a flag.
struct Flag {
    dashes: usize,
    name: String,
    has_value: bool,
}

impl Flag {
    fn of(argument: &std::ffi::OsStr) -> Option<Self> {
        let bytes = argument.as_encoded_bytes();
        let dashes = bytes.iter().take(2).take_while(|byte| **byte == b'-').count();
        let text = &bytes[dashes..];
        let name = text.split(|byte| *byte == b'=').next().unwrap_or_default();
        let is_flag = dashes > 0 && !name.is_empty() && !name.starts_with(b"-");
        is_flag.then(|| Self {
            dashes,
            name: String::from_utf8_lossy(name).into_owned(),
            has_value: name.len() < text.len(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Parser, Debug)]
    struct Flags {
        /// A port.
        #[arg(long, default_value_t = 1)]
        port: u16,
        #[command(flatten)]
        log: LogArgs,
        #[command(flatten)]
        metrics: MetricsArgs,
    }

    fn parsed(arguments: &[&str]) -> Flags {
        try_parse("sample", arguments).expect("these arguments are valid")
    }

    #[test]
    fn every_go_spelling_of_a_flag_is_accepted() {
        for line in [&["--port", "7"][..], &["--port=7"], &["-port", "7"], &["-port=7"]] {
            assert_eq!(parsed(line).port, 7, "{line:?}");
        }
    }

    #[test]
    fn a_boolean_takes_its_value_after_an_equals_sign_only() {
        assert!(parsed(&["--log-as-json"]).log.log_as_json);
        assert!(parsed(&["-log-as-json=true"]).log.log_as_json);
        assert!(!parsed(&["--enable-metrics=false"]).metrics.enable_metrics);
        assert!(try_parse::<Flags>("sample", &["--log-as-json", "true"]).is_err());
    }

    #[test]
    fn a_boolean_has_gos_spellings_and_no_others() {
        for text in ["true", "1", "t", "T", "TRUE", "True"] {
            assert!(parsed(&[&format!("--log-as-json={text}")]).log.log_as_json, "{text}");
        }
        for text in ["false", "0", "f", "F", "FALSE", "False"] {
            assert!(!parsed(&[&format!("--enable-metrics={text}")]).metrics.enable_metrics, "{text}");
        }
        for text in ["", "yes", "on", "tRUE", " true", "2"] {
            let error = try_parse::<Flags>("sample", &[&format!("--log-as-json={text}")]).expect_err(text);
            assert_eq!(error.exit_code(), 2);
            assert!(error.to_string().contains("[possible values: true, false]"), "{error}");
        }
    }

    #[test]
    fn a_value_may_look_like_a_flag() {
        assert_eq!(parsed(&["-log-file", "-port"]).log.log_file, "-port");
        assert_eq!(parsed(&["--log-level", "--log-file=x"]).log.log_level, "--log-file=x");
    }

    #[test]
    fn help_is_no_error_however_it_is_spelled() {
        for flag in ["-h", "--h", "-help", "--help", "-help=please"] {
            assert_eq!(try_parse::<Flags>("sample", &[flag]).expect_err(flag).exit_code(), 0);
        }
    }

    #[test]
    fn what_is_no_flag_ends_the_flags_and_is_an_error() {
        for word in ["word", "-", "---port", "-=7", "--=7"] {
            assert_eq!(try_parse::<Flags>("sample", &[word, "-h"]).expect_err(word).exit_code(), 2, "{word}");
        }
    }

    #[test]
    fn the_command_for_an_image_without_an_entry_point_is_accepted() {
        for program in ["./sample", "/sample", "sample"] {
            assert_eq!(parsed(&[program, "-port", "7"]).port, 7, "{program}");
        }
        assert_eq!(parsed(&["--log-file=logs/sample"]).log.log_file, "logs/sample");
        for line in [&["./other"][..], &["./resample"], &["--port=7", "./sample"]] {
            assert_eq!(try_parse::<Flags>("sample", line).expect_err("it is no flag").exit_code(), 2, "{line:?}");
        }
    }

    proptest::proptest! {
        #[test]
        fn no_line_panics(line in proptest::collection::vec("(--?)?(port|log-as-json|h|version|x)?=?.{0,3}", 0..4)) {
            let line: Vec<&str> = line.iter().map(String::as_str).collect();
            if let Err(error) = try_parse::<Flags>("sample", &line) {
                proptest::prop_assert!([0, 2].contains(&error.exit_code()));
            }
        }
    }

    #[test]
    fn the_last_of_several_equal_flags_wins() {
        assert_eq!(parsed(&["--port=7", "-port", "8"]).port, 8);
    }

    #[test]
    fn an_unknown_flag_fails_with_code_two_and_a_hint() {
        let error = try_parse::<Flags>("sample", &["--prot=7"]).expect_err("no such flag");
        assert_eq!(error.exit_code(), 2);
        assert!(error.to_string().contains("--port"), "{error}");
    }

    #[test]
    fn every_flag_names_its_environment_variable() {
        let help = command::<Flags>("sample").render_long_help().to_string();
        assert!(help.contains("DAPRCP_SAMPLE_METRICS_PORT"), "{help}");
    }
}
