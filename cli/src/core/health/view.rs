//! Formats the health of apps as tables and sentences, for the terminal and the web pages.

use jiff::Timestamp;

use super::{AppHealth, Apps, Cause, Failure, Health};
use crate::core::facts::resource::incomplete;
use crate::core::output::view::{Block, Cell, Tone};
use crate::core::output::words::{count, some, span};

impl Health {
    pub fn cell(self) -> Cell {
        let (word, tone) = match self {
            Self::Down => ("down", Tone::Bad),
            Self::Degraded => ("degraded", Tone::Warning),
            Self::Starting => ("starting", Tone::Plain),
            Self::Unknown => ("not known", Tone::Muted),
            Self::Healthy => ("healthy", Tone::Good),
            Self::Idle => ("idle", Tone::Muted),
        };
        Cell::toned(word, tone)
    }
}

impl Cause {
    fn blocks(&self) -> [Block; 2] {
        let (word, tone) = if self.is_fault { ("cause", Tone::Bad) } else { ("note", Tone::Plain) };
        let pods = if self.pods.is_empty() { String::new() } else { format!(" (in {})", some(&self.pods)) };
        let cause = Cell::toned(format!("{word}: {}{pods}", self.message), tone);
        [Block::Note(cause), Block::Note(format!("fix: {}", self.fix).into())]
    }
}

impl Failure {
    pub fn sentence(&self) -> String {
        let note = if self.cause.is_fault { "" } else { "note: " };
        format!("{note}{}; it affects {} in {}", self.cause.message, some(&self.app_ids), self.namespace)
    }
}

impl AppHealth {
    /// Whether the app counts as healthy although no request was counted that would confirm it.
    fn is_untried(&self) -> bool {
        self.health == Health::Healthy && !self.has_counted_requests
    }

    /// The app's full name, as "namespace/app ID".
    pub fn path(&self) -> String {
        format!("{}/{}", self.namespace, self.app_id)
    }

    /// The health as a table cell, with the duration of the oldest fault if known, as in "down for 5m".
    pub fn state(&self, now: Timestamp) -> Cell {
        let Cell { text, tone, .. } = self.health.cell();
        let since = self.since.map(|since| format!(" for {}", span(now.duration_since(since))));
        Cell::toned(text + &since.unwrap_or_default(), tone)
    }

    fn cells(&self, now: Timestamp) -> Vec<Cell> {
        let ready = format!("{} of {}", self.ready_pods, self.pods);
        vec![(&self.namespace).into(), Cell::app(&self.namespace, &self.app_id), self.state(now), ready.into()]
    }

    /// Two table cells with the app's first cause and its fix. Without a cause, the first cell says what could not be
    /// read, if anything.
    fn advice(&self) -> [Cell; 2] {
        match (self.causes.first(), self.not_known.first()) {
            (Some(cause), _) if cause.is_fault => [(&cause.message).into(), (&cause.fix).into()],
            (Some(note), _) => {
                [format!("note: {}", note.message), note.fix.clone()].map(|text| Cell::toned(text, Tone::Muted))
            }
            (None, gap) => [gap.map_or_else(Cell::none, |gap| Cell::toned(gap, Tone::Muted)), Cell::none()],
        }
    }

    pub fn view(&self, now: Timestamp) -> Vec<Block> {
        let Cell { text, tone, .. } = self.state(now);
        let of = if self.workloads.is_empty() { String::new() } else { format!(" ({})", some(&self.workloads)) };
        let state = format!("{text}, {} of {} ready{of}", self.ready_pods, count(self.pods, "pod"));
        let mut blocks = vec![Block::Heading("Health".into()), Block::Note(Cell::toned(state, tone))];
        blocks.extend(self.causes.iter().flat_map(Cause::blocks));
        blocks.extend(self.not_known.iter().map(|gap| Block::warning(format!("Not known: {gap}."))));
        let why = if self.flows.is_some() { "have counted no request" } else { "have no metrics" };
        blocks.extend(self.is_untried().then(|| Block::note(format!("Its sidecars {why}."))));
        blocks
    }
}

fn failures_view<'a>(failures: impl Iterator<Item = &'a Failure>) -> Vec<Block> {
    let lines = failures.flat_map(|one| {
        let tone = if one.cause.is_fault { Tone::Bad } else { Tone::Warning };
        [Block::Note(Cell::toned(one.sentence(), tone)), Block::Note(format!("fix: {}", one.cause.fix).into())]
    });
    let mut lines = lines.peekable();
    lines.peek().map(|_| Block::Heading("What fails".into())).into_iter().chain(lines).collect()
}

impl Apps {
    /// The number of apps in each state of health, as in "1 down, 20 healthy".
    pub fn summary(&self) -> String {
        let groups = self.apps.chunk_by(|one, next| one.health == next.health);
        let parts: Vec<_> = groups.map(|group| format!("{} {}", group.len(), group[0].health.cell().text)).collect();
        if parts.is_empty() { "no app is found".into() } else { parts.join(", ") }
    }

    /// The first thing that could not be read about the pods of an app.
    pub fn first_not_known(&self) -> Option<&String> {
        self.apps.iter().find_map(|app| app.not_known.first())
    }

    fn table(&self, columns: &'static [&'static str], row: impl Fn(&AppHealth) -> Vec<Cell>) -> Vec<Block> {
        let empty = if self.gaps.is_empty() { "No app uses Dapr." } else { "No app is found in what could be read." };
        let mut blocks = Vec::from_iter(incomplete(&self.gaps));
        blocks.extend(self.first_not_known().map(|gap| Block::warning(format!("Not known: {gap}."))));
        blocks.push(Block::table(columns, self.apps.iter().map(row), empty));
        let untried: Vec<_> = self.apps.iter().filter(|app| app.is_untried()).map(|app| &app.app_id).collect();
        blocks.extend(
            (!untried.is_empty()).then(|| Block::note(format!("Without traffic or metrics: {}.", some(&untried)))),
        );
        blocks
    }

    /// The default output of `apps`: a narrow table, followed by the failures that affect several apps and by all
    /// causes of each app.
    pub fn view(&self, now: Timestamp) -> Vec<Block> {
        let mut blocks = self.table(&["namespace", "app", "health", "ready", "reason"], |app| {
            let reason = |cause: &Cause| {
                if cause.is_fault {
                    cause.reason.into()
                } else {
                    Cell::toned(format!("note: {}", cause.reason), Tone::Muted)
                }
            };
            [app.cells(now), vec![app.causes.first().map_or_else(Cell::none, reason)]].concat()
        });
        blocks.extend(failures_view(self.failures.iter().filter(|one| one.app_ids.len() > 1)));
        for app in self.apps.iter().filter(|app| !app.causes.is_empty()) {
            blocks.push(Block::Heading(app.path()));
            blocks.extend(app.causes.iter().flat_map(Cause::blocks));
        }
        blocks
    }

    /// The output of `apps -o wide`: one row for each app, with its first cause and fix.
    pub fn wide_view(&self, now: Timestamp) -> Vec<Block> {
        self.table(&["namespace", "app", "health", "ready", "daprd", "cause", "fix"], |app| {
            let versions = Cell::or_none((!app.sidecar_versions.is_empty()).then(|| app.sidecar_versions.join(", ")));
            [app.cells(now), vec![versions], app.advice().into()].concat()
        })
    }

    /// The part of the web overview about apps: what fails now, and a table of the broken apps. Each has at most `max`
    /// entries.
    pub fn broken_view(&self, max: usize, now: Timestamp) -> Vec<Block> {
        let rows = self.broken().take(max).map(|app| [app.cells(now), app.advice().into()].concat());
        let is_known = self.gaps.is_empty() && self.first_not_known().is_none();
        let empty = if is_known { "None." } else { "None is found, but not everything could be read." };
        let table = Block::table(&["namespace", "app", "health", "ready", "cause", "fix"], rows, empty);
        let more = self.broken().count().checked_sub(max).filter(|more| *more > 0);
        let more = more.map(|more| Block::warning(format!("The page Apps has {more} more.")));
        let broken = [Block::Heading("Broken apps".into()), table].into_iter().chain(more);
        failures_view(self.failures.iter().take(max)).into_iter().chain(broken).collect()
    }
}
