//! Jobs and reminders for which the scheduler has given up a tick, because its delivery retries were exhausted. A tick
//! is one time at which a job is due. The scheduler's replicas remember these failures, and report them on request.

use jiff::{SignedDuration, Timestamp};
use proto::jobs::v1::{GivenUpJob, Inspection};
use serde::Serialize;

use super::log::{Line, Log};
use crate::core::output::view::{Block, Cell, Tone};
use crate::core::output::words::{count, when};

/// Max distance between a failure and a log line about it. It allows for clock skew between the sidecar's node and the
/// scheduler.
const SAME_TIME: SignedDuration = SignedDuration::from_secs(10);

#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct GivenUp {
    pub namespace: String,
    pub app_id: String,
    /// For a reminder, its actor as "TYPE/ID". `None` for a job of an app.
    pub actor: Option<String>,
    pub name: String,
    pub last_failure: Timestamp,
    /// The number of delivery attempts for the last tick that was given up.
    pub attempts: u32,
    /// The number of consecutive ticks that were given up.
    pub ticks_in_a_row: u32,
    /// The number of all ticks of the job so far, including the one that was given up.
    pub finished_ticks: u32,
    /// Whether that was the job's last tick, so that the job no longer exists.
    pub is_gone: bool,
    /// The error of the last attempt. It comes from the sidecar's log, because the scheduler only learns that a
    /// delivery has failed.
    pub error: Option<String>,
}

impl GivenUp {
    fn read(job: &GivenUpJob) -> Self {
        Self {
            namespace: job.namespace.clone(),
            app_id: job.app_id.clone(),
            actor: (!job.actor_type.is_empty()).then(|| format!("{}/{}", job.actor_type, job.actor_id)),
            name: job.name.clone(),
            last_failure: job.last_failure.and_then(|at| Timestamp::new(at.seconds, at.nanos).ok()).unwrap_or_default(),
            attempts: job.attempts,
            ticks_in_a_row: job.in_a_row,
            finished_ticks: job.finished_ticks,
            is_gone: job.was_last,
            error: None,
        }
    }

    /// Merges the reports of all replicas, latest failure first. Several successive leaders may have given up ticks of
    /// the same job, and only the latest entry is kept.
    pub fn all(inspections: &[Inspection]) -> Vec<Self> {
        let mut all: Vec<_> = inspections.iter().flat_map(|one| &one.given_up).map(Self::read).collect();
        all.sort_by_key(|job| std::cmp::Reverse(job.last_failure));
        let mut seen = std::collections::HashSet::new();
        all.retain(|job| {
            seen.insert((job.namespace.clone(), job.actor.clone().ok_or_else(|| job.app_id.clone()), job.name.clone()))
        });
        all
    }

    /// Searches the logs of the app's sidecars for the error of the last failure.
    pub fn error_in<'a>(&self, logs: impl IntoIterator<Item = &'a Log>) -> Option<String> {
        let start = match self.actor {
            Some(_) => format!("failed to invoke scheduled actor reminder named: {} due to: ", self.name),
            None => "failed to invoke schedule app job: ".into(),
        };
        // A log line names the job only if the app has answered. Other lines are matched by their time alone.
        let is_its = |line: &&Line| {
            line.time.is_some_and(|time| time.duration_since(self.last_failure).abs() <= SAME_TIME)
                && (!line.has("processing triggered job ") || line.has(&format!("triggered job {}. ", self.name)))
        };
        let lines = logs.into_iter().filter_map(|log| log.with(&[&start]).find(is_its));
        lines.max_by_key(|line| line.time).map(|line| line.quote_after(&start))
    }

    fn cells(&self, now: Timestamp) -> Vec<Cell> {
        let lost = if self.is_gone { "the job".into() } else { count(self.ticks_in_a_row as usize, "tick") };
        vec![
            (&self.namespace).into(),
            if self.app_id.is_empty() { Cell::none() } else { Cell::app(&self.namespace, &self.app_id) },
            Cell::or_none(self.actor.as_ref()),
            (&self.name).into(),
            Cell::toned(lost, Tone::Bad),
            self.attempts.to_string().into(),
            when(self.last_failure, now).into(),
            Cell::or_none(self.error.as_ref()),
        ]
    }
}

pub fn view(jobs: &[GivenUp], max: usize, now: Timestamp) -> Vec<Block> {
    if jobs.is_empty() {
        return Vec::new();
    }
    let columns = &["namespace", "app", "actor", "name", "lost", "attempts", "last failure", "error"];
    let rows = jobs.iter().take(max).map(|job| job.cells(now)).collect();
    let rest = (jobs.len() > max).then(|| Block::note(format!("These are the last {max} of {}.", jobs.len())));
    [Block::Heading("Retries exhausted".into()), Block::Table { columns, rows }].into_iter().chain(rest).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::sample::now;

    #[test]
    fn the_error_is_that_of_the_same_job_at_the_same_time() {
        let answer = |name| {
            format!(
                "failed to invoke schedule app job: unexpected status code returned from app while processing \
                 triggered job {name}. status code returned: 13"
            )
        };
        let error = |actor: Option<&str>, seconds, message: &str| {
            let log = Log::read(
                &format!("{} level=error msg={message:?}\n", now() - SignedDuration::from_secs(seconds)),
                None,
            );
            let job =
                GivenUp { name: "pay".into(), actor: actor.map(Into::into), last_failure: now(), ..GivenUp::default() };
            job.error_in([&log])
        };
        assert!(error(None, 1, &answer("pay")).unwrap().ends_with("status code returned: 13"));
        assert_eq!([error(None, 1, &answer("pay.day")), error(None, 60, &answer("pay"))], [None, None]);
        assert_eq!(error(None, 0, "failed to invoke schedule app job: refused").unwrap(), "refused");
        let reminder = "failed to invoke scheduled actor reminder named: pay due to: no such method";
        assert_eq!(
            [error(Some("Cart/1"), 0, reminder), error(None, 0, reminder)],
            [Some("no such method".into()), None]
        );
    }

    #[test]
    fn a_job_that_two_leaders_have_given_up_is_listed_with_its_last_tick() {
        let of_leader = |seconds| {
            let last_failure = Some(prost_types::Timestamp { seconds, nanos: 0 });
            Inspection { given_up: vec![GivenUpJob { last_failure, ..GivenUpJob::default() }], ..Inspection::default() }
        };
        let all = GivenUp::all(&[of_leader(5), of_leader(9)]);
        assert_eq!(all.iter().map(|job| job.last_failure.as_second()).collect::<Vec<_>>(), [9]);
    }
}
