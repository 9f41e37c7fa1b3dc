//! Why the actors and workflows of an app do not run, or run in the wrong app.

use std::collections::{BTreeSet, HashMap};

use rules::rule;

use super::cause::Cause;
use super::subject::{GRACE, Running, Subject};
use crate::core::facts::role::Role;
use crate::core::facts::sidecar::Metadata;
use crate::core::jobs::INTERNAL;
use crate::core::output::words::some;

/// The apps that host each actor type of a namespace.
pub struct Hosts<'a>(HashMap<(&'a str, &'a str), BTreeSet<&'a str>>);

impl<'a> Hosts<'a> {
    pub fn of(apps: &[Subject<'a>]) -> Self {
        let mut hosts = HashMap::<_, BTreeSet<_>>::new();
        for app in apps {
            let placed = app.serving().filter(|one| one.reported().is_some_and(Metadata::is_placed));
            let placed = placed.filter(|one| !hosts_nothing(app, *one));
            for name in placed.flat_map(Running::actor_types) {
                hosts.entry((app.namespace, name)).or_default().insert(app.id);
            }
        }
        Self(hosts)
    }
}

fn lacks_store(app: &Subject<'_>) -> bool {
    app.survey.gap("components").is_none() && !app.resources().any(|resource| resource.is_actor_store)
}

/// Older sidecars run actors without state.
fn hosts_nothing(app: &Subject<'_>, sidecar: Running<'_>) -> bool {
    sidecar.reported().is_some_and(Metadata::is_since_1_18) && lacks_store(app)
}

pub fn causes(app: &Subject<'_>, hosts: &Hosts<'_>) -> Vec<Cause> {
    let of_pods = app.serving().filter_map(|sidecar| Some(unplaced(app, sidecar)?.of(sidecar.pod)));
    let types: BTreeSet<_> = app.serving().flat_map(Running::actor_types).collect();
    let shared = types.into_iter().find_map(|name| {
        let apps = hosts.0.get(&(app.namespace, name)).filter(|apps| apps.len() > 1 && apps.contains(app.id))?;
        let others = some(apps.iter().filter(|other| **other != app.id));
        let message = format!(
            "the actor type {name} is also hosted by {others}, so its actors and reminders are spread over the apps, \
             each with its own state"
        );
        Some(Cause::fault(
            "ActorTypeShared",
            message,
            "rename the type in one app, or move that app to another namespace",
        ))
    });
    of_pods.chain(shared).collect()
}

fn unplaced(app: &Subject<'_>, sidecar: Running<'_>) -> Option<Cause> {
    // An SDK may register a worker for workflows that the app never uses.
    let own = sidecar.actor_types().find(|name| !name.starts_with(INTERNAL));
    let what = own.map_or_else(|| "workflows".into(), |name| format!("the actor type {name}"));
    let reported = sidecar.reported().filter(|_| sidecar.actor_types().next().is_some())?;
    if lacks_store(app) {
        let message = format!("it has {what}, but gets no actor state store");
        let cause = Cause::fault("NoActorStore", message, rule::NO_ACTOR_STORE.fix);
        return Some(cause.only_if(own.is_some() && hosts_nothing(app, sidecar)));
    }
    (!reported.is_placed() && reported.actor_runtime.runtime_status == "RUNNING").then(|| {
        let message = format!("it has {what}, but its sidecar is not connected to placement");
        // A sidecar is not connected for a moment whenever the leader changes.
        let mut failures = sidecar.log().into_iter().flat_map(|log| log.with(&["Failed to connect to placement"]));
        let keeps_failing =
            failures.next().is_some_and(|line| !app.has_lasted(line.time, GRACE)) && failures.nth(3).is_some();
        Cause::fault("NotPlaced", message, app.way_to(Role::Placement)).only_if(keeps_failing)
    })
}
