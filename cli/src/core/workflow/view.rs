//! Formats the list of workflow instances, and the details of a single instance, for the terminal and the web pages.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};

use super::history::Kind;
use super::instance::Instance;
use super::status::Status;
use super::steering::Action;
use super::{Step, Workflows};
use crate::core::output::view::{Block, Cell, Tone};
use crate::core::output::words::{span, when};

/// Max number of history steps that are shown. Earlier steps appear only in the JSON and YAML output.
const STEPS: usize = 200;

impl Status {
    pub fn word(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Completed => "completed",
            Self::ContinuedAsNew => "continued as new",
            Self::Failed => "failed",
            Self::Canceled => "canceled",
            Self::Terminated => "terminated",
            Self::Pending => "pending",
            Self::Suspended => "suspended",
            Self::Stalled => "stalled",
            Self::Unfinished => "unfinished",
        }
    }
}

impl Step {
    /// A phrase that names the step in a sentence, such as "the activity charge".
    pub fn title(&self) -> String {
        let kind = match self.kind {
            Kind::Start => "the start of",
            Kind::Activity => "the activity",
            Kind::Child => "the child workflow",
            Kind::Timer => "the timer",
            Kind::Wait => "the wait for",
            Kind::Event => "the event",
            Kind::Suspension => "the suspension",
            Kind::Stall => "the stall:",
            Kind::End => "the end:",
        };
        format!("{kind} {}", self.name).trim_end().into()
    }

    fn cells(&self, has_ended: bool, now: Timestamp) -> Vec<Cell> {
        let took = self
            .began
            .zip(self.ended.or((!has_ended).then_some(now)))
            .map(|(began, ended)| ended.duration_since(began));
        let took = took.filter(SignedDuration::is_positive);
        let took = took.map(|took| if took.as_secs() < 2 { format!("{}ms", took.as_millis()) } else { span(took) });
        let result = match (&self.error, self.ended, self.due) {
            (Some(error), ..) => Cell::toned(error, Tone::Bad),
            (None, Some(_), _) => Cell::toned("done", Tone::Muted),
            _ if has_ended => Cell::toned("abandoned", Tone::Muted),
            (None, None, Some(due)) => Cell::toned(format!("open, due {}", when(due, now)), Tone::Warning),
            (None, None, None) => Cell::toned("open", Tone::Warning),
        };
        let app = self.app_id.as_ref().map(|app_id| format!(" in {app_id}")).unwrap_or_default();
        let began = self.began.map(|began| began.strftime("%m-%d %H:%M:%S").to_string());
        vec![
            Cell::or_none(began),
            format!("{}{app}", self.title().trim_start_matches("the ")).into(),
            Cell::or_none(took),
            result,
        ]
    }
}

impl Instance {
    fn status(&self) -> Cell {
        let is_bad = self.is_stuck() || self.status == Status::Failed;
        let stuck = if self.is_stuck() { ", stuck" } else { "" };
        Cell::toned(format!("{}{stuck}", self.status.word()), if is_bad { Tone::Bad } else { Tone::Plain })
    }

    fn cells(&self, now: Timestamp) -> Vec<Cell> {
        let why = self.standstill.as_ref().map(|standstill| &standstill.message).or(self.error.as_ref());
        vec![
            (&self.namespace).into(),
            Cell::app(&self.namespace, &self.app_id),
            Cell::from(&self.id).linked(&["workflows", &self.namespace, &self.app_id, &self.id]),
            Cell::or_none(self.name.as_ref()),
            self.status(),
            Cell::or_none(self.created.map(|created| span(now.duration_since(created)))),
            Cell::or_none(why),
            Cell::or_none(self.standstill.as_ref().and_then(|standstill| standstill.fix.as_ref())),
        ]
    }

    /// The most recent steps of the history, up to the display limit `STEPS`.
    pub fn last_steps(&self) -> &[Step] {
        let steps = self.history.as_deref().unwrap_or_default();
        &steps[steps.len().saturating_sub(STEPS)..]
    }

    pub fn view(&self, now: Timestamp) -> Vec<Block> {
        let Cell { text, tone, .. } = self.status();
        let ago = |what, time: Option<Timestamp>| {
            time.map(|time| format!(", {what} {}", when(time, now))).unwrap_or_default()
        };
        let (name, times) = (
            self.name.as_deref().unwrap_or("a workflow"),
            ago("created", self.created) + &ago("changed", self.updated),
        );
        let state = format!("{text}: {name} of {}/{}{times}", self.namespace, self.app_id);
        let mut blocks = vec![Block::Heading("Status".into()), Block::Note(Cell::toned(state, tone))];
        blocks.extend(self.error.iter().map(|error| Block::Note(Cell::toned(format!("error: {error}"), Tone::Bad))));
        if let Some(standstill) = &self.standstill {
            blocks.push(Block::Note(Cell::toned(format!("cause: {}", standstill.message), tone)));
            blocks.extend(standstill.fix.iter().map(|fix| Block::Note(format!("fix: {fix}").into())));
        }
        let rows = self.last_steps().iter().map(|step| step.cells(self.status.has_ended(), now));
        let none = if self.history.is_some() { "No step has run yet." } else { "Not known." };
        blocks.extend([
            Block::Heading("History".into()),
            Block::table(&["began (UTC)", "step", "took", "result"], rows, none),
        ]);
        let earlier =
            self.history.as_ref().and_then(|steps| steps.len().checked_sub(STEPS)).filter(|earlier| *earlier > 0);
        blocks.extend(
            earlier.map(|earlier| Block::note(format!("Not shown: {earlier} earlier steps. --output json has all."))),
        );
        blocks.extend(self.payloads());
        blocks.push(Block::Heading("To steer it".into()));
        let actions: &[Action<'_>] = if self.status.has_ended() {
            &[Action::Rerun, Action::Purge]
        } else {
            &[Action::Suspend, Action::Resume, Action::Terminate]
        };
        blocks.extend(actions.iter().filter_map(|action| Some(Block::Note(self.command(*action)?.into()))));
        blocks.extend(self.gateway.is_none().then(|| Block::note("Start the app first: that needs its sidecar.")));
        blocks
    }

    fn payloads(&self) -> Vec<Block> {
        let lines = self.last_steps().iter().flat_map(|step| {
            let line = |(what, payload): (_, &Option<String>)| {
                Some(format!("{what} of {}: {}", step.title(), payload.as_ref()?))
            };
            [("input", &step.input), ("output", &step.output)].into_iter().filter_map(line)
        });
        let lines: Vec<_> = lines.map(|line| Block::Note(line.into())).collect();
        (!lines.is_empty()).then(|| Block::Heading("Payloads".into())).into_iter().chain(lines).collect()
    }
}

impl Workflows {
    const COLUMNS: [&str; 8] = ["namespace", "app", "id", "name", "status", "age", "cause", "fix"];

    pub fn gaps_view(&self) -> Vec<Block> {
        self.not_known.iter().map(|gap| Block::warning(format!("Incomplete: {gap}."))).collect()
    }

    fn table(&self, columns: &'static [&'static str]) -> Vec<Block> {
        let rows = self.instances.iter().map(|one| one.cells(self.read_at).into_iter().take(columns.len()).collect());
        let none = if self.not_known.is_empty() {
            "No workflow is found."
        } else {
            "No workflow is found in what could be read."
        };
        [vec![Block::table(columns, rows, none)], self.gaps_view()].concat()
    }

    /// A line with the number of instances in each status, such as "2 completed; 1 running, stuck".
    pub fn counts_view(&self) -> Vec<Block> {
        let mut counts = BTreeMap::<_, usize>::new();
        self.instances.iter().for_each(|one| *counts.entry(one.status().text).or_default() += 1);
        let parts: Vec<_> = counts.iter().map(|(status, number)| format!("{number} {status}")).collect();
        Vec::from_iter((!parts.is_empty()).then(|| Block::Note(parts.join("; ").into())))
    }

    /// The default table of instances, which lacks the column with the fixes.
    pub fn view(&self) -> Vec<Block> {
        self.table(&Self::COLUMNS[..7])
    }

    pub fn wide_view(&self) -> Vec<Block> {
        self.table(&Self::COLUMNS)
    }
}
