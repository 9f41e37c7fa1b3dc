//! The checks of placement and the scheduler: their Raft quorums, and the scheduler's store corruption, free disk
//! space, job quota and backups.

use jiff::SignedDuration;

use super::facts::Facts;
use super::verdict::Verdict;
use crate::core::facts::metrics::Metrics;
use crate::core::facts::role::Role;
use crate::core::facts::seen::Unseen;
use crate::core::facts::service::{Raft, Room, Service};
use crate::core::output::words::{count, size, when};

const LOST: &str = "docs/replicas.md#lost-replicas";
const LIMITS: &str = "docs/scheduler.md#size-limits";
const DAMAGE: &str = "docs/scheduler.md#corruption";
const FULL_VOLUME: &str = "docs/scheduler.md#a-full-volume";
const SCHEDULED: &str = "docs/backup.md#on-a-schedule";
/// The used fraction of the job quota at which `check` warns. The alert `DaprSchedulerAlmostFull` has the same
/// threshold.
const ALMOST_FULL: f64 = 0.8;
/// The used fraction of the job quota at which the store counts as full. It is below 1, because a job that does not fit
/// is refused, so even a full store stays below its limit.
const FULL: f64 = 0.95;
/// A quota above this many bytes means that there is none. Upstream's chart sets 9.2 EB, and its scheduler does not
/// report the size of its volume, so the real limit is not known.
const UNLIMITED: f64 = 1e18;
/// The time after which a scheduled backup that is still running counts as stuck.
const LONG_BACKUP: SignedDuration = SignedDuration::from_mins(30);

/// The failed result for a service without a quorum, with a fix that depends on why its replicas cannot vote.
fn no_leader(service: &Service) -> Verdict {
    let running = service.replicas.iter().filter(|replica| replica.pod.running().is_some()).count();
    let voters = service.replicas.iter().filter_map(|replica| replica.raft.as_ref().ok()).map(|raft| raft.voters).max();
    let members = voters.filter(|voters| *voters > 0).or(service.wanted).unwrap_or_default();
    let (effect, port) = if service.role == Role::Placement { ("actors stop", 8201) } else { ("jobs wait", 2380) };
    let abstaining = service.named(|state| state.abstains);
    let damaged = service.named(|state| state.damage.is_some());
    let is_unavailable = |state: &Raft| state.health.as_deref() == Some("unavailable");
    let hindered = service.named(|state| state.abstains || state.damage.is_some() || is_unavailable(state)).len();
    if members == 0 {
        return Verdict::failed(format!("it is scaled to 0, so {effect}"), "scale it to its former size", LOST);
    }
    let (fix, link) = if running.saturating_sub(hindered) > members / 2 {
        (
            format!("let the replicas reach each other on port {port}; their logs say if most have lost their volumes"),
            LOST,
        )
    } else if !abstaining.is_empty() && damaged.is_empty() {
        (format!("bring back all replicas, and let them reach each other on port {port} to compare their logs"), DAMAGE)
    } else if running > members / 2 {
        ("follow the fix of the check `scheduler-store`".into(), DAMAGE)
    } else {
        (format!("bring back a majority: {} must run", count(members / 2 + 1, "replica")), LOST)
    };
    let mut causes = vec![format!("no quorum, so {effect}: {running} of {} running", count(members, "member"))];
    causes.extend(listed("not voting yet after a torn write", &abstaining));
    causes.extend(listed("with a corrupt store", &damaged));
    Verdict::failed(causes.join("; "), fix, link)
}

/// Formats names with a label, as in "what: a, b". `None` if there are no names.
fn listed(what: &str, names: &[&str]) -> Option<String> {
    (!names.is_empty()).then(|| format!("{what}: {}", names.join(", ")))
}

pub fn quorum(service: &Service) -> Verdict {
    let states: Vec<&Raft> = service.replicas.iter().filter_map(|replica| replica.raft.as_ref().ok()).collect();
    let running = || service.replicas.iter().filter(|replica| replica.pod.running().is_some());
    if running().next().is_none() {
        return no_leader(service);
    }
    if states.is_empty() {
        return quorum_by_metrics(service);
    }
    // A leader that has lost its majority may still have followers that report a quorum. So a replica's report counts
    // only if the leader that it names has not reported the loss of the quorum.
    let cut_off = service.named(|state| !state.quorum);
    let has_quorum =
        |state: &&&Raft| state.quorum && state.leader.as_deref().is_none_or(|name| !cut_off.contains(&name));
    let Some(state) = states.iter().filter(has_quorum).max_by_key(|state| state.missing.len()) else {
        return no_leader(service);
    };
    let led = format!("{} leads, {}", state.leader.as_deref().unwrap_or("a replica"), count(state.voters, "voter"));
    if states.iter().all(|state| state.complete == Some(false)) {
        let message = "jobs wait, because those of upstream's scheduler are not migrated yet";
        let fix = "let the rollout finish; if it has, the leader's log says why";
        return Verdict::failed(message, fix, "docs/scheduler.md#data-migration-from-upstream");
    }
    if !state.missing.is_empty() {
        let message = format!("{led}; without a vote or unreachable: {}", state.missing.join(", "));
        return Verdict::warning(message, "look at their pods and logs, before another replica is lost", LOST);
    }
    Verdict::ok(led)
}

/// Checks the quorum by the leader metric. This is the fallback for upstream's services, which report only whether a
/// replica is the leader.
fn quorum_by_metrics(service: &Service) -> Verdict {
    let name = if service.role == Role::Placement { "dapr_placement_leader_status" } else { "etcd_server_is_leader" };
    let told: Vec<_> = service.metrics().filter_map(|(pod, metrics)| Some((pod, metrics.sum(name)?))).collect();
    let running = service.replicas.iter().filter(|replica| replica.pod.running().is_some()).count();
    match told.iter().find(|(_, leads)| *leads > 0.0) {
        Some((pod, _)) => Verdict::ok(format!("{} leads", pod.name)),
        None if told.len() == running || running <= service.wanted.unwrap_or_default() / 2 => no_leader(service),
        None => Verdict::unknown(&service.silence()),
    }
}

/// Checks the scheduler's replicas for corrupt, replaced or unavailable stores. `None` if no replica reports on its
/// store, as with upstream's scheduler.
pub fn damage(facts: &Facts, scheduler: &Service) -> Option<Verdict> {
    let with = |health: &str| scheduler.named(|state| state.health.as_deref() == Some(health));
    let repair = |pod: &str| format!("kubectl exec --namespace {} {pod} -- /scheduler repair", facts.namespace);
    if let Some(message) = listed("stopped with a store that may have jobs which the others lack", &with("replaced")) {
        return Some(Verdict::failed(message, repair(with("replaced")[0]), "docs/scheduler.md#a-replaced-store"));
    }
    let damaged: Vec<_> =
        scheduler.states().filter_map(|(pod, state)| Some((&pod.name, state.damage.as_ref()?))).collect();
    let Some((first, _)) = damaged.first() else {
        if let Some(message) = listed("waiting for a disk that reports errors", &with("unavailable")) {
            return Some(Verdict::warning(
                message,
                "if the errors last, delete these pods but keep their volume claims, which mounts the volumes again",
                DAMAGE,
            ));
        }
        let telling = scheduler.named(|state| state.room.is_some()).len();
        return (telling > 0).then(|| Verdict::ok(format!("no corruption is known in {}", count(telling, "replica"))));
    };
    let each: Vec<_> = damaged.iter().map(|(pod, damage)| format!("the store of {pod} is corrupt: {damage}")).collect();
    let message = each.join("; ");
    let repair = repair(first);
    Some(if scheduler.states().any(|(_, state)| state.quorum && state.damage.is_none()) {
        Verdict::warning(message, format!("unless it is repaired automatically within minutes: {repair}"), DAMAGE)
    } else if scheduler.wanted == Some(1) || scheduler.states().any(|(_, state)| state.quorum) {
        Verdict::failed(message, repair, DAMAGE)
    } else {
        let fix = format!("bring back a leader, or let this command name the replica with the best store: {repair}");
        Verdict::failed(message, fix, DAMAGE)
    })
}

/// Checks the free space on the scheduler's volumes. `None` if no replica reports it, as with upstream's scheduler.
pub fn volumes(scheduler: &Service) -> Option<Verdict> {
    let with = |room: Room| scheduler.named(|state| state.room == Some(room));
    let lacking = [listed("full", &with(Room::Full)), listed("short of space", &with(Room::Short))];
    let lacking: Vec<_> = lacking.into_iter().flatten().collect();
    if lacking.is_empty() {
        let roomy = with(Room::Enough).len();
        return (roomy > 0).then(|| Verdict::ok(format!("there is enough space on {}", count(roomy, "volume"))));
    }
    let message = format!("new jobs are refused because of a volume; {}", lacking.join("; "));
    Some(Verdict::failed(message, "enlarge the volumes, or delete jobs that nobody needs", FULL_VOLUME))
}

/// Checks how much of the scheduler's storage quota the jobs use, and whether an app is near its own quota.
pub fn room(scheduler: &Service) -> Verdict {
    let usage = |metrics: &Metrics| {
        let limit = metrics.sum("etcd_server_quota_backend_bytes").filter(|limit| *limit > 0.0)?;
        Some((metrics.sum("etcd_mvcc_db_total_size_in_bytes")?, limit))
    };
    // Prefer the leader's metrics, because its quota is the one that is enforced.
    let mut all: Vec<_> = scheduler.metrics().map(|(_, metrics)| metrics).collect();
    all.sort_by_key(|metrics| metrics.sum("etcd_server_is_leader").is_none_or(|leads| leads < 1.0));
    let Some((used, limit)) = all.iter().copied().find_map(usage) else {
        return Verdict::unknown(&scheduler.silence());
    };
    if limit > UNLIMITED {
        return Verdict::unknown(&format!("jobs use {}, and only the size of the volumes limits them", size(used)));
    }
    let message = format!("jobs use {} of {} ({:.0} %)", size(used), size(limit), 100.0 * used / limit);
    let fix = "delete jobs that nobody needs, or enlarge the volumes and dapr_scheduler.etcdSpaceQuota";
    if used >= FULL * limit {
        Verdict::failed(format!("the store is full, and new jobs are refused at its limit: {message}"), fix, LIMITS)
    } else if used >= ALMOST_FULL * limit {
        Verdict::warning(format!("the store is almost full: {message}"), fix, LIMITS)
    } else if all.iter().any(|metrics| metrics.sum("dapr_scheduler_app_quotas_almost_used") > Some(0.0)) {
        let fix = "the leader's log names it; delete its jobs, or raise dapr_scheduler.appSpaceQuota";
        Verdict::warning(format!("an app or actor type has used 80 % of its quota; {message}"), fix, LIMITS)
    } else {
        Verdict::ok(message)
    }
}

/// Reports the age of the last backup, whether the CronJob or `kubectl dapr backup` made it. It warns or fails only if
/// a scheduled backup is suspended, stuck or has failed. Without a CronJob, the result is ok at any age.
pub fn backup(facts: &Facts, scheduler: &Service) -> Verdict {
    let age = |scheduled: Option<_>| {
        let last = scheduled.max(scheduler.backed_up);
        last.map_or("no backup is known".into(), |at| format!("the last backup was made {}", when(at, facts.now)))
    };
    let cron_job = match &facts.backups {
        Ok(cron_job) => cron_job,
        Err(Unseen::Absent) => return Verdict::ok(format!("{}; none is scheduled", age(None))),
        Err(reason) => return Verdict::unknown(reason),
    };
    let status = cron_job.status.clone().unwrap_or_default();
    let succeeded = status.last_successful_time.map(|time| time.0);
    let last = age(succeeded);
    let namespace = &facts.namespace;
    if cron_job.spec.as_ref().is_some_and(|spec| spec.suspend == Some(true)) {
        let fix = format!(
            r#"kubectl patch --namespace {namespace} cronjob/dapr-scheduler-backup --patch '{{"spec":{{"suspend":false}}}}'"#
        );
        return Verdict::warning(format!("backups are suspended; {last}"), fix, SCHEDULED);
    }
    let fix = format!(
        "kubectl describe pods --namespace {namespace} --selector app=dapr-scheduler-backup, and read their logs"
    );
    match status.last_schedule_time.map(|time| time.0).filter(|began| Some(*began) > succeeded) {
        Some(began) if status.active.as_ref().is_none_or(Vec::is_empty) => {
            let message = format!("the scheduled backup of {} has failed; {last}", when(began, facts.now));
            if scheduler.backed_up > Some(began) {
                Verdict::warning(message, fix, SCHEDULED)
            } else {
                Verdict::failed(message, fix, SCHEDULED)
            }
        }
        Some(began) if facts.now.duration_since(began) > LONG_BACKUP => {
            Verdict::warning(format!("the backup of {} has not ended; {last}", when(began, facts.now)), fix, SCHEDULED)
        }
        _ => Verdict::ok(last),
    }
}
