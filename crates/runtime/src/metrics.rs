//! The metrics that every process exports, and the conversion from OpenMetrics to the classic Prometheus text format.
//!
//! Each service registers its metrics in a [`Registry`]; `prometheus-client` appends `_total` to counters.
//! [`exposition`] writes the classic Prometheus format, in which the type line of a counter contains the full name,
//! as upstream's does.

mod app_ids;

use std::fmt::Write as _;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
pub use prometheus_client::registry::Registry;
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};

use crate::health::Health;
use crate::resources::memory_limit;
pub use app_ids::{AppIds, MAX_APP_IDS, Origin};

/// A registry with the metrics of the process (`process_*`), of its build and of its certificate.
pub fn registry(health: &Health) -> Registry {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(Process));
    let labels = [("version", crate::VERSION), ("commit", crate::commit())];
    let build = Family::<_, Gauge>::default();
    build.get_or_create(&labels).set(1);
    registry.register("dapr_build_info", "Version and commit of this program", build);
    registry.register_collector(Box::new(Certificate(health.clone())));
    registry
}

/// Unit of times in `/proc/<pid>/stat`, fixed by Linux (`USER_HZ`).
const TICKS_PER_SECOND: f64 = 100.0;

/// A memory limit of at least this many bytes means that there is none. cgroup v1 reports such a huge number instead.
const UNLIMITED: u64 = 1 << 60;

/// Collects the process's resource usage from `/proc/self` on each scrape.
#[derive(Debug)]
struct Process;

impl Collector for Process {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let usage = Usage::read();
        encode(
            &mut encoder,
            "process_cpu_seconds",
            "CPU time used, user and system",
            &ConstCounter::new(usage.cpu_seconds),
        )?;
        for (name, help, value) in [
            ("process_resident_memory_bytes", "Memory resident (VmRSS)", usage.resident_bytes),
            (
                "process_resident_anonymous_memory_bytes",
                "Resident memory that no file backs (RssAnon)",
                usage.anonymous_bytes,
            ),
            ("process_virtual_memory_bytes", "Address space (VmSize)", usage.virtual_bytes),
            ("process_open_fds", "Open file descriptors", usage.open_fds),
            ("process_start_time_seconds", "Start time in seconds since the Unix epoch", usage.start_seconds),
        ] {
            encode(&mut encoder, name, help, &ConstGauge::new(value))?;
        }
        let help = "Used part of a limit of this process; 0 without that limit";
        let mut used = encoder.encode_descriptor("dapr_limit_used_ratio", help, None, MetricType::Gauge)?;
        for (name, amount, limit) in [
            // Only anonymous memory counts, because the kernel reclaims file-backed pages before it kills a process.
            ("memory", usage.anonymous_bytes, memory_limit().filter(|limit| *limit < UNLIMITED)),
            ("open_files", usage.open_fds, getrlimit(Resource::Nofile).current),
        ] {
            #[expect(clippy::cast_precision_loss, reason = "a ratio needs few digits")]
            let ratio = limit.map_or(0.0, |limit| amount as f64 / limit as f64);
            ConstGauge::new(ratio).encode(used.encode_family(&[("limit", name)])?)?;
        }
        Ok(())
    }
}

/// Collects the time until the process's certificate expires, on each scrape.
#[derive(Debug)]
struct Certificate(Health);

impl Collector for Certificate {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let Some(seconds) = self.0.certificate_seconds() else { return Ok(()) };
        let help = "Seconds until the certificate of this process expires";
        encode(&mut encoder, "dapr_certificate_expiry_seconds", help, &ConstGauge::new(seconds))
    }
}

fn encode(encoder: &mut DescriptorEncoder<'_>, name: &str, help: &str, metric: &impl EncodeMetric) -> std::fmt::Result {
    let metric_encoder = encoder.encode_descriptor(name, help, None, metric.metric_type())?;
    metric.encode(metric_encoder)
}

/// The process's resource usage. A value that cannot be read from `/proc` is zero.
#[derive(Debug, Default)]
struct Usage {
    cpu_seconds: f64,
    resident_bytes: i64,
    anonymous_bytes: i64,
    virtual_bytes: i64,
    open_fds: i64,
    start_seconds: i64,
}

impl Usage {
    fn read() -> Self {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
        let boot = std::fs::read_to_string("/proc/stat").unwrap_or_default();
        // The command name may contain spaces, so split after it. The next field is number 3 in proc(5).
        let fields: Vec<f64> = stat
            .rsplit_once(')')
            .map(|(_, rest)| rest.split_whitespace().map(|f| f.parse().unwrap_or(0.0)).collect())
            .unwrap_or_default();
        let field = |number: usize| fields.get(number - 3).copied().unwrap_or(0.0);
        let boot_seconds = boot.lines().find_map(|line| line.strip_prefix("btime ")?.parse::<i64>().ok()).unwrap_or(0);
        #[expect(clippy::cast_possible_truncation, reason = "seconds since boot fit")]
        let start_seconds = boot_seconds + (field(22) / TICKS_PER_SECOND) as i64;
        Self {
            cpu_seconds: (field(14) + field(15)) / TICKS_PER_SECOND,
            resident_bytes: kibibytes(&status, "VmRSS:"),
            anonymous_bytes: kibibytes(&status, "RssAnon:"),
            virtual_bytes: kibibytes(&status, "VmSize:"),
            open_fds: open_files().unwrap_or(0),
            start_seconds,
        }
    }
}

fn open_files() -> Option<i64> {
    match std::fs::read_dir("/proc/self/fd") {
        Ok(files) => files.count().try_into().ok(),
        // Listing the directory needs a descriptor too, so this error means that the limit is reached.
        Err(error) if Errno::from_io_error(&error) == Some(Errno::MFILE) => {
            getrlimit(Resource::Nofile).current?.try_into().ok()
        }
        Err(_) => None,
    }
}

/// Returns the value of the line `key` in `/proc/self/status`, converted from KiB to bytes.
fn kibibytes(status: &str, key: &str) -> i64 {
    status.lines().find_map(|line| line.strip_prefix(key)?.split_whitespace().next()?.parse::<i64>().ok()).unwrap_or(0)
        * 1024
}

/// Writes the Prometheus text format 0.0.4.
pub fn exposition(registry: &Registry) -> Result<String, std::fmt::Error> {
    let mut open_metrics = String::new();
    prometheus_client::encoding::text::encode(&mut open_metrics, registry)?;
    let mut counters = std::collections::HashSet::new();
    for line in open_metrics.lines() {
        if let Some(name) = line.strip_prefix("# TYPE ").and_then(|rest| rest.strip_suffix(" counter")) {
            counters.insert(name.to_owned());
        }
    }
    let mut text = String::with_capacity(open_metrics.len());
    for line in open_metrics.lines() {
        match line.strip_prefix("# ") {
            None => writeln!(text, "{line}")?,
            Some(comment) => write_comment(&mut text, comment, &counters)?,
        }
    }
    Ok(text)
}

/// Converts an OpenMetrics comment line to the classic format. `HELP` and `TYPE` are kept, with `_total` appended to a
/// counter's name. Other comments are dropped.
fn write_comment(text: &mut String, comment: &str, counters: &std::collections::HashSet<String>) -> std::fmt::Result {
    let mut words = comment.splitn(3, ' ');
    match (words.next(), words.next(), words.next()) {
        (Some(kind @ ("HELP" | "TYPE")), Some(name), Some(rest)) => {
            let suffix = if counters.contains(name) { "_total" } else { "" };
            let rest = if rest == "unknown" { "untyped" } else { rest };
            writeln!(text, "# {kind} {name}{suffix} {rest}")
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prometheus_client::metrics::counter::Counter;

    #[test]
    fn a_counter_has_one_name_in_type_line_and_sample() {
        let mut registry = Registry::default();
        let counter = Counter::<u64>::default();
        registry.register("dapr_sample", "A sample", counter.clone());
        registry.register("dapr_level", "A level", Gauge::<i64>::default());
        counter.inc();
        let text = exposition(&registry).expect("writing to a string cannot fail");
        assert_eq!(
            text,
            "# HELP dapr_sample_total A sample.\n# TYPE dapr_sample_total counter\ndapr_sample_total 1\n\
             # HELP dapr_level A level.\n# TYPE dapr_level gauge\ndapr_level 0\n"
        );
    }

    #[test]
    fn the_process_reports_memory_that_it_has() {
        let usage = Usage::read();
        assert!(usage.resident_bytes > 100 * 1024, "{usage:?}");
        assert!(usage.anonymous_bytes > 0 && usage.anonymous_bytes <= usage.resident_bytes, "{usage:?}");
        assert!(usage.open_fds > 0 && usage.start_seconds > 1_600_000_000, "{usage:?}");
    }
}
