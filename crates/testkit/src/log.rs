//! Captures the log of the tested code, or switches it off.

use std::fmt::{Debug, Write as _};
use std::sync::{Arc, LazyLock, Once};

use parking_lot::Mutex;
use tracing::field::Field;
use tracing::subscriber::DefaultGuard;
use tracing::{Dispatch, Event, Level, Subscriber};
use tracing_subscriber::Registry;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};

/// Switches logging off for the whole process, to save CPU time. Without any subscriber, tracing still prepares each
/// span for the crate `log`, and openraft opens dozens of spans for each message.
pub fn switch_off() {
    static OFF: Once = Once::new();
    OFF.call_once(|| {
        let nothing = Registry::default().with(LevelFilter::OFF);
        tracing::subscriber::set_global_default(nothing).expect("nobody else logs");
    });
}

/// Captures the log lines of the thread that created it, until it is dropped.
pub struct LogLines {
    lines: Lines,
    _guard: DefaultGuard,
}

/// A second subscriber, which exists as long as the process and enables nothing.
///
/// tracing caches for each call site whether any subscriber is interested. While only one subscriber exists, it asks
/// just the subscriber of the thread that first reaches the call site. If that thread had no [`LogLines`], the call
/// site would be disabled for all threads.
static ANOTHER: LazyLock<Dispatch> = LazyLock::new(|| Dispatch::new(Registry::default().with(LevelFilter::OFF)));

impl LogLines {
    /// Collects lines of level `info` and above from the module `target` and those below it.
    pub fn of(target: &'static str) -> Self {
        let lines = Lines { target, found: Arc::default() };
        LazyLock::force(&ANOTHER);
        let guard = tracing::subscriber::set_default(Registry::default().with(lines.clone()));
        Self { lines, _guard: guard }
    }

    /// Number of lines so far.
    pub fn count(&self) -> usize {
        self.lines.found.lock().len()
    }

    /// All lines so far, each with its fields as `name=value`.
    pub fn all(&self) -> Vec<String> {
        self.lines.found.lock().clone()
    }
}

#[derive(Clone)]
struct Lines {
    target: &'static str,
    found: Arc<Mutex<Vec<String>>>,
}

impl<S: Subscriber> Layer<S> for Lines {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if *event.metadata().level() <= Level::INFO && event.metadata().target().starts_with(self.target) {
            let mut line = String::new();
            event.record(&mut |field: &Field, value: &dyn Debug| {
                write!(line, "{field}={value:?} ").expect("a string takes everything");
            });
            self.found.lock().push(line);
        }
    }
}
