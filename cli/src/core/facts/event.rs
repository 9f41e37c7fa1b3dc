//! The warnings among Kubernetes' Events.

use std::collections::HashMap;

use jiff::Timestamp;
use k8s_openapi::api::core::v1 as k8s;

use super::resource::Survey;
use super::seen::Seen;
use crate::core::output::mask::quote;
use crate::core::output::view::{Block, Cell};
use crate::core::output::words::when;

#[derive(Clone, Debug)]
pub struct Event {
    pub namespace: String,
    /// Of the object.
    pub kind: String,
    pub name: String,
    pub reason: String,
    /// It may have credentials.
    pub message: String,
    pub first: Option<Timestamp>,
    pub last: Option<Timestamp>,
}

impl Event {
    /// Reads the fields of both APIs for Events.
    pub fn read(event: k8s::Event) -> Self {
        let first = event.first_timestamp.map(|time| time.0).or(event.event_time.map(|time| time.0));
        let observed = event.series.and_then(|series| series.last_observed_time).map(|time| time.0);
        Self {
            namespace: event.metadata.namespace.unwrap_or_default(),
            kind: event.involved_object.kind.unwrap_or_default(),
            name: event.involved_object.name.unwrap_or_default(),
            reason: event.reason.unwrap_or_default(),
            message: event.message.unwrap_or_default(),
            first,
            last: observed.or(event.last_timestamp.map(|time| time.0)).or(first),
        }
    }
}

/// Those that are wanted and are about an app, a resource of Dapr or the control plane. The last one comes first.
pub fn view(events: &Seen<Vec<Event>>, survey: &Survey, is_wanted: impl Fn(&Event) -> bool, now: Timestamp) -> Block {
    let events = match events {
        Ok(events) => events,
        Err(reason) => return Block::warning(format!("Not known: {reason}.")),
    };
    let mut pages = HashMap::<_, Vec<&str>>::new();
    for pod in &survey.pods {
        pages.insert(
            (&*pod.namespace, "Pod", &*pod.name),
            vec!["apps", &pod.namespace, pod.app_id.as_deref().unwrap_or_default()],
        );
    }
    for one in &survey.workloads {
        pages.insert((&one.namespace, one.kind.name(), &one.name), vec!["apps", &one.namespace, &one.app_id]);
    }
    for one in &survey.resources {
        pages.insert((&one.namespace, one.kind, &one.name), vec!["resources", &one.namespace, one.kind, &one.name]);
    }
    let mut events: Vec<_> = events.iter().filter(|event| is_wanted(event)).collect();
    events.sort_by_key(|event| std::cmp::Reverse(event.last));
    let rows = events.into_iter().filter_map(|event| {
        // A ReplicaSet has the name of its Deployment and a hash.
        let deployment =
            event.name.rsplit_once('-').filter(|_| event.kind == "ReplicaSet").map(|(name, _)| ("Deployment", name));
        let (kind, name) = deployment.unwrap_or((&event.kind, &event.name));
        let of_control_plane = || event.name.starts_with("dapr-").then_some(&[][..]);
        let page = pages.get(&(&*event.namespace, kind, name)).map(Vec::as_slice).or_else(of_control_plane)?;
        Some(vec![
            Cell::or_none(event.last.map(|last| when(last, now))),
            (&event.namespace).into(),
            Cell::from(format!("{}/{}", event.kind, event.name)).linked(page),
            (&event.reason).into(),
            quote(&event.message).into(),
        ])
    });
    Block::table(&["last seen", "namespace", "object", "reason", "message"], rows, "No warnings.")
}
