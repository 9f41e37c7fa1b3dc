//! What only a whole process can show: signals, its log, and flags from the environment. Each test starts its own
//! binary again as that process.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

use clap::Parser;
use runtime::args::{LogArgs, try_parse};
use runtime::{BoxError, TaskSet, block_on, logging};
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Environment variable that is set only in the child process.
const PART: &str = "RUNTIME_PROCESS_TEST_PART";

#[derive(Parser)]
struct Flags {
    /// A port.
    #[arg(long, default_value_t = 1)]
    port: u16,
    #[command(flatten)]
    log: LogArgs,
}

/// The test `name` as a child process, with flags from the environment.
fn child(name: &str, flags: &[(&str, &str)]) -> Command {
    let mut command = Command::new(std::env::current_exe().expect("a test has a file"));
    command.args(["--exact", name, "--nocapture"]).env(PART, name).stdout(Stdio::piped());
    command.envs(flags.iter().map(|(flag, value)| (format!("DAPRCP_SAMPLE_{flag}"), value)));
    command
}

/// Runs the test `name` as a child process, and returns its output.
fn output(name: &str, flags: &[(&str, &str)]) -> String {
    let output = child(name, flags).output().expect("the test can run itself");
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    assert!(output.status.success(), "{text}");
    text
}

/// Runs the test `name` in a child process, and sends it SIGTERM after it has printed "up". Returns the exit code and
/// the later output.
fn after_sigterm(name: &str) -> (Option<i32>, Vec<String>) {
    let mut child = child(name, &[]).spawn().expect("the test can run itself");
    let mut lines = BufReader::new(child.stdout.take().expect("it is piped")).lines().map_while(Result::ok);
    assert!(lines.any(|line| line.ends_with("up")), "the child ended before it was up");
    terminate(child.id());
    (child.wait().expect("the child ends").code(), lines.collect())
}

fn terminate(process: u32) {
    let killed = Command::new("sh").args(["-c", &format!("kill -TERM {process}")]).status();
    assert!(killed.expect("kill exists").success());
}

/// In the child process: runs `service` and exits with its code.
fn play(service: impl Future<Output = Result<(), BoxError>>) -> ! {
    let code = block_on(None, service);
    std::process::exit(i32::from(code != ExitCode::SUCCESS));
}

fn is_child() -> bool {
    std::env::var_os(PART).is_some()
}

/// In the child process.
fn start_logging() {
    let flags: Flags = try_parse("sample", &[]).expect("the flags are valid");
    logging::init("dapr.sample", &flags.log).expect("logging starts");
}

/// Prints "up" when the other future of a `join!` handles signals, which is once it was polled twice.
async fn up() {
    tokio::task::yield_now().await;
    println!("up");
}

#[test]
fn a_signal_while_starting_ends_with_code_zero() {
    if is_child() {
        play(async {
            println!("up");
            std::future::pending().await
        });
    }
    let (code, _) = after_sigterm("a_signal_while_starting_ends_with_code_zero");
    assert_eq!(code, Some(0));
}

/// The service has started everything, and waits for signals a moment later.
#[test]
fn a_signal_between_the_start_and_the_wait_for_signals_is_not_lost() {
    if is_child() {
        play(async {
            let mut terminate = signal(SignalKind::terminate())?;
            let (arrived, wait) = std::sync::mpsc::channel();
            let mut other = JoinSet::new();
            other.spawn(async move {
                terminate.recv().await;
                arrived.send(())
            });
            println!("up");
            // Blocks this future on purpose, so that nothing in it can react.
            wait.recv()?;
            let mut tasks = TaskSet::new();
            tasks.spawn("waits", |stop| async move { Ok(timeout(Duration::from_secs(10), stop.cancelled()).await?) });
            Ok(tasks.until_shutdown(Duration::from_secs(30)).await?)
        });
    }
    let (code, _) = after_sigterm("a_signal_between_the_start_and_the_wait_for_signals_is_not_lost");
    assert_eq!(code, Some(0));
}

#[test]
fn a_signal_hands_over_stops_the_tasks_and_ends_with_code_zero() {
    if is_child() {
        play(async {
            let mut tasks = TaskSet::new();
            tasks.spawn("waits", |stop| async move {
                stop.cancelled().await;
                println!("stopped");
                Ok(())
            });
            let transfer_leadership = async { println!("handed over") };
            let (ended, ()) =
                tokio::join!(tasks.until_shutdown_after(transfer_leadership, Duration::from_secs(30)), up());
            Ok(ended?)
        });
    }
    let (code, said) = after_sigterm("a_signal_hands_over_stops_the_tasks_and_ends_with_code_zero");
    assert_eq!((code, said.join(" ").as_str()), (Some(0), "handed over stopped"));
}

#[test]
fn a_task_that_does_not_stop_in_time_is_named_and_aborted() {
    if is_child() {
        start_logging();
        play(async {
            let mut tasks = TaskSet::new();
            tasks.spawn("stuck", |_| std::future::pending());
            let (ended, ()) = tokio::join!(tasks.until_shutdown(Duration::from_millis(20)), up());
            Ok(ended?)
        });
    }
    let (code, said) = after_sigterm("a_task_that_does_not_stop_in_time_is_named_and_aborted");
    assert_eq!(code, Some(0));
    assert!(said.iter().any(|line| line.contains(" level=warning ") && line.contains(" tasks=stuck")), "{said:?}");
}

#[test]
fn a_second_signal_ends_a_process_that_does_not_stop() {
    if is_child() {
        play(async {
            let mut tasks = TaskSet::new();
            tasks.spawn("stuck", |stop| async move {
                stop.cancelled().await;
                terminate(std::process::id());
                std::future::pending().await
            });
            let (ended, ()) = tokio::join!(tasks.until_shutdown(Duration::from_secs(30)), up());
            Ok(ended?)
        });
    }
    let (code, _) = after_sigterm("a_second_signal_ends_a_process_that_does_not_stop");
    assert_eq!(code, Some(1));
}

#[test]
fn a_flag_can_come_from_the_environment_and_the_command_line_wins() {
    if is_child() {
        let port = |line: &[&str]| try_parse::<Flags>("sample", line).expect("the flags are valid").port;
        println!("ports: {} {}", port(&[]), port(&["--port=8"]));
        return;
    }
    let said = output("a_flag_can_come_from_the_environment_and_the_command_line_wins", &[("PORT", "7")]);
    assert!(said.contains("ports: 7 8"), "{said}");
}

#[test]
fn a_log_level_includes_all_that_are_more_severe() {
    if is_child() {
        start_logging();
        tracing::debug!("a line");
        tracing::info!("a line");
        tracing::warn!("a line");
        tracing::error!("a line");
        logging::fatal("a line");
        return;
    }
    let levels = ["debug", "info", "warning", "error", "fatal"];
    for (flag, lowest) in [("debug", 0), ("info", 1), ("warn", 2), ("Warning", 2), ("ERROR", 3), ("fatal", 4)] {
        let said = output("a_log_level_includes_all_that_are_more_severe", &[("LOG_LEVEL", flag)]);
        let found = said.lines().filter_map(|line| line.split_once(" level=")?.1.split(' ').next());
        assert_eq!(found.collect::<Vec<_>>(), levels[lowest..], "{flag}");
    }
}

/// Runs the test `name` in `times` child processes that log to one file. Returns the lines.
fn logged(name: &str, times: usize) -> Vec<Value> {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let path = file.path().to_str().expect("UTF-8");
    for _ in 0..times {
        output(name, &[("LOG_FILE", path), ("LOG_AS_JSON", "1")]);
    }
    let text = std::fs::read_to_string(path).expect("the log");
    text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

#[test]
fn a_restarted_process_appends_to_its_log() {
    if is_child() {
        start_logging();
        let call = tracing::info_span!("call", peer = "a", number = 1);
        call.in_scope(|| tracing::info!(target: "dapr.sample.part", number = 2, "a line"));
        return logging::flush();
    }
    let lines = logged("a_restarted_process_appends_to_its_log", 2);
    assert_eq!(lines.len(), 2, "{lines:?}");
    for line in lines {
        let fields = ["level", "msg", "scope", "type", "ver", "peer", "number"].map(|name| line[name].clone());
        let wanted = json!(["info", "a line", "dapr.sample.part", "log", runtime::VERSION, "a", 2]);
        assert_eq!(json!(fields), wanted);
    }
}

#[test]
fn warnings_of_openraft_are_written_but_not_each_repetition() {
    if is_child() {
        start_logging();
        for _ in 0..100 {
            tracing::warn!(target: "openraft::replication", target = 2, "no answer");
            tracing::info!(target: "openraft::replication", "chatter");
            tracing::warn!(target: "kube_client::client", "a Secret");
        }
        tracing::error!(target: "openraft::core", "a vote was refused");
        for _ in 0..2 {
            tracing::info!("ours");
        }
        return logging::flush();
    }
    let lines = logged("warnings_of_openraft_are_written_but_not_each_repetition", 1);
    let told: Vec<_> = lines.iter().map(|line| json!([line["msg"], line["module"]])).collect();
    let expected = [
        json!(["no answer", "openraft::replication"]),
        json!(["a vote was refused", "openraft::core"]),
        json!(["ours", null]),
        json!(["ours", null]),
    ];
    assert_eq!(told, expected);
    assert_eq!(lines[0]["target"], 2, "fields stay");
}

/// In the child process: logs `lines` lines of more than 1 KiB, and ends as a service does.
fn log_and_end(lines: usize) -> ! {
    play(async {
        logging::init("dapr.sample", &try_parse::<Flags>("sample", &[])?.log)?;
        for number in 0..lines {
            tracing::info!(number, filling = "x".repeat(1024), "a line");
        }
        Ok(())
    })
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).expect("the log")
}

/// The field `number` of all lines that have it.
fn numbers(log: &str) -> Vec<usize> {
    log.lines().filter_map(|line| line.split_once(" number=")?.1.split(' ').next()?.parse().ok()).collect()
}

#[test]
fn each_output_gets_each_line_once() {
    const NAME: &str = "each_output_gets_each_line_once";
    if is_child() {
        log_and_end(2);
    }
    for (outputs, file, expected) in [
        ("", "", [2, 0, 0]),
        ("stderr", "", [0, 2, 0]),
        ("", "a.log", [0, 0, 2]),
        ("stdout, ./a.log,,stderr,stdout", "a.log", [2, 2, 2]),
    ] {
        let directory = tempfile::tempdir().expect("a directory");
        let mut child = child(NAME, &[("LOG_OUTPUTS", outputs), ("LOG_FILE", file)]);
        let ended = child.current_dir(&directory).output().expect("the test can run itself");
        let in_file = std::fs::read(directory.path().join("a.log")).unwrap_or_default();
        let lines = [ended.stdout, ended.stderr, in_file].map(|log| numbers(&String::from_utf8_lossy(&log)).len());
        assert_eq!(lines, expected, "{outputs:?} and {file:?}");
    }
}

#[test]
fn log_flags_are_checked_and_the_time_has_the_given_layout() {
    const NAME: &str = "log_flags_are_checked_and_the_time_has_the_given_layout";
    if is_child() {
        log_and_end(1);
    }
    for (flag, value, code, text) in [
        ("LOG_FILE_MAX_SIZE", "10MB", 1, "--log-file-max-size: \"10MB\" is not a whole number"),
        ("LOG_FILE_MAX_BACKUPS", "-1", 1, "--log-file-max-backups: \"-1\" is not a whole number"),
        ("LOG_FILE_MAX_AGE", "1.5", 1, "--log-file-max-age: \"1.5\" is not a whole number"),
        ("LOG_FILE_COMPRESSION", "zip", 1, "\"zip\" is not a compression; allowed are none and gzip"),
        ("LOG_OUTPUTS", "stdout,/dev/null/a", 1, "--log-outputs: cannot append to /dev/null/a: Not a directory"),
        ("LOG_FILE_MAX_AGE", "7", 0, "the flags for rotation have no effect"),
        ("LOG_TIMESTAMP_FORMAT", "in \"MST\"", 0, "time=\"in \\\"UTC\\\"\" level=info"),
    ] {
        let ended = child(NAME, &[(flag, value)]).output().expect("the test can run itself");
        let said = String::from_utf8([ended.stdout, ended.stderr].concat()).expect("UTF-8");
        assert!(ended.status.code() == Some(code) && said.contains(text), "{flag}={value}: {said}");
    }
}

#[test]
fn rotation_keeps_whole_lines_in_order_and_deletes_only_its_own_files_beyond_the_limits() {
    const NAME: &str = "rotation_keeps_whole_lines_in_order_and_deletes_only_its_own_files_beyond_the_limits";
    const LINES: usize = 3000;
    if is_child() {
        log_and_end(LINES);
    }
    for (limit, value, compression, rotated_files) in
        [("LOG_FILE_MAX_BACKUPS", "2", "gzip", 2), ("LOG_FILE_MAX_AGE", "30", "none", 3)]
    {
        let directory = tempfile::tempdir().expect("a directory");
        let path = |name: &str| directory.path().join(name);
        for name in ["a-2020-01-02T03-04-05.678.log.gz", "a-notes.log", "b-2020-01-02T03-04-05.678.log"] {
            std::fs::write(path(name), "").expect("a file");
        }
        let flags =
            [("LOG_FILE", "a.log"), ("LOG_FILE_MAX_SIZE", "1"), ("LOG_FILE_COMPRESSION", compression), (limit, value)];
        assert!(child(NAME, &flags).current_dir(&directory).output().expect("it runs").status.success());

        let entries = std::fs::read_dir(&directory).expect("the directory");
        let mut names: Vec<_> =
            entries.map(|entry| entry.expect("an entry").file_name().display().to_string()).collect();
        names.sort();
        assert_eq!(names.split_off(rotated_files), ["a-notes.log", "a.log", "b-2020-01-02T03-04-05.678.log"]);
        let mut log = String::new();
        for name in names {
            assert!(name.ends_with(if compression == "gzip" { ".log.gz" } else { ".log" }), "{name}");
            let plain = Command::new("gzip").arg("-dcf").arg(path(&name)).output().expect("gzip exists").stdout;
            assert!((1 << 20..(1 << 20) + 2048).contains(&plain.len()), "{name} has {} bytes", plain.len());
            log.push_str(&String::from_utf8(plain).expect("UTF-8"));
        }
        let numbers = numbers(&(log + &read(&path("a.log"))));
        assert_eq!(numbers, (LINES - numbers.len()..LINES).collect::<Vec<_>>());
        assert_eq!(numbers.len() == LINES, rotated_files == 3);
    }
}

#[test]
fn a_file_that_is_full_or_hangs_stalls_nothing() {
    const NAME: &str = "a_file_that_is_full_or_hangs_stalls_nothing";
    const LINES: usize = 9000;
    if is_child() {
        log_and_end(LINES);
    }
    let directory = tempfile::tempdir().expect("a directory");
    let pipe = directory.path().join("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().expect("mkfifo exists").success());
    let _never_read = std::fs::File::options().read(true).write(true).open(&pipe).expect("the pipe");
    let outputs = format!("/dev/full,{},stdout", pipe.display());
    let ended = child(NAME, &[("LOG_OUTPUTS", &outputs)]).output().expect("the test can run itself");
    assert!(ended.status.success());
    assert_eq!(numbers(&String::from_utf8_lossy(&ended.stdout)).len(), LINES);
    let errors = String::from_utf8_lossy(&ended.stderr);
    assert_eq!(errors.lines().count(), 1, "{errors}");
    assert!(errors.contains("log file cannot be written") && errors.contains("path=/dev/full"), "{errors}");
}

#[test]
fn a_log_continues_when_its_directory_returns_and_counts_what_was_lost() {
    if is_child() {
        start_logging();
        let log = |number: usize| {
            tracing::info!(number, "a line");
            logging::flush();
        };
        log(0);
        std::fs::remove_dir_all("logs").expect("the directory exists");
        (1..3).for_each(log);
        std::fs::create_dir("logs").expect("the directory is gone");
        return (3..5).for_each(log);
    }
    for size in ["0", "1"] {
        let directory = tempfile::tempdir().expect("a directory");
        std::fs::create_dir(directory.path().join("logs")).expect("a directory");
        let flags = [("LOG_FILE", "logs/a.log"), ("LOG_FILE_MAX_SIZE", size)];
        let mut child = child("a_log_continues_when_its_directory_returns_and_counts_what_was_lost", &flags);
        assert!(child.current_dir(&directory).output().expect("it runs").status.success());
        let log = read(&directory.path().join("logs/a.log"));
        assert_eq!(numbers(&log), [3, 4]);
        assert!(log.matches("log lines were lost").count() == 1 && log.contains(" lines=2 "), "{log}");
    }
}
