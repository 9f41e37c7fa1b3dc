//! Explains what an unfinished workflow instance is waiting for, and decides whether it is stuck on a fault or waiting
//! normally. The evidence is its history, its reminders in the scheduler, and its sidecars' logs. A *turn* is one run
//! of the workflow's code. Each step that it waits for is compared with the reminder that should trigger it.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use rules::nearest;

use super::history::Kind;
use super::instance::{Instance, Standstill};
use super::status::Status;
use super::steering::Action;
use super::{Host, Hosts, Step};
use crate::core::facts::log::{Line, Log};
use crate::core::jobs::{JANITOR, Job};
use crate::core::output::words::{count, span, when, word};

/// The min number of consecutive failures for an instance to count as stuck. They must also last `GRACE_PERIOD`.
const FAILURES: usize = 3;
/// How long failures must have lasted to make an instance count as stuck. Their number alone is not enough, because
/// daprd 1.19 retries within 50 ms.
const GRACE_PERIOD: SignedDuration = SignedDuration::from_secs(30);

const LOST: &str = "WorkLost";

/// The evidence about one instance.
struct Case<'a> {
    instance: &'a Instance,
    host: &'a Host,
    hosts: &'a Hosts,
    /// The logs of the app's sidecars.
    logs: &'a [Log],
    now: Timestamp,
}

fn stuck(reason: &'static str, message: String, fix: impl Into<String>) -> Standstill {
    Standstill { reason, is_stuck: true, message, fix: Some(fix.into()) }
}

fn waiting(reason: &'static str, message: String, fix: Option<String>) -> Standstill {
    Standstill { reason, is_stuck: false, message, fix }
}

fn has_failed(failed: &[&Step]) -> String {
    let error = failed[0].error.as_deref().unwrap_or_default();
    format!("{} has failed {}: {error}", failed[0].title(), count(failed.len(), "time"))
}

impl Instance {
    /// Determines what the instance is waiting for, and stores that in `standstill` and `children`.
    pub fn explain(&mut self, hosts: &Hosts, logs: &[Log], now: Timestamp) {
        let Some(host) = hosts.get(&self.namespace, &self.app_id) else { return };
        let case = Case { instance: self, host, hosts, logs, now };
        let child = |step: &Step| Some((step.app_id.as_ref().unwrap_or(&host.app_id).clone(), step.instance.clone()?));
        (self.standstill, self.children) = if self.status.has_ended() {
            (case.unheard(), Vec::new())
        } else {
            (Some(case.standstill()), case.open(Kind::Child).filter_map(child).collect())
        };
        self.advise_new_start();
    }

    /// If the instance is stuck with the reason `WorkLost`, sets its fix to the available commands that terminate and
    /// rerun it.
    pub fn advise_new_start(&mut self) {
        let fix = self.command(Action::Terminate).map(|terminate| match self.command(Action::Rerun) {
            Some(rerun) => format!("`{terminate}`, and then `{rerun}`, which repeats its activities"),
            None => format!("`{terminate}`, and then let the app start it anew"),
        });
        if let Some(cause) = self.standstill.as_mut().filter(|cause| cause.reason == LOST) {
            cause.fix = fix.or(cause.fix.take());
        }
    }

    /// The cause for a parent that waits for this instance, if this one is stuck, is suspended, or had ended at least
    /// `GRACE_PERIOD` before the parent was read at `read_at`. The parent shows it, because users know the parent's ID.
    pub fn as_child(&self, read_at: Timestamp) -> Option<Standstill> {
        let has_long_ended =
            self.status.has_ended() && self.updated.is_some_and(|at| read_at.duration_since(at) >= GRACE_PERIOD);
        let (state, cause) = match &self.standstill {
            Some(cause) if cause.is_stuck => ("is stuck", cause),
            Some(cause) if self.status == Status::Suspended => ("does not run", cause),
            _ => return has_long_ended.then(|| Standstill::lost(&format!("its child {} has ended", self.id))),
        };
        let message = format!("its child {} {state}: {}", self.id, cause.message);
        Some(Standstill { reason: "Child", message, ..cause.clone() })
    }
}

impl Standstill {
    /// The cause if a workflow waits for something that can no longer happen. `why` is the explanation for the message,
    /// and [`Instance::advise_new_start`] completes the fix.
    pub fn lost(why: &str) -> Self {
        stuck(LOST, format!("{why}, but it still waits for that"), "terminate it, and start it anew")
    }
}

impl<'a> Case<'a> {
    fn standstill(&self) -> Standstill {
        let (retried, given_up): (Vec<_>, Vec<_>) =
            self.failures().into_iter().partition(|failed| self.is_retried(failed));
        let found = self
            .halted()
            .or_else(|| self.no_worker(&self.host.app_id, "NoWorker", "it"))
            .or_else(|| self.undelivered())
            .or_else(|| self.failing_turn())
            .or_else(|| self.without_reminder())
            .or_else(|| retried.first().map(|failed| self.failing_activity(failed)))
            .or_else(|| self.open_call())
            .or_else(|| self.open_timer());
        let mut standstill = found.unwrap_or_else(|| self.by_reminders());
        standstill.message.extend(given_up.first().map(|failed| format!("; before that, {}", has_failed(failed))));
        standstill
    }

    fn has_lasted(&self, since: Option<Timestamp>) -> bool {
        since.is_some_and(|since| self.now.duration_since(since) >= GRACE_PERIOD)
    }

    fn keeps_failing(&self, job: &Job) -> bool {
        let since = job.due_since().or(self.instance.updated).or(job.due);
        job.failed_attempts as usize >= FAILURES && self.has_lasted(since)
    }

    /// The cause if a finished child workflow keeps failing to notify its parent. daprd 1.19 saves the child's end
    /// first, and notifies the parent afterwards through a reminder.
    fn unheard(&self) -> Option<Standstill> {
        let job = self.turns().iter().find(|job| job.name.starts_with("parent-notify") && self.keeps_failing(job))?;
        let message = format!("it has ended, but has failed {} times to tell its parent", job.failed_attempts);
        Some(stuck("ParentNotTold", message, "the logs of the sidecars of both workflows tell why"))
    }

    fn steps(&self) -> &'a [Step] {
        self.instance.history.as_deref().unwrap_or_default()
    }

    /// The steps of this kind that have begun but not ended.
    fn open(&self, kind: Kind) -> impl Iterator<Item = &'a Step> {
        self.steps().iter().filter(move |step| step.kind == kind && step.ended.is_none())
    }

    /// The instance's reminders that trigger a turn or fire a timer.
    fn turns(&self) -> &'a [Job] {
        self.host.turns.get(&self.instance.id).map_or(&[], Vec::as_slice)
    }

    /// How long a step has been open, as a suffix for a message, such as " for 3m".
    fn lasted(&self, step: &Step) -> String {
        step.began.map(|began| format!(" for {}", span(self.now.duration_since(began)))).unwrap_or_default()
    }

    /// The cause if the instance is suspended or stalled.
    fn halted(&self) -> Option<Standstill> {
        match self.instance.status {
            Status::Suspended => {
                Some(waiting("Suspended", "it is suspended".into(), self.instance.command(Action::Resume)))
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

    /// The cause if the app `app_id` has no workflow worker to run code. `what` is the subject of the message, such as
    /// "its next step".
    fn no_worker(&self, app_id: &str, reason: &'static str, what: &str) -> Option<Standstill> {
        let host = self.hosts.get(&self.host.namespace, app_id);
        let (why, fix) = match host {
            Some(host) if !host.lacks_worker() => return None,
            Some(host) if !host.pods.is_empty() => ("has no workflow worker", "let the app start its worker"),
            _ => ("has no running sidecar", "start the app"),
        };
        let fix = format!("{fix}; `{}` tells more", self.describe(app_id));
        Some(stuck(reason, format!("{what} needs the app {app_id}, which {why}"), fix))
    }

    /// The cause if the instance's next turn keeps failing, or has failed at least once and needs an app without a
    /// worker. A turn that cannot dispatch its activities is not saved in the history, so only the sidecar's log names
    /// the app that it could not reach.
    fn failing_turn(&self) -> Option<Standstill> {
        let attempts =
            self.turns().iter().map(|job| job.failed_attempts as usize).max().filter(|attempts| *attempts >= 1)?;
        let mark = format!("Workflow actor '{}': execution", self.instance.id);
        let line = self.logged(&mark);
        let needed = line.and_then(|line| line.message.split("dapr.internal.").nth(1)?.split('.').nth(1));
        if let Some(absent) = needed.and_then(|app_id| self.no_worker(app_id, "AppUnreachable", "its next step")) {
            return Some(absent);
        }
        let error = line.map(|line| format!(": {}", line.quote_after(&format!("{mark} ")))).unwrap_or_default();
        let message = format!("its next turn has failed {}{error}", count(attempts, "time"));
        self.turns()
            .iter()
            .any(|job| self.keeps_failing(job))
            .then(|| stuck("TurnFails", message, "the logs of the app and its sidecar tell more"))
    }

    /// The app that runs a step.
    fn host_of(&self, step: &Step) -> Option<&'a Host> {
        self.hosts.get(&self.host.namespace, step.app_id.as_ref().unwrap_or(&self.host.app_id))
    }

    /// The instance's reminders that run an activity in this app.
    fn activities(&self, host: &'a Host) -> &'a [Job] {
        host.activities.get(&self.instance.id).map_or(&[], Vec::as_slice)
    }

    /// The cause if a reminder of the instance is overdue and cannot be delivered, or if that of an activity keeps
    /// failing. The history shows neither.
    fn undelivered(&self) -> Option<Standstill> {
        let mut hosts = self.open(Kind::Activity).filter_map(|step| self.host_of(step)).chain([self.host]);
        hosts.find_map(|host| {
            let turns = self.turns().iter().filter(|job| job.name != JANITOR && host.app_id == self.host.app_id);
            let is_overdue = turns.chain(self.activities(host)).any(|job| self.has_lasted(job.due_since()));
            if let Some(service) = host.cut_off_from().filter(|_| is_overdue) {
                let message = format!("its next step is overdue, and {} is not connected to {service}", host.app_id);
                return Some(stuck("NotConnected", message, format!("`{}` tells more", self.describe(&host.app_id))));
            }
            let job = self.activities(host).iter().find(|job| self.keeps_failing(job))?;
            let mark = format!("{}: execution ", job.actor.as_ref()?.split_once('/')?.1);
            let error = self.logged(&mark).map(|line| format!(": {}", line.quote_after(&mark))).unwrap_or_default();
            let message = format!("{} has failed {} times to run an activity{error}", host.app_id, job.failed_attempts);
            Some(stuck("TurnFails", message, "the logs of the app and its sidecar tell more"))
        })
    }

    /// The cause if a timer or an activity has no reminder that could end it. `None` if the instance has a reminder for
    /// its next turn, which may be about to run, or a `JANITOR` reminder, with which activities need none of their own.
    /// It also requires that all reminders were read, and that the instance had not changed for `GRACE_PERIOD` by then.
    fn without_reminder(&self) -> Option<Standstill> {
        let is_settled = self.hosts.all_read_at?.duration_since(self.instance.updated?) >= GRACE_PERIOD;
        (is_settled && self.turns().iter().all(|job| job.name.starts_with("timer"))).then_some(())?;
        let mut activities = self.open(Kind::Activity);
        let activity = activities.find(|step| self.host_of(step).is_some_and(|host| self.activities(host).is_empty()));
        // A timer may stay open although the workflow has gone on, so it counts only if nothing else can end the wait.
        let is_alone =
            self.turns().is_empty() && self.open(Kind::Activity).chain(self.open(Kind::Child)).next().is_none();
        let timer = self.open(Kind::Timer).chain(self.open(Kind::Wait)).find(|step| step.due.is_some() && is_alone);
        Some(Standstill::lost(&format!("the scheduler has no reminder for {}", activity.or(timer)?.title())))
    }

    /// The latest line of the app's sidecars that contains `mark`.
    fn logged(&self, mark: &str) -> Option<&'a Line> {
        self.logs.iter().filter_map(|log| log.last(&[mark])).max_by_key(|line| line.time)
    }

    fn describe(&self, app_id: &str) -> String {
        format!("kubectl dapr describe app {} --namespace {}", word(app_id), self.host.namespace)
    }

    /// For each activity or child workflow whose last attempt has failed, its consecutive failed attempts, newest
    /// first. The longest list comes first.
    fn failures(&self) -> Vec<Vec<&'a Step>> {
        let mut by_name = BTreeMap::<_, Vec<_>>::new();
        let calls = self.steps().iter().rev().filter(|step| matches!(step.kind, Kind::Activity | Kind::Child));
        calls.filter(|step| step.ended.is_some()).for_each(|step| by_name.entry(&step.name).or_default().push(step));
        let in_a_row =
            |steps: Vec<&'a Step>| steps.into_iter().take_while(|step| step.error.is_some()).collect::<Vec<_>>();
        let mut all: Vec<_> = by_name.into_values().map(in_a_row).filter(|failed| !failed.is_empty()).collect();
        all.sort_by_key(|failed| std::cmp::Reverse(failed.len()));
        all
    }

    /// The open backoff timer of a retry policy for this failed step. Such a timer starts with the failure, so it is
    /// attributed only to the instance's most recent failure.
    fn retry_after(&self, failed: &Step) -> Option<&'a Step> {
        let last = self.steps().iter().filter(|step| step.error.is_some()).map(|step| step.ended).max()?;
        self.open(Kind::Timer).find(|timer| timer.is_retry && failed.ended == last)
    }

    /// Whether the workflow is still retrying these failed attempts, by a retry policy or in a loop. That is so if
    /// another attempt or a backoff timer is open, or if the current pause is less than three times the longest pause
    /// between these attempts. That pause counts until the first open timer or wait is due, and at least until now.
    fn is_retried(&self, failed: &[&Step]) -> bool {
        let pauses = failed.windows(2).filter_map(|pair| Some(pair[0].began?.duration_since(pair[1].ended?)));
        let timers =
            self.open(Kind::Timer).chain(self.open(Kind::Wait)).map(|timer| timer.due.unwrap_or(Timestamp::MAX));
        let pause = failed[0].ended.map(|ended| timers.min().unwrap_or_default().max(self.now).duration_since(ended));
        self.open(failed[0].kind).any(|step| step.name == failed[0].name)
            || self.retry_after(failed[0]).is_some()
            || pause.zip(pauses.max()).is_some_and(|(pause, longest)| pause / 3 < longest)
    }

    fn failing_activity(&self, failed: &[&Step]) -> Standstill {
        let due = self.retry_after(failed[0]).and_then(|timer| timer.due);
        let next = due.map(|due| format!("; the next attempt is {}", when(due, self.now))).unwrap_or_default();
        let is_stuck = failed.len() >= FAILURES && self.has_lasted(failed[failed.len() - 1].ended);
        Standstill {
            is_stuck,
            ..stuck(
                "ActivityFails",
                has_failed(failed) + &next,
                "remove the cause of the error; the workflow will retry the activity",
            )
        }
    }

    /// The cause if the instance waits for an activity or a child workflow.
    fn open_call(&self) -> Option<Standstill> {
        let open = || self.open(Kind::Activity).chain(self.open(Kind::Child));
        let unreachable =
            open().find_map(|step| self.no_worker(step.app_id.as_ref()?, "AppUnreachable", &step.title()));
        let step = open().next()?;
        let app_id = step.app_id.as_ref().unwrap_or(&self.host.app_id);
        let limit = self.host_of(step).and_then(|host| host.exceeded_limit(&step.name));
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

    /// A suffix for a message, if an event has arrived whose name looks like a misspelling of the awaited one.
    fn near_miss(&self, wait: &Step) -> String {
        let events =
            self.steps().iter().filter(|it| it.kind == Kind::Event && !it.name.eq_ignore_ascii_case(&wait.name));
        let near = nearest(&wait.name, events.filter(|it| it.began >= wait.began).map(|it| it.name.as_str()));
        near.map(|name| format!("; an event {name} has arrived instead")).unwrap_or_default()
    }

    fn open_timer(&self) -> Option<Standstill> {
        if let Some(wait) = self.open(Kind::Wait).next() {
            let limit = wait.due.map(|due| format!("; the wait ends {}", when(due, self.now))).unwrap_or_default();
            let message = format!("it has waited for the event {}{}{limit}", wait.name, self.lasted(wait))
                + &self.near_miss(wait);
            return Some(waiting("Event", message, self.instance.command(Action::Raise(&wait.name))));
        }
        let timer = self.open(Kind::Timer).min_by_key(|timer| timer.due)?;
        // Older SDKs record a wait for an event as a timer that is named after the event, so a named timer may be
        // either.
        let or = if timer.name.is_empty() {
            String::new()
        } else {
            format!(", or for an event {}", timer.name) + &self.near_miss(timer)
        };
        let doubt =
            if self.hosts.all_read_at.is_none() { "; whether the scheduler has that timer is not known" } else { "" };
        Some(waiting(
            "Timer",
            format!("it waits for a timer that is due {}{or}{doubt}", when(timer.due?, self.now)),
            None,
        ))
    }

    /// Explains the wait from the scheduler's reminders. This is the fallback if the history was not read, or has no
    /// open step.
    fn by_reminders(&self) -> Standstill {
        let next = self
            .turns()
            .iter()
            .filter(|job| job.name != JANITOR)
            .filter_map(|job| Some((job.due?, job)))
            .min_by_key(|(due, _)| *due);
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
            None if self.instance.status == Status::Pending => {
                let message = "it has not started; if that lasts, the request that created it has failed";
                waiting("NotKnown", message.into(), None)
            }
            None => {
                let message = "no step is open, so it waits for an event whose name only its code knows".into();
                waiting("Event", message, self.instance.command(Action::Raise("NAME")))
            }
        }
    }
}
