//! Converts the history events of a workflow instance into steps. A step pairs the event that began something, such as
//! an activity or a timer, with the event that ended it.

use std::collections::HashMap;

use jiff::Timestamp;
use serde::Serialize;

use super::status::Status;
use super::wire::{Event, Failure, What};
use crate::core::output::mask::quote;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Kind {
    Start,
    Activity,
    Child,
    Timer,
    /// A wait for an external event.
    Wait,
    /// An external event that has arrived, or a request to terminate.
    Event,
    Suspension,
    Stall,
    End,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Step {
    pub kind: Kind,
    pub name: String,
    /// The app that runs the step, if the workflow names one explicitly.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub app_id: Option<String>,
    /// For a child workflow, its instance ID.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instance: Option<String>,
    pub began: Option<Timestamp>,
    /// When the step ended. `None` while it is still open.
    pub ended: Option<Timestamp>,
    /// When a timer fires, or when a wait for an event times out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub due: Option<Timestamp>,
    /// Whether the step is known to be the backoff timer before a retry.
    #[serde(skip)]
    pub is_retry: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub input: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub output: Option<String>,
}

/// Converts a protobuf timestamp. Returns `None` for the placeholders that SDKs write for "no time": zero, and the end
/// of the year 9999.
pub fn time(time: Option<prost_types::Timestamp>) -> Option<Timestamp> {
    time.filter(|time| time.seconds > 0).and_then(|time| Timestamp::new(time.seconds, time.nanos).ok())
}

pub fn error(failure: Option<&Failure>) -> String {
    let Some(Failure { kind, message }) = failure else { return "no reason is given".into() };
    quote(&if kind.is_empty() || message.contains(kind) { message.clone() } else { format!("{kind}: {message}") })
}

#[derive(Default)]
struct Reader {
    steps: Vec<Step>,
    /// The index in `steps` of each step that has a duration, by the ID of the event that began it.
    positions: HashMap<i32, usize>,
    /// The ends that were stored before their beginnings, as happens under load, by the same IDs.
    early_ends: HashMap<i32, End>,
}

/// The time, the output and the error with which a step has ended.
type End = (Option<Timestamp>, Option<String>, Option<String>);

impl Reader {
    fn begin(&mut self, kind: Kind, name: String, event: &Event) -> &mut Step {
        let began = time(event.time);
        let lasts = !matches!(kind, Kind::Start | Kind::Event | Kind::Stall | Kind::End);
        if lasts {
            self.positions.insert(event.id, self.steps.len());
        }
        let app_id = event.router.as_ref().and_then(|router| router.target_app.clone()).filter(|_| lasts);
        let (instance, due, is_retry, input) = Default::default();
        let early_end = lasts.then(|| self.early_ends.remove(&event.id)).flatten();
        let (ended, output, error) =
            early_end.map_or((began.filter(|_| !lasts), None, None), |end| (end.0.max(began), end.1, end.2));
        self.steps.push(Step { kind, name, app_id, instance, began, ended, due, is_retry, error, input, output });
        self.steps.last_mut().expect("it was just added")
    }

    /// Ends the step that was begun by the event with the ID `of`, and records its output or error.
    fn end(&mut self, of: i32, event: &Event, (output, error): (Option<String>, Option<String>)) {
        let end = (time(event.time), output, error);
        match self.positions.get(&of).map(|at| &mut self.steps[*at]) {
            Some(step) if step.ended.is_none() => (step.ended, step.output, step.error) = end,
            Some(_) => {}
            None => _ = self.early_ends.entry(of).or_insert(end),
        }
    }

    /// Ends the first open step for which `is_it` holds, at the time of `event`.
    fn end_first(&mut self, event: &Event, is_it: impl Fn(&Step) -> bool) {
        if let Some(step) = self.steps.iter_mut().find(|step| step.ended.is_none() && is_it(step)) {
            step.ended = time(event.time);
        }
    }

    fn read(&mut self, what: What, event: &Event) {
        match what {
            What::Started(call) => self.begin(Kind::Start, call.name, event).input = call.input,
            What::ActivityScheduled(call) => self.begin(Kind::Activity, call.name, event).input = call.input,
            What::ChildCreated(child) => {
                let step = self.begin(Kind::Child, child.name, event);
                (step.instance, step.input) = (Some(child.instance), child.input);
            }
            What::ActivityCompleted(done) | What::ChildCompleted(done) => self.end(done.of, event, (done.output, None)),
            What::ActivityFailed(failed) | What::ChildFailed(failed) => {
                self.end(failed.of, event, (None, Some(error(failed.failure.as_ref()))));
            }
            What::TimerCreated(timer) => {
                let kind = if timer.event.is_some() { Kind::Wait } else { Kind::Timer };
                let name = timer.event.map(|awaited| awaited.name).or(timer.name).unwrap_or_default();
                let is_retry = timer.activity_retry.or(timer.child_retry).is_some()
                    || kind == Kind::Timer && name.ends_with("-retry");
                let step = self.begin(kind, name, event);
                (step.due, step.is_retry) = (time(timer.fires), is_retry);
            }
            What::TimerFired(fired) => self.end(fired.of, event, (None, None)),
            What::Raised(raised) => {
                // The history has no event that cancels the timer of a wait, so the arriving event ends the timer with
                // its name. Older SDKs record the wait as a plain timer that is named after the event.
                let is_timer = |step: &Step| matches!(step.kind, Kind::Wait | Kind::Timer);
                self.end_first(event, |step| is_timer(step) && step.name.to_lowercase() == raised.name.to_lowercase());
                self.begin(Kind::Event, raised.name, event).input = raised.input;
            }
            What::Suspended(()) => _ = self.begin(Kind::Suspension, String::new(), event),
            What::Resumed(()) => self.end_first(event, |step| step.kind == Kind::Suspension),
            What::Stalled(stall) => {
                let names = ["its code has other patches", "its version is missing", "a payload is too large"];
                let name = usize::try_from(stall.reason).ok().and_then(|at| names.get(at)).unwrap_or(&"");
                self.begin(Kind::Stall, (*name).into(), event).error = Some(quote(&stall.description));
            }
            What::Terminated(()) => _ = self.begin(Kind::Event, "terminate".into(), event),
            What::Ended(end) => {
                let step = self.begin(Kind::End, Status::of(end.status).word().into(), event);
                (step.output, step.error) = (end.output, end.failure.map(|failure| error(Some(&failure))));
            }
        }
    }
}

/// Converts a history into steps, in the order in which they began. The steps include their inputs and outputs.
pub fn steps(events: Vec<Event>) -> Vec<Step> {
    let mut reader = Reader::default();
    for mut event in events {
        if let Some(what) = event.what.take() {
            reader.read(what, &event);
        }
    }
    reader.steps
}
