//! What an unfinished workflow waits for.

use jiff::Timestamp;

use super::history::Kind;
use super::instance::{Instance, Standstill};
use super::status::Status;
use super::{Host, Hosts, Step};
use crate::core::jobs::Job;
use crate::core::log::Log;
use crate::core::words::{count, span, when};

/// Fewer failures in a row may be an accident.
const FAILURES: usize = 3;

struct Case<'a> {
    instance: &'a Instance,
    host: &'a Host,
    hosts: &'a Hosts,
    /// Those of the app's sidecars.
    logs: &'a [Log],
    now: Timestamp,
}

fn stuck(reason: &'static str, message: String, fix: impl Into<String>) -> Standstill {
    Standstill { reason, is_stuck: true, message, fix: Some(fix.into()) }
}

fn waiting(reason: &'static str, message: String, fix: Option<String>) -> Standstill {
    Standstill { reason, is_stuck: false, message, fix }
}

/// A word for a shell.
fn word(text: &str) -> String {
    let is_plain = !text.is_empty() && text.bytes().all(|c| c.is_ascii_alphanumeric() || b"-_./:".contains(&c));
    if is_plain { text.into() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

impl Instance {
    /// The command of the `dapr` CLI. `suffix` follows the ID.
    pub fn command(&self, verb: &str, suffix: &str) -> String {
        let (end_of_flags, id) =
            (if self.id.starts_with('-') { "-- " } else { "" }, word(&format!("{}{suffix}", self.id)));
        format!("dapr workflow {verb} -k -n {} -a {} {end_of_flags}{id}", word(&self.namespace), word(&self.app_id))
    }

    pub fn explain(&mut self, hosts: &Hosts, logs: &[Log], now: Timestamp) {
        let host = hosts.get(&self.namespace, &self.app_id).filter(|_| !self.status.has_ended());
        self.standstill = host.map(|host| Case { instance: self, host, hosts, logs, now }.standstill());
    }
}

impl<'a> Case<'a> {
    fn standstill(&self) -> Standstill {
        let found = self
            .halted()
            .or_else(|| self.no_worker(&self.host.app_id, "NoWorker", "it"))
            .or_else(|| self.failing_turn())
            .or_else(|| self.failing_activity())
            .or_else(|| self.open_call())
            .or_else(|| self.open_timer());
        found.unwrap_or_else(|| self.by_reminders())
    }

    fn steps(&self) -> &'a [Step] {
        self.instance.history.as_deref().unwrap_or_default()
    }

    fn open(&self, kind: Kind) -> impl Iterator<Item = &'a Step> {
        self.steps().iter().filter(move |step| step.kind == kind && step.ended.is_none())
    }

    fn turns(&self) -> &'a [Job] {
        self.host.turns.get(&self.instance.id).map_or(&[], Vec::as_slice)
    }

    fn lasted(&self, step: &Step) -> String {
        step.began.map(|began| format!(" for {}", span(self.now.duration_since(began)))).unwrap_or_default()
    }

    fn halted(&self) -> Option<Standstill> {
        match self.instance.status {
            Status::Suspended => {
                Some(waiting("Suspended", "it is suspended".into(), Some(self.instance.command("resume", ""))))
            }
            Status::Stalled => {
                let stall = self.steps().iter().rfind(|step| step.kind == Kind::Stall);
                let why =
                    stall.map(|step| format!(", because {}: {}", step.name, step.error.as_deref().unwrap_or_default()));
                let fix = "deploy the code with which it began, or raise dapr.io/max-body-size for a large payload";
                Some(stuck("Stalled", format!("it is stalled{}", why.unwrap_or_default()), fix))
            }
            _ => None,
        }
    }

    /// `what`: the one that needs the app.
    fn no_worker(&self, app_id: &str, reason: &'static str, what: &str) -> Option<Standstill> {
        let host = self.hosts.get(&self.host.namespace, app_id);
        let (why, fix) = match host {
            Some(host) if !host.lacks_worker() => return None,
            Some(host) if !host.pods.is_empty() => ("has no workflow worker", "let the app start its worker"),
            _ => ("has no running sidecar", "start the app"),
        };
        let describe = format!("kubectl dapr describe app {} --namespace {}", word(app_id), self.host.namespace);
        Some(stuck(
            reason,
            format!("{what} needs the app {app_id}, which {why}"),
            format!("{fix}; `{describe}` tells more"),
        ))
    }

    /// A turn that cannot hand out its activities is not saved, so only the log names the app that it needs.
    fn failing_turn(&self) -> Option<Standstill> {
        let attempts = self.turns().iter().map(|job| job.failed_attempts as usize).max().filter(|most| *most >= 1)?;
        let mark = format!("Workflow actor '{}': execution", self.instance.id);
        let line = self.logs.iter().filter_map(|log| log.last(&[&mark])).max_by_key(|line| line.time);
        let needed = line.and_then(|line| line.message.split("dapr.internal.").nth(1)?.split('.').nth(1));
        if let Some(absent) = needed.and_then(|app_id| self.no_worker(app_id, "AppUnreachable", "its next step")) {
            return Some(absent);
        }
        let error = line.map(|line| format!(": {}", line.quote_after(&format!("{mark} ")))).unwrap_or_default();
        let message = format!("its next turn has failed {}{error}", count(attempts, "time"));
        (attempts >= FAILURES).then(|| stuck("TurnFails", message, "the logs of the app and its sidecar tell more"))
    }

    /// The workflow retries an activity or a child as new steps, with timers between them.
    fn failing_activity(&self) -> Option<Standstill> {
        let calls = || self.steps().iter().rev().filter(|step| matches!(step.kind, Kind::Activity | Kind::Child));
        let last = calls().next()?;
        let results = calls().filter(|step| step.name == last.name && step.ended.is_some());
        let errors: Vec<_> = results.map_while(|step| step.error.as_ref()).collect();
        let is_retried = last.ended.is_none() || self.steps().last().is_some_and(|step| step.kind == Kind::Timer);
        let error = errors.first().filter(|_| is_retried)?;
        let next = self
            .open(Kind::Timer)
            .last()
            .and_then(|timer| timer.due)
            .map(|due| format!("; the next attempt is {}", when(due, self.now)));
        let message =
            format!("{} has failed {}: {error}{}", last.title(), count(errors.len(), "time"), next.unwrap_or_default());
        let fix = format!("mend what it needs, or end the workflow: {}", self.instance.command("terminate", ""));
        Some(Standstill { is_stuck: errors.len() >= FAILURES, ..stuck("ActivityFails", message, fix) })
    }

    fn open_call(&self) -> Option<Standstill> {
        let open = || self.open(Kind::Activity).chain(self.open(Kind::Child));
        let unreachable =
            open().find_map(|step| self.no_worker(step.app_id.as_ref()?, "AppUnreachable", &step.title()));
        let step = open().next()?;
        let app_id = step.app_id.as_ref().unwrap_or(&self.host.app_id);
        let limit = self.hosts.get(&self.host.namespace, app_id).and_then(|host| host.exceeded_limit(&step.name));
        let (title, lasted) = (step.title(), self.lasted(step));
        Some(unreachable.unwrap_or_else(|| match (&step.instance, limit) {
            (Some(child), _) => {
                let describe = format!(
                    "kubectl dapr describe workflow {} --app {} --namespace {}",
                    word(child),
                    word(app_id),
                    self.host.namespace
                );
                waiting("Child", format!("it has waited for {title}{lasted}"), Some(describe))
            }
            (None, Some((field, limit))) => {
                let message = format!(
                    "{title} has run or queued{lasted}; more activities are due than the limit of {limit} allows"
                );
                waiting("Limit", message, Some(format!("raise {field} in the Configuration of {app_id}")))
            }
            (None, None) => waiting("Activity", format!("{title} has been running{lasted}"), None),
        }))
    }

    fn open_timer(&self) -> Option<Standstill> {
        if let Some(wait) = self.open(Kind::Wait).next() {
            let limit = wait.due.map(|due| format!("; the wait ends {}", when(due, self.now))).unwrap_or_default();
            let message = format!("it has waited for the event {}{}{limit}", wait.name, self.lasted(wait));
            return Some(waiting(
                "Event",
                message,
                Some(self.instance.command("raise-event", &format!("/{}", wait.name))),
            ));
        }
        let timer = self.open(Kind::Timer).min_by_key(|timer| timer.due)?;
        // Older SDKs record the wait for an event as a timer with its name.
        let or = if timer.name.is_empty() { String::new() } else { format!(", or for an event {}", timer.name) };
        Some(waiting("Timer", format!("it waits for a timer that is due {}{or}", when(timer.due?, self.now)), None))
    }

    /// If the history is not known, or has no open step.
    fn by_reminders(&self) -> Standstill {
        let next = self.turns().iter().filter_map(|job| Some((job.due?, job))).min_by_key(|(due, _)| *due);
        match next {
            _ if self.host.activities.contains_key(&self.instance.id) => {
                waiting("Activity", "an activity is running".into(), None)
            }
            Some((due, _)) if due <= self.now => waiting("Turn", "its next turn is due".into(), None),
            Some((due, job)) if job.name.starts_with("start") => {
                waiting("Timer", format!("it starts {}", when(due, self.now)), None)
            }
            Some((due, _)) => waiting(
                "Timer",
                format!("it waits for a timer that is due {}, or for an event", when(due, self.now)),
                None,
            ),
            None if self.instance.history.is_none() => waiting("NotKnown", "its history was not read".into(), None),
            None => {
                let message = "no step is open, so it waits for an event whose name only its code knows".into();
                waiting("Event", message, Some(self.instance.command("raise-event", "/NAME")))
            }
        }
    }
}
