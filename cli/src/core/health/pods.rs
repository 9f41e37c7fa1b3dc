//! Finds out why an app's pods are not created, are not ready, or keep restarting. A cause is a fault if it certainly
//! breaks the app, and otherwise a note.

use jiff::{SignedDuration, Timestamp};
use rules::Kind;

use super::cause::Cause;
use super::sidecar;
use super::subject::{GRACE, RECENT, Subject};
use crate::core::facts::pod::{Obstacle, Pod, Restarted, SIDECAR};
use crate::core::facts::workload::Workload;
use crate::core::output::mask::quote;
use crate::core::output::words::{count, span};

/// The longer startup allowance, which equals the default progress deadline of a Deployment. It applies to a sidecar
/// while other pods of the app are ready, and to a pod that pulls images or runs init containers.
const ROLLOUT: SignedDuration = SignedDuration::from_mins(10);

pub fn causes(app: &Subject<'_>) -> Vec<Cause> {
    let of_pods = app.pods.iter().filter_map(|pod| {
        // Prefer a crash loop to a closed app port, because the port of an app that keeps exiting is closed too.
        let cause = match (restarts(app, pod), of_pod(app, pod)) {
            (Some(restarts), Some(other))
                if restarts.is_fault && (!other.is_fault || other.reason == "AppPortClosed") =>
            {
                restarts
            }
            (restarts, other) => other.or(restarts)?,
        };
        Some(cause.of(pod).since(pod.since))
    });
    app.workloads.iter().filter_map(|workload| of_workload(app, workload)).chain(of_pods).collect()
}

fn of_workload(app: &Subject<'_>, workload: &Workload) -> Option<Cause> {
    let event = app.event(&workload.name, |event| event.reason == "FailedCreate" && workload.lacks_pods);
    let told = workload.refusal.as_ref().map(|(message, since)| (message, *since));
    if let Some((message, since)) = told.or(event.map(|event| (&event.message, event.first))) {
        // An exhausted quota may be intended, as the cap for an autoscaler or for a queue of Jobs. So it is only a note
        // for a Job, or while the app has a ready pod.
        let is_meant = message.contains("exceeded quota") && (app.ready() > 0 || workload.kind == Kind::Job);
        return Some(refusal(workload, message, since).only_if(!is_meant));
    }
    let is_known = app.survey.gap("pods").is_none() && !workload.is_bare;
    (workload.wanted > 0 && app.pods.is_empty() && is_known).then(|| {
        let fix = format!("if it stays so: kubectl describe --namespace {} {}", app.namespace, workload.title());
        Cause::note("NoPod", format!("{} has no pod yet", workload.title()), fix)
    })
}

/// The fault for a workload whose pods the API server rejects with `message`, with a fix that fits that message.
fn refusal(workload: &Workload, message: &str, since: Option<Timestamp>) -> Cause {
    let has = |part| message.contains(part);
    let fix = if has("PodSecurity") && has("\"daprd\"") && has("capabilities") {
        "set the Helm value dapr_sidecar_injector.sidecarDropALLCapabilities=true, and restart the workload"
    } else if has("PodSecurity") && has("\"daprd\"") && has("seccompProfile") {
        "add the annotation dapr.io/sidecar-seccomp-profile-type: RuntimeDefault to the pods"
    } else if has("PodSecurity") {
        "give the pods the securityContext that the message asks for"
    } else if has("must specify") && has(SIDECAR) {
        "give the sidecar what the quota asks for, with the annotations dapr.io/sidecar-cpu-request, \
         dapr.io/sidecar-cpu-limit, dapr.io/sidecar-memory-request and dapr.io/sidecar-memory-limit"
    } else if has("exceeded quota") {
        "raise the ResourceQuota, or ask for less; the sidecar counts too"
    } else if has("the injector did not answer") {
        "make the injector answer, which `kubectl dapr check` tests; the pods are then created by themselves"
    } else if has("failed calling webhook") {
        "make that webhook answer; `kubectl dapr check` tests the injector's"
    } else {
        "correct what the message names in the workload's pod template"
    };
    let answer = quote(message.split_once("is forbidden: ").map_or(message, |(_, answer)| answer));
    Cause::fault("PodsRefused", format!("the pods of {} are refused: {answer}", workload.title()), fix).since(since)
}

fn of_pod<'a>(app: &Subject<'a>, pod: &'a Pod) -> Option<Cause> {
    let Some(daprd) = &pod.container else {
        let reason = pod.skipped.as_deref().unwrap_or("the injector was not asked, or did not answer");
        let fix = "remove the cause, and delete the pod; `kubectl dapr check` tests the injector";
        return Some(Cause::fault("NoSidecar", format!("the pod has no sidecar: {}", quote(reason)), fix));
    };
    let Some(obstacle) = &pod.obstacle else {
        let exit = daprd.exit.as_ref().filter(|exit| !app.has_lasted(exit.at, RECENT))?;
        let cause = sidecar::exit(app, pod, exit);
        let message = format!("it is ready again; the cause of its last exit was: {}", cause.message);
        return Some(Cause { message, has_stopped: true, ..cause.only_if(false) });
    };
    // A waiting pod without a warning Event is just pulling images or running init containers, and gets more time.
    let prepares = matches!(obstacle, Obstacle::Waits { .. })
        && app.sidecar(pod).is_none_or(|sidecar| sidecar.daprd.is_ready)
        && app.event(&pod.name, |event| obstacle.may_be_told_by(&event.reason)).is_none();
    let time = if prepares { ROLLOUT } else { GRACE }.saturating_add(pod.start_time);
    let is_stuck = app.ready() == 0 && app.has_lasted(pod.since, time);
    // The pods of a Job may legitimately queue for a node, so for them `NoNode` and `PodNotReady` are only notes.
    let is_missed = is_stuck && pod.job.is_none();
    let waiting_sidecar = || {
        let running = app.sidecar(pod).filter(|sidecar| !sidecar.daprd.is_ready)?;
        Some(sidecar::wait(app, running).only_if(is_stuck || app.has_lasted(pod.since, ROLLOUT.max(time))))
    };
    let describe = format!("kubectl describe pod --namespace {} {}", app.namespace, pod.name);
    match obstacle {
        _ if pod.has_done_its_work => endless_job(app, pod),
        Obstacle::NoNode(_) => {
            let fix = "add a node that fits, or lower the requests of the app and its sidecar";
            Some(Cause::fault("NoNode", format!("the pod {obstacle}"), fix).only_if(is_missed))
        }
        // One container of a Job's pod has succeeded while another is still working, which is normal.
        Obstacle::Exited { exit, .. } if exit.code == 0 && pod.job.is_some() => None,
        Obstacle::Exited { container, exit, .. } if container == SIDECAR => {
            let has_run_on = daprd.is_running && app.has_lasted(daprd.started, GRACE);
            if has_run_on { waiting_sidecar() } else { Some(sidecar::exit(app, pod, exit)) }
        }
        Obstacle::Exited { container, exit, restarts, is_running } => {
            let message = format!("the container {obstacle}, after {}", count(*restarts, "restart"));
            let fix = match (exit.is_out_of_memory, restarts) {
                (true, _) => "raise its memory limit".into(),
                _ if exit.start_error.is_some() => "correct its command or its image".into(),
                (_, 0) => format!("its log tells why: {}", app.logs(pod, container)),
                _ => format!("its log tells why: {} --previous", app.logs(pod, container)),
            };
            // Many apps exit once or twice because their sidecar is not up yet, so early exits are only a note.
            let is_down = !is_running && (*restarts > 2 || app.has_lasted(pod.since, GRACE));
            Some(Cause::fault("AppExited", message, fix).only_if(is_stuck || is_down))
        }
        Obstacle::Waits { container, reason, .. } if !["ContainerCreating", "PodInitializing"].contains(&&**reason) => {
            Some(cannot_run(obstacle, container == SIDECAR, &describe))
        }
        _ => waiting_sidecar().or_else(|| {
            let event = app.event(&pod.name, |event| obstacle.may_be_told_by(&event.reason));
            let told = event.map(|event| format!(": {}", quote(&event.message))).unwrap_or_default();
            Some(Cause::fault("PodNotReady", format!("{obstacle}{told}"), describe).only_if(is_missed))
        }),
    }
}

/// The cause if a container of the app has restarted within the last five minutes. This catches a crash loop even while
/// the container is ready between its exits. It is a fault only after three or more restarts, if the previous run
/// lasted less than five minutes, and until the current run has lasted 30 s longer than that one. The previous run must
/// also have exited with an error, or the pod must have failed a liveness probe.
fn restarts(app: &Subject<'_>, pod: &Pod) -> Option<Cause> {
    let Restarted { container, restarts, exit, started } =
        pod.restarted.as_ref().filter(|it| !app.has_lasted(Some(it.started), RECENT))?;
    let probe = app.event(&pod.name, |it| it.message.starts_with("Liveness probe failed"));
    let ran = exit.at?.duration_since(exit.started?);
    let ended = if exit.is_out_of_memory { "ran out of memory".into() } else { format!("exited with {}", exit.code) };
    let told = probe.map(|event| format!(": {}", quote(&event.message))).unwrap_or_default();
    let message = format!(
        "the container {container} has had {}, and last {ended} after {}{told}",
        count(*restarts, "restart"),
        span(ran)
    );
    let fix = match probe {
        _ if exit.is_out_of_memory => "raise its memory limit".into(),
        Some(_) => "correct its livenessProbe, or let the app answer it in time".into(),
        None => format!("its log tells why: {} --previous", app.logs(pod, container)),
    };
    let goes_on = *restarts > 2 && ran < RECENT && !app.has_lasted(Some(*started), ran + GRACE / 2);
    Some(Cause::fault("AppExited", message, fix).only_if(goes_on && (exit.code != 0 || probe.is_some())))
}

/// The fault for a container that cannot be created, for example because its image, a Secret or a ConfigMap is missing.
/// `describe` is the `kubectl describe` command that serves as the default fix.
fn cannot_run(obstacle: &Obstacle, is_sidecar: bool, describe: &str) -> Cause {
    let message = obstacle.to_string();
    let (reason, fix) = match (message.contains("Image"), is_sidecar) {
        (true, true) => (
            "ImageNotPulled",
            "correct dapr.io/sidecar-image or the Helm values global.registry and global.tag, or give the pod a \
             pull secret; then restart the workload",
        ),
        (true, false) => ("ImageNotPulled", "correct the image's name, or give the pod a pull secret"),
        _ if message.contains("not found") || message.contains("couldn't find key") => {
            ("ContainerNotCreated", "create what the message names in the pod's namespace")
        }
        _ => ("ContainerNotCreated", describe),
    };
    Cause::fault(reason, message, fix)
}

/// The cause if a Job's app has finished, but its sidecar keeps the pod running. The work is done, so it is a fault
/// only if it keeps a CronJob from starting its next Job.
fn endless_job(app: &Subject<'_>, pod: &Pod) -> Option<Cause> {
    let named =
        |name: Option<&String>, kind| app.workloads.iter().find(|one| one.kind == kind && Some(&one.name) == name);
    let cron_job = named(pod.job.as_ref(), Kind::Job).and_then(|job| named(job.owner.as_ref(), Kind::CronJob));
    let blocks = cron_job.is_some_and(|cron_job| cron_job.is_exclusive);
    let effect = if blocks { ", and its CronJob starts no other" } else { "" };
    let message = format!("the app has ended, but its sidecar runs on, so the Job never completes{effect}");
    let fix = "add the annotation dapr.io/enable-native-sidecar: \"true\" to the pods, or let the app call \
               /v1.0/shutdown; then delete the Job";
    app.has_lasted(pod.since, GRACE).then(|| Cause::fault("JobNeverEnds", message, fix).only_if(blocks))
}
