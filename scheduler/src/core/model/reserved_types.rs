//! Authorizes access to the reminders of workflows.
//!
//! daprd runs workflows as actors of types such as `dapr.internal.NAMESPACE.APP_ID.workflow`. These types are reserved
//! for the app that they name. The only exception is the result of an activity, which another app may store.

use identity::may_host;
use jiff::{SignedDuration, Timestamp};

use super::job::Spec;
use super::key::{Destination, Recipients};
use super::point_in_time;
use super::request::{FailurePolicy, Request, SHORTEST_RETRY};

/// The prefix of all reserved actor types.
const RESERVED: &str = "dapr.internal.";
/// The last parts of the actor types that the workflow engine of daprd registers for an app.
const OF_WORKFLOWS: [&str; 4] = ["workflow", "activity", "executor", "retentioner"];
/// Beginning of the name of a reminder that carries the result of an activity.
pub(in crate::core) const ACTIVITY_RESULT: &str = "activity-result-";
/// Bounds an activity result that one app stores for another: its due time may be at most this far from now, and its
/// retry interval at most this long.
const SOON: SignedDuration = SignedDuration::from_hours(1);

/// The error for an app that uses an actor type reserved for another app. The text is upstream's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("actor type {actor_type} is not allowed for app ID {app_id} in namespace {namespace}")]
pub struct ForeignType {
    actor_type: String,
    app_id: String,
    namespace: String,
}

impl ForeignType {
    /// Fails if the type is reserved for another app.
    pub fn check(actor_type: &str, namespace: &str, app_id: &str) -> Result<(), Self> {
        if may_host(actor_type, namespace, app_id) {
            return Ok(());
        }
        let cut = |text| runtime::log_limiter::cut(text).to_owned();
        Err(Self { actor_type: cut(actor_type), app_id: cut(app_id), namespace: cut(namespace) })
    }
}

/// Whether `destination` is one of the actor types with which daprd's workflow engine runs an app's workflows.
pub(in crate::core) fn is_of_workflows(destination: &Destination) -> bool {
    let Recipients::ActorType(name) = &destination.recipients else { return false };
    name.starts_with(RESERVED) && name.rsplit_once('.').is_some_and(|(_, kind)| OF_WORKFLOWS.contains(&kind))
}

/// Whether this is a *janitor*: the recurring reminder with which daprd monitors an open workflow. Its missed ticks
/// need not be delivered.
pub(in crate::core) fn is_janitor(spec: &Spec) -> bool {
    is_of_workflows(&spec.target.destination) && spec.name() == "new-event-janitor"
}

/// The two actor types whose reminders run an app's workflow steps and activities. The engine's other reminders only
/// clean up.
pub fn workflow_destinations(namespace: &str, app_id: &str) -> [Destination; 2] {
    ["workflow", "activity"].map(|kind| {
        let recipients = Recipients::ActorType(format!("{RESERVED}{namespace}.{app_id}.{kind}").into());
        Destination { namespace: namespace.into(), recipients }
    })
}

/// Splits a reserved actor type into the id of its app and its last part, such as `workflow`. `None` for other
/// destinations.
pub(in crate::core) fn app_of_workflows(destination: &Destination) -> Option<(&str, &str)> {
    let Recipients::ActorType(name) = &destination.recipients else { return None };
    name.strip_prefix(RESERVED)?.strip_prefix(&*destination.namespace)?.strip_prefix('.')?.rsplit_once('.')
}

/// Whether this reminder is the result of an activity, and has a timing that `is_brief` accepts. Every app of the
/// namespace may create such a reminder, but not overwrite one. This is how an activity of one app passes its result to
/// a workflow of another (docs/compatibility/scheduler.md#reminders-for-another-app).
pub fn is_activity_result(actor_type: &str, namespace: &str, name: &str, request: &Request, now: Timestamp) -> bool {
    let of_app = actor_type.strip_prefix(RESERVED).and_then(|rest| rest.strip_prefix(namespace));
    let app_id = of_app.and_then(|rest| rest.strip_prefix('.')?.strip_suffix(".workflow"));
    // If the type contained the key separator, the reminder would be stored among the keys of another type, and never
    // be delivered.
    app_id.is_some_and(|app_id| !app_id.contains('|')) && name.starts_with(ACTIVITY_RESULT) && is_brief(request, now)
}

/// Whether a reminder is due once, within `SOON` of now, and retried at a moderate interval, if at all. So it cannot be
/// retried in a tight loop, wait in the receiving app's quota for a distant due time, or be backdated far ahead of that
/// app's other reminders. The number of retries is not limited.
fn is_brief(request: &Request, now: Timestamp) -> bool {
    let Request { schedule: None, repeats: None, ttl: None, due_time: Some(due_time), failure_policy } = request else {
        return false;
    };
    let is_paced = match failure_policy {
        Some(FailurePolicy::Constant { interval, .. }) => (SHORTEST_RETRY..=SOON).contains(interval),
        Some(FailurePolicy::Drop) | None => true,
    };
    let is_soon = |due: Timestamp| due.duration_since(now).abs() <= SOON;
    is_paced && request.check_parts().is_ok() && point_in_time::parse(due_time, now).is_ok_and(is_soon)
}
