//! Log lines in upstream's two formats: logrus' `key="value"` text, and one JSON object per line.
//!
//! Every line has the fields `time`, `level`, `msg`, `scope`, `type` (always `log`), `instance` (host name) and `ver`,
//! as well as the fields of the event and its spans. The scope is the event's target if that begins with `dapr.`, and
//! otherwise the scope of the process. Lines from openraft are rate-limited. They also have `module`, and `left_out`
//! with the number of suppressed lines.

mod error;
mod format;
mod log_file;
mod outputs;
mod rotation;
mod time_layout;

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use serde_json::Value;
use tracing::callsite::Identifier;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::registry::LookupSpan;

use crate::args::LogArgs;
use crate::log_limiter::LogLimiter;
pub use error::LogError;
use format::Format;
use outputs::Outputs;
use rotation::Rotation;
use time_layout::TimeLayout;

/// Maximum length of a field's value, in characters. Longer ones are truncated, because tenants and clients control
/// some of them.
const LONGEST: usize = 2048;

static SINK: OnceLock<Sink> = OnceLock::new();

/// Installs the global logger as the flags in `args` configure it. `scope` is the name of the process in the log, such
/// as `dapr.sentry`.
pub fn init(scope: &'static str, args: &LogArgs) -> Result<(), LogError> {
    let level = level(&args.log_level)?;
    let rotation = Rotation::from_flags(args)?;
    let time_layout = TimeLayout::new(&args.log_timestamp_format);
    let format = Arc::new(Format { scope, instance: crate::hostname(), json: args.log_as_json, time_layout });
    let outputs = Outputs::open(args, rotation, &format)?;
    let rotates_nothing = rotation.is_some() && !outputs.has_file();
    SINK.set(Sink { format, outputs }).map_err(|_| LogError::Twice)?;
    let subscriber = tracing_subscriber::registry().with(LineLayer::default().with_filter(filter(level)));
    tracing::subscriber::set_global_default(subscriber).map_err(|_| LogError::Twice)?;
    if rotates_nothing {
        tracing::warn!("the flags for rotation have no effect: neither --log-file nor --log-outputs names a file");
    }
    Ok(())
}

/// Waits briefly until the queued lines are written to the log files. [`fatal`] and [`crate::block_on`] call it last.
pub fn flush() {
    if let Some(sink) = SINK.get() {
        sink.outputs.flush();
    }
}

/// Returns the filter for `level`. Some libraries are limited to `warn` or `error`, because they are too verbose below
/// that.
fn filter(level: LevelFilter) -> Targets {
    let quiet = ["h2", "hyper", "hyper_util", "openraft", "rustls", "tower", "tonic"];
    Targets::new()
        .with_default(level)
        .with_targets(quiet.map(|target| (target, level.min(LevelFilter::WARN))))
        // kube's warnings repeat errors that callers report anyway. `kube_client` also quotes responses that it cannot
        // decode, which may be Secrets.
        .with_targets(["kube_client", "kube_runtime"].map(|target| (target, level.min(LevelFilter::ERROR))))
}

/// Writes a line of level `fatal` regardless of the configured level; to standard error if logging was not started.
pub fn fatal(message: &str) {
    match SINK.get() {
        Some(sink) => sink.outputs.write(&sink.format.line("fatal", sink.format.scope, message, BTreeMap::new())),
        None => drop(writeln!(io::stderr(), "{message}")),
    }
    flush();
}

fn level(text: &str) -> Result<LevelFilter, LogError> {
    match text.to_ascii_lowercase().as_str() {
        "debug" => Ok(LevelFilter::DEBUG),
        "info" => Ok(LevelFilter::INFO),
        "warn" | "warning" => Ok(LevelFilter::WARN),
        "error" => Ok(LevelFilter::ERROR),
        "fatal" => Ok(LevelFilter::OFF),
        _ => Err(LogError::Level { found: text.to_owned() }),
    }
}

struct Sink {
    format: Arc<Format>,
    outputs: Outputs,
}

/// The layer that writes events as lines.
struct LineLayer {
    /// Limits each call site in openraft to one line per minute. openraft warns on every failed attempt, which is four
    /// times a second for a member that is gone.
    openraft_limit: LogLimiter<Identifier>,
}

impl Default for LineLayer {
    fn default() -> Self {
        Self { openraft_limit: LogLimiter::new(1, Duration::from_mins(1)) }
    }
}

/// Fields of a span, stored in its extensions.
#[derive(Default)]
struct Fields(BTreeMap<String, Value>);

impl Visit for Fields {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.put(field, value.into());
    }
    fn record_bool(&mut self, field: &Field, value: bool) {
        self.put(field, value.into());
    }
    fn record_i64(&mut self, field: &Field, value: i64) {
        self.put(field, value.into());
    }
    fn record_u64(&mut self, field: &Field, value: u64) {
        self.put(field, value.into());
    }
    fn record_f64(&mut self, field: &Field, value: f64) {
        self.put(field, value.into());
    }
    fn record_error(&mut self, field: &Field, value: &(dyn std::error::Error + 'static)) {
        self.put(field, crate::error_chain(value).into());
    }
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        self.put(field, format!("{value:?}").into());
    }
}

impl Fields {
    fn put(&mut self, field: &Field, value: Value) {
        self.0.insert(field.name().to_owned(), shortened(value));
    }
}

fn shortened(mut value: Value) -> Value {
    if let Value::String(text) = &mut value
        && let Some((end, _)) = text.char_indices().nth(LONGEST)
    {
        text.truncate(end);
        text.push('…');
    }
    value
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for LineLayer {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let mut fields = Fields::default();
        attributes.record(&mut fields);
        if let Some(span) = context.span(id) {
            span.extensions_mut().insert(fields);
        }
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        if let Some(span) = context.span(id)
            && let Some(fields) = span.extensions_mut().get_mut::<Fields>()
        {
            values.record(fields);
        }
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let Some(sink) = SINK.get() else { return };
        let (metadata, mut fields) = (event.metadata(), Fields::default());
        if metadata.target().starts_with("openraft") {
            let Some(left_out) = self.openraft_limit.next(metadata.callsite()) else { return };
            fields.0.insert("left_out".to_owned(), left_out.into());
            fields.0.insert("module".to_owned(), metadata.target().into());
        }
        for span in context.event_scope(event).into_iter().flatten().collect::<Vec<_>>().into_iter().rev() {
            if let Some(of_span) = span.extensions().get::<Fields>() {
                fields.0.extend(of_span.0.iter().map(|(name, value)| (name.clone(), value.clone())));
            }
        }
        event.record(&mut fields);
        let message = match fields.0.remove("message") {
            Some(Value::String(text)) => text,
            other => other.map(|value| value.to_string()).unwrap_or_default(),
        };
        let target = metadata.target();
        let scope = if target.starts_with("dapr.") { target } else { sink.format.scope };
        sink.outputs.write(&sink.format.line(level_name(*metadata.level()), scope, &message, fields.0));
    }
}

fn level_name(level: Level) -> &'static str {
    match level {
        Level::ERROR => "error",
        Level::WARN => "warning",
        Level::INFO => "info",
        Level::DEBUG | Level::TRACE => "debug",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_is_cut_between_characters() {
        for (length, expected) in [(LONGEST, LONGEST), (1 << 20, LONGEST + 1)] {
            let text = shortened("ä".repeat(length).into());
            assert_eq!(text.as_str().map(|text| text.chars().count()), Some(expected));
        }
        assert_eq!(shortened(3.into()), 3);
    }

    #[test]
    fn an_unknown_level_names_the_flag_and_what_is_allowed() {
        let error = level("loud").expect_err("no such level").to_string();
        assert!(error.contains("--log-level") && error.contains("loud") && error.contains("fatal"), "{error}");
    }
}
