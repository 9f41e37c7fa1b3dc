//! Finds out why jobs and reminders do not reach an app, from the scheduler's records and the sidecars' logs. A *tick*
//! is one time at which a job is due. The scheduler *gives up* a tick when its delivery retries are exhausted.

use jiff::SignedDuration;

use super::cause::Cause;
use super::subject::{GRACE, Running, Subject};
use super::symptom::{PAUSE, Streak};
use crate::core::facts::given_up::GivenUp;
use crate::core::facts::role::Role;
use crate::core::jobs::{JANITOR, Job, title};
use crate::core::output::words::{count, some};
use crate::core::traffic::Kind;

/// The number of failed attempts from which a job is reported as failing.
const ATTEMPTS: u32 = 5;
/// The number of consecutive ticks of a job that must be given up before that is a fault.
const LOST_TICKS: u32 = 3;
/// What a sidecar logs when its app has failed a job.
const JOB_FAILED: &str = "failed to invoke schedule app job";
/// For how long after its last failure a job that was given up is shown as a note.
const NOTED_FOR: SignedDuration = SignedDuration::from_hours(1);

pub fn causes(app: &Subject<'_>) -> Vec<Cause> {
    let logged: Vec<_> = app.serving().filter_map(|sidecar| Some(refused(app, sidecar)?.of(sidecar.pod))).collect();
    if logged.iter().any(|cause| cause.is_fault) {
        return logged;
    }
    let lost = given_up(app).map_or(logged, |cause| vec![cause]);
    let waiting = unscheduled(app).into_iter().chain(failing(app)).chain(late(app)).min_by_key(|cause| !cause.is_fault);
    waiting.into_iter().chain(lost).collect()
}

/// The cause if a sidecar cannot deliver jobs: the app has no port or no handler, or the log shows a recent failure.
fn refused(app: &Subject<'_>, sidecar: Running<'_>) -> Option<Cause> {
    if sidecar.daprd.app_port().is_none() {
        let names: Vec<_> = app.jobs.iter().filter(|job| job.actor.is_none()).map(|job| &job.name).collect();
        let line =
            sidecar.logged(&["received job, but app channel not initialized"]).filter(|line| app.is_recent(line));
        let which = if names.is_empty() { String::new() } else { format!(" ({})", some(&names)) };
        let message = format!("its jobs{which} cannot be delivered, because it has no dapr.io/app-port");
        let fix = "add dapr.io/app-port to the app's pods, and let the app answer POST /job/NAME";
        return (!names.is_empty() || line.is_some()).then(|| Cause::fault("NoAppPort", message, fix));
    }
    let recent = |parts: &[&str]| sidecar.logged(parts).filter(|line| app.is_recent(line));
    if let Some(line) = recent(&["non-retriable error returned from app while processing triggered job"]) {
        let name = line.quote_after("triggered job ");
        let name = name.split(". status code").next().unwrap_or_default();
        let message = format!("the app has no handler for the job {name}, so daprd drops it");
        return Some(Cause::fault(
            "JobsRefused",
            message,
            format!(
                "let the app answer POST /job/{name}, or delete the job; this is shown until 5m after the last dropped job"
            ),
        ));
    }
    let line = recent(&[JOB_FAILED, "failed to invoke scheduled actor reminder"])?;
    Some(Cause::note("JobsFail", line.quote(), "the app's log tells why").since(line.time))
}

/// The fault if no scheduler is ready, and the app has had jobs, reminders or workflows. Whether it has had any is
/// taken from the sidecars' counters, because the jobs cannot be read without a scheduler.
fn unscheduled(app: &Subject<'_>) -> Option<Cause> {
    let mut peers = app.serving().filter_map(Running::reading).flat_map(|reading| reading.total.keys());
    let is_needed =
        peers.any(|peer| matches!(peer.kind, Kind::Job | Kind::Reminder | Kind::Activity | Kind::Execution));
    (is_needed && app.evidence.stopped.contains(&Role::Scheduler)).then(|| {
        Cause::fault("JobsWait", "it gets no jobs, reminders or steps of workflows", app.way_to(Role::Scheduler))
    })
}

/// The command that lists the app's jobs, for use in advice.
fn list(app: &Subject<'_>) -> String {
    format!("kubectl dapr jobs --namespace {} --app {}", app.namespace, app.id)
}

/// The cause if a job or reminder has failed at least `ATTEMPTS` times in a row, although the app has a ready pod. For
/// a reminder it is only a note, because one failing actor or workflow says little about the app. For a job it is a
/// fault once the tick has been due for a minute. But a job that waits for a retry may have failed during an outage of
/// the app. It is a fault only if it is recurring, and a pod has recently failed a job while it was ready.
fn failing(app: &Subject<'_>) -> Option<Cause> {
    let still_fails = |sidecar: Running<'_>| {
        sidecar.logged(&[JOB_FAILED]).is_some_and(|line| app.is_recent(line) && line.time > sidecar.pod.since)
    };
    let is_fault = |job: &Job| match job.waits {
        _ if job.actor.is_some() => false,
        true => job.schedule.is_some() && app.serving().any(still_fails),
        false => app.has_lasted(job.due_since(), GRACE),
    };
    let jobs: Vec<&&Job> = app.jobs.iter().filter(|job| job.failed_attempts >= ATTEMPTS && app.ready() > 0).collect();
    let job = jobs.iter().min_by_key(|job| (!is_fault(job), job.actor.is_some()))?;
    let others = if jobs.len() > 1 { format!(", as do {} more", jobs.len() - 1) } else { String::new() };
    let waits = if job.waits { " and waits for another attempt" } else { "" };
    let message = format!("{} has failed {} times in a row{waits}{others}", job.title(), job.failed_attempts);
    let cause = Cause::fault("JobsFail", message, format!("the app's log tells why; `{}` lists them", list(app)));
    Some(cause.since(job.due_since().filter(|_| !job.waits)).only_if(is_fault(job)))
}

/// The cause if the scheduler has given up ticks of the app's jobs or reminders. It is a fault only for a recurring job
/// that has lost `LOST_TICKS` ticks in a row, and has had no successful tick since.
fn given_up(app: &Subject<'_>) -> Option<Cause> {
    let keeps_failing = |lost: &GivenUp| {
        let is_it = |job: &&&Job| job.actor.is_none() && job.name == lost.name;
        // The job has had no later tick if its count equals that of the failure, or is one lower because the jobs were
        // read a moment before the failures. A still lower count means that the job was scheduled anew, and counts from
        // zero again.
        let has_no_later_tick = |job: &&Job| matches!(lost.finished_ticks.checked_sub(job.finished_ticks), Some(0 | 1));
        lost.actor.is_none()
            && lost.ticks_in_a_row >= LOST_TICKS
            && app.jobs.iter().find(is_it).is_some_and(has_no_later_tick)
    };
    let is_noted = |lost: &&GivenUp| keeps_failing(lost) || !app.has_lasted(Some(lost.last_failure), NOTED_FOR);
    let noted: Vec<&GivenUp> =
        app.given_up.iter().copied().filter(|lost| lost.name != JANITOR).filter(is_noted).collect();
    let lost = *noted.iter().find(|lost| keeps_failing(lost)).or(noted.first())?;
    let title = title(&lost.name, lost.actor.as_deref());
    let what = if lost.is_gone { title } else { format!("{} of {title}", count(lost.ticks_in_a_row as usize, "tick")) };
    let others = if noted.len() > 1 { format!(", and {} more", noted.len() - 1) } else { String::new() };
    let error = lost.error_in(app.running().filter_map(Running::log)).map(|error| format!(": {error}"));
    let message = format!("retries are exhausted for {what}{others}{}", error.unwrap_or_default());
    let fix = format!(
        "correct the app's handler, or give the job a failure policy with more retries; `{}` lists them",
        list(app)
    );
    // Only the time of the last lost tick is known, so the start is unknown if there were several.
    let since = (lost.ticks_in_a_row == 1).then_some(lost.last_failure);
    Some(Cause::fault("JobsGivenUp", message, fix).since(since).only_if(keeps_failing(lost)))
}

/// The cause if jobs or reminders have been due for over a minute. It is a fault only if the app has ready pods that
/// could run them, and none of these is connected to the scheduler. Otherwise it is a note: a job also stays due while
/// the app works on it, and jobs outlive the apps that scheduled them.
fn late(app: &Subject<'_>) -> Option<Cause> {
    let are_all_known = app.running().all(|sidecar| sidecar.reported().is_some());
    let is_hosted = |name: &str| app.running().flat_map(Running::actor_types).any(|hosted| hosted == name);
    let has_no_host = |job: &Job| are_all_known && job.actor_type().is_some_and(|name| !is_hosted(name));
    let is_cut_off = app.serving().all(|one| {
        // A sidecar keeps reporting the addresses to which it was last connected, so its log is searched too.
        let attempts = one.failures().filter(|line| line.has("Failed to connect to scheduler host"));
        one.reported().is_some_and(|it| it.scheduler.connected_addresses.is_empty())
            || Streak::of(attempts, app.evidence.now, PAUSE).repeats_for(GRACE)
    });
    // A workflow's activity may run for hours, so workflow reminders count as late only if nothing can run them.
    let is_late = |job: &&&Job| {
        app.has_lasted(job.due, GRACE) && (job.workflow_app().is_none() || has_no_host(job) || is_cut_off)
    };
    let late: Vec<_> = app.jobs.iter().filter(is_late).collect();
    // A reminder without a host is only a note, so it must not hide a job that waits for a cut-off sidecar.
    let job = late.iter().min_by_key(|job| is_cut_off && has_no_host(job))?;
    let others = if late.len() > 1 { format!(", as are {} more", late.len() - 1) } else { String::new() };
    let (reason, why, fix) = if app.ready() == 0 {
        let fix = format!("start the app, or delete its jobs; `{}` lists them", list(app));
        ("JobsWait", "; no pod is ready".into(), fix)
    } else if has_no_host(job) {
        let (what, fix) = match job.workflow_app() {
            Some(_) => ("workflow worker".into(), "let the app start its workflow worker"),
            None => {
                (format!("host of {}", job.actor_type()?), "start the app that hosts the type, or delete the reminders")
            }
        };
        ("JobsWait", format!("; the app has no {what}"), fix.into())
    } else if is_cut_off {
        let message = format!("{} is overdue{others}; the sidecar is not connected to the scheduler", job.title());
        let fix = app.serving().next()?.way_to(app, Role::Scheduler);
        return Some(Cause::fault("JobsWait", message, fix).since(job.due_since()));
    } else {
        ("JobsLate", "; the app may still be at work".into(), list(app))
    };
    Some(Cause::note(reason, format!("{} is overdue{others}{why}", job.title()), fix).since(job.due_since()))
}
