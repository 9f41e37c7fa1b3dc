//! Finds out why an app's actors and workflows do not run: it lacks an actor state store, or its sidecar is not
//! connected to placement. It also finds actor types that several apps host by mistake.

use std::collections::{BTreeSet, HashMap};

use rules::rule;

use super::cause::Cause;
use super::subject::{GRACE, Running, Subject};
use crate::core::facts::role::Role;
use crate::core::facts::sidecar::Metadata;
use crate::core::jobs::INTERNAL;
use crate::core::output::words::some;

/// The IDs of the apps that host each actor type, keyed by namespace and type.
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

/// Whether the sidecar hosts no actors because its app lacks an actor state store. That applies from daprd 1.18 on.
/// Older sidecars still run actors, but without state.
fn hosts_nothing(app: &Subject<'_>, sidecar: Running<'_>) -> bool {
    sidecar.reported().is_some_and(Metadata::is_since_1_18) && app.lacks_actor_store()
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

/// The cause if a sidecar has actor types, but lacks an actor state store or a connection to placement.
fn unplaced(app: &Subject<'_>, sidecar: Running<'_>) -> Option<Cause> {
    // A missing store is a fault only from daprd 1.18 on. It is none for workflows alone, because an SDK may register a
    // workflow worker that the app never uses.
    let own = sidecar.actor_types().find(|name| !name.starts_with(INTERNAL));
    let what = own.map_or_else(|| "workflows".into(), |name| format!("the actor type {name}"));
    let reported = sidecar.reported().filter(|_| sidecar.actor_types().next().is_some())?;
    if app.lacks_actor_store() {
        let message = format!("it has {what}, but gets no actor state store");
        let cause = Cause::fault("NoActorStore", message, rule::NO_ACTOR_STORE.fix);
        return Some(cause.only_if(own.is_some() && hosts_nothing(app, sidecar)));
    }
    (!reported.is_placed() && reported.actor_runtime.runtime_status == "RUNNING").then(|| {
        let message = format!("it has {what}, but its sidecar is not connected to placement");
        // Every change of placement's leader disconnects sidecars briefly. So this is a fault only if the log has at
        // least five failed attempts, the last within a minute.
        let mut failures = sidecar.log().into_iter().flat_map(|log| log.with(&["Failed to connect to placement"]));
        let keeps_failing =
            failures.next().is_some_and(|line| !app.has_lasted(line.time, GRACE)) && failures.nth(3).is_some();
        Cause::fault("NotPlaced", message, app.way_to(Role::Placement)).only_if(keeps_failing)
    })
}
