//! Formats the output of `stat`: tables of the apps, of their traffic to each peer, and of the sidecars.

use literals::quantity;

use super::{Figures, Kind, Sidecar, Traffic};
use crate::core::output::view::{Block, Cell, Tone};
use crate::core::output::words::{count, size, some};

impl Kind {
    pub fn word(self) -> &'static str {
        match self {
            Self::Serve => "called by",
            Self::Consume => "consumes",
            Self::InputBinding => "input binding",
            Self::Call => "calls",
            Self::Publish => "publishes",
            Self::OutputBinding => "output binding",
            Self::State => "state",
            Self::Secret => "secrets",
            Self::Configuration => "configuration",
            Self::Conversation => "conversation",
            Self::Crypto => "cryptography",
            Self::Lock => "locks",
            Self::Other => "other building blocks",
            Self::Job => "runs jobs",
            Self::Reminder => "runs reminders",
            Self::Activity => "runs activity",
            Self::Execution => "runs workflow",
            Self::Actor => "actors",
            Self::Workflow => "workflows",
            Self::Schedule => "jobs",
            Self::Api => "HTTP",
        }
    }
}

fn latency(milliseconds: Option<f64>) -> Cell {
    Cell::or_none(milliseconds.map(|time| if time < 10.0 { format!("{time:.1}ms") } else { format!("{time:.0}ms") }))
}

impl Figures {
    fn cells(&self) -> Vec<Cell> {
        let errors = |ratio: f64| {
            Cell::toned(format!("{:.1}%", 100.0 * ratio), if ratio > 0.0 { Tone::Bad } else { Tone::Plain })
        };
        vec![format!("{:.1}", self.requests_per_second).into(), self.error_ratio.map_or_else(Cell::none, errors)]
    }
}

impl Sidecar {
    fn cells(&self) -> Vec<Cell> {
        let limit = self.memory_limit.as_deref().and_then(|limit| quantity::parse(limit).ok());
        let is_near = self.memory_bytes.zip(limit).is_some_and(|(memory, limit)| memory > 0.9 * limit);
        let memory = |bytes| Cell::toned(size(bytes), if is_near { Tone::Warning } else { Tone::Plain });
        let breakers = Cell::toned(some(&self.open_breakers), Tone::Bad);
        vec![
            (&self.namespace).into(),
            (&self.pod).into(),
            self.memory_bytes.map_or_else(Cell::none, memory),
            Cell::or_none(limit.map(size)),
            if self.open_breakers.is_empty() { Cell::none() } else { breakers },
        ]
    }
}

impl Traffic {
    pub fn view(&self) -> Vec<Block> {
        let name = |namespace: &String, app_id| vec![namespace.into(), Cell::app(namespace, app_id)];
        let apps = self.apps.iter().map(|app| {
            let [inbound, outbound] =
                [&app.inbound, &app.outbound].map(|one| [one.cells(), vec![latency(one.p95_ms)]].concat());
            [name(&app.namespace, &app.app_id), inbound, outbound].concat()
        });
        let flows = self.flows.iter().map(|flow| {
            let other = Cell::or_none(Some(&flow.peer.name).filter(|name| !name.is_empty()));
            let peer = vec![flow.peer.kind.word().into(), other, Cell::or_none(flow.peer.topic.as_ref())];
            let latencies = [flow.figures.p50_ms, flow.figures.p95_ms, flow.figures.p99_ms].map(latency).into();
            [name(&flow.namespace, &flow.app_id), peer, flow.figures.cells(), latencies].concat()
        });
        let none = |none| if self.not_known.is_empty() { none } else { "Not known." };
        let silent = self.not_known.values().next().map(|reason| {
            let sidecars = count(self.not_known.len(), "sidecar");
            Block::warning(format!(
                "Incomplete, because {sidecars} ({}) could not be read: {reason}.",
                some(self.not_known.keys())
            ))
        });
        let mut blocks = Vec::from_iter(silent);
        blocks.extend([
            Block::Heading("Apps".into()),
            Block::table(
                &["namespace", "app", "in/s", "in errors", "in p95", "out/s", "out errors", "out p95"],
                apps,
                none("No sidecar runs."),
            ),
            Block::Heading("Traffic".into()),
            Block::table(
                &["namespace", "app", "kind", "app or component", "topic", "rate/s", "errors", "p50", "p95", "p99"],
                flows,
                none("No requests in this interval."),
            ),
            Block::Heading("Sidecars".into()),
            Block::table(
                &["namespace", "pod", "memory", "limit", "open breakers"],
                self.sidecars.iter().map(Sidecar::cells),
                none("None."),
            ),
        ]);
        blocks.extend(self.growth());
        blocks
    }

    /// A warning with its fix if the metrics of some sidecars have so many URL paths that they probably grow without
    /// bound.
    fn growth(&self) -> Vec<Block> {
        let growing = || self.sidecars.iter().filter(|sidecar| sidecar.grows_with_paths());
        let Some(largest) = growing().max_by_key(|sidecar| sidecar.paths) else { return Vec::new() };
        let (pods, paths, kibibytes) =
            (some(growing().map(|sidecar| &sidecar.pod)), largest.paths, largest.metrics_bytes >> 10);
        vec![
            Block::warning(format!(
                "The metrics and the memory of {pods} grow with each new URL path, so far to {paths} paths and {kibibytes} KiB."
            )),
            Block::Note(
                "fix: set spec.metrics.http.increasedCardinality: false in the app's Configuration, and restart it"
                    .into(),
            ),
        ]
    }
}
