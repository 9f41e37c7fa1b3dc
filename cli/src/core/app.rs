//! `describe app`: which resources an app gets, which it does not get, and why.

use std::collections::BTreeSet;

use jiff::{SignedDuration, Timestamp};
use rules::{Finding, Severity};
use serde::Serialize;

use super::actors::Actors;
use super::certificate::{Certificate, Trust};
use super::jobs::Jobs;
use super::resource::{Gap, Resource, Survey, incomplete};
use super::seen::{self, Seen};
use super::sidecar::Sidecar;
use super::view::{Block, Cell, Tone};
use super::words::{count, nearest, some};

/// Jobs that are shown.
const JOBS: usize = 10;

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct App {
    pub namespace: String,
    #[serde(rename = "appId")]
    pub id: String,
    pub pods: Vec<AppPod>,
    pub gets: Vec<InScope>,
    pub does_not_get: Vec<Withheld>,
    pub actors: Actors,
    #[serde(serialize_with = "seen::serialize")]
    pub jobs: Seen<Jobs>,
    pub findings: Vec<Finding>,
    pub gaps: Vec<Gap>,
}

#[derive(Clone, Debug, Serialize)]
pub struct AppPod {
    #[serde(flatten)]
    pub sidecar: Sidecar,
    /// The one that it shows to other sidecars.
    #[serde(serialize_with = "seen::serialize")]
    pub certificate: Seen<Certificate>,
}

/// A resource that is meant for the app. Pods that do not tell are in neither list.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct InScope {
    #[serde(flatten)]
    pub resource: Resource,
    pub loaded_by: Vec<String>,
    pub not_loaded_by: Vec<String>,
    /// Why a pod has not loaded it.
    pub reason: Option<String>,
}

#[derive(Debug, Serialize)]
pub struct Withheld {
    #[serde(flatten)]
    pub resource: Resource,
    pub reason: String,
}

/// Why there is nothing to describe; `None` if there is something.
pub fn unknown(survey: &Survey, namespace: &str, app_id: &str) -> Option<String> {
    let apps = survey.apps();
    let is_named =
        |finding: &Finding| finding.object.namespace == namespace && finding.apps.iter().any(|app| app == app_id);
    if apps.contains_key(&(namespace, app_id)) || survey.findings.iter().any(is_named) {
        return None;
    }
    let neighbours = || apps.keys().filter(|(other, _)| *other == namespace).map(|(_, app)| *app);
    let hint = match (survey.gaps.iter().find(|gap| gap.plural == "pods"), nearest(app_id, neighbours())) {
        (Some(gap), _) => return Some(format!("cannot list the pods: {}", gap.reason)),
        (_, Some(near)) => format!("did you mean {near}?"),
        _ if neighbours().next().is_none() => "`kubectl dapr sidecars --all-namespaces` lists all apps".into(),
        _ => format!("there are {}", some(neighbours())),
    };
    Some(format!("no pod in the namespace {namespace} has the app ID {app_id}; {hint}"))
}

/// Why the operator does not send a resource of the app's namespace; `None` if it does.
fn exclusion(resource: &Resource, app_id: &str, pods: &[AppPod]) -> Option<String> {
    if resource.kind == "Configuration" {
        let is_named = pods.iter().any(|pod| pod.sidecar.configuration.as_ref() == Some(&resource.name));
        return (!is_named).then(|| "no sidecar of the app names it in dapr.io/config".into());
    }
    if resource.allows(app_id) {
        return None;
    }
    let lowered: Vec<_> = resource.scopes.iter().map(|scope| scope.to_lowercase()).collect();
    let near = nearest(app_id, lowered.iter().map(String::as_str));
    let near = resource.scopes.iter().zip(&lowered).find(|(_, lowered)| Some(lowered.as_str()) == near);
    Some(match near {
        Some((scope, _)) => format!("its scopes have {scope}, not {app_id}"),
        None => format!("its scopes are {}", some(&resource.scopes)),
    })
}

impl InScope {
    fn new(resource: &Resource, pods: &[AppPod], findings: &[Finding]) -> Self {
        let reports = || pods.iter().filter_map(|pod| Some((&pod.sidecar.pod, pod.sidecar.reported.as_ref().ok()?)));
        let those = |has| reports().filter(move |(_, reported)| reported.has(resource) == Some(has));
        let error =
            findings.iter().find(|finding| finding.severity == Severity::Error && resource.is_subject_of(finding));
        let reason = those(false).next().map(|(_, reported)| match error {
            Some(finding) => format!("{}: {}", finding.rule.code, finding.problem),
            None if !reported.reloads() => "without HotReload, this daprd loads resources only at its start".into(),
            None => "the log of daprd tells why".into(),
        });
        let names = |has| those(has).map(|(pod, _)| pod.clone()).collect();
        Self { resource: resource.clone(), loaded_by: names(true), not_loaded_by: names(false), reason }
    }

    fn state(&self, pods: usize) -> Cell {
        match (&self.reason, self.loaded_by.len()) {
            (Some(reason), _) => {
                Cell::toned(format!("not loaded by {}; {reason}", some(&self.not_loaded_by)), Tone::Bad)
            }
            (None, 0) => Cell::toned("meant for it; no sidecar reports on it", Tone::Muted),
            (None, loaded) => Cell::toned(format!("loaded by {loaded} of {}", count(pods, "pod")), Tone::Good),
        }
    }
}

impl App {
    pub fn new(survey: &Survey, (namespace, app_id): (&str, &str), pods: Vec<AppPod>, jobs: Seen<Jobs>) -> Self {
        let (mut gets, mut does_not_get) = (Vec::new(), Vec::new());
        for resource in survey.resources.iter().filter(|resource| resource.namespace == namespace) {
            match exclusion(resource, app_id, &pods) {
                None => gets.push(InScope::new(resource, &pods, &survey.findings)),
                Some(reason) => does_not_get.push(Withheld { resource: resource.clone(), reason }),
            }
        }
        let sidecars: Vec<_> = pods.iter().map(|pod| pod.sidecar.clone()).collect();
        Self {
            namespace: namespace.into(),
            id: app_id.into(),
            pods,
            gets,
            does_not_get,
            actors: Actors::reported_by(&sidecars),
            jobs,
            findings: survey.findings.iter().filter(|finding| finding.concerns(namespace, app_id)).cloned().collect(),
            gaps: survey.gaps.clone(),
        }
    }

    fn pods_view(&self, now: Timestamp) -> Vec<Block> {
        let rows = self.pods.iter().map(|AppPod { sidecar, certificate }| {
            vec![
                (&sidecar.pod).into(),
                sidecar.readiness(),
                Cell::or_none(sidecar.version.as_ref()),
                sidecar.restarts.to_string().into(),
                certificate.as_ref().map_or_else(|_| Cell::none(), |one| one.expiry(SignedDuration::ZERO, now)),
                Trust::cell(sidecar.roots),
                sidecar.placement(),
                sidecar.schedulers(),
            ]
        });
        let columns = &["pod", "ready", "daprd", "restarts", "certificate", "roots", "placement", "schedulers"];
        let identities: BTreeSet<_> =
            self.pods.iter().filter_map(|pod| Some(&pod.certificate.as_ref().ok()?.name)).collect();
        let complaints = self.pods.iter().filter_map(|AppPod { sidecar, .. }| {
            sidecar
                .complaint()
                .map(|cell| Block::Note(Cell::toned(format!("{}: {}", sidecar.pod, cell.text), cell.tone)))
        });
        let mut blocks = vec![Block::Heading("Pods".into()), Block::table(columns, rows, "None.")];
        blocks.extend(identities.into_iter().map(|name| Block::note(format!("Identity: {name}"))).chain(complaints));
        blocks
    }

    /// All but the findings.
    pub fn view(&self, now: Timestamp) -> Vec<Block> {
        let named =
            |resource: &Resource, last| vec![resource.kind.into(), (&resource.name).into(), resource.detail(), last];
        let gets = self.gets.iter().map(|one| named(&one.resource, one.state(self.pods.len())));
        let withheld = self.does_not_get.iter().map(|one| named(&one.resource, (&one.reason).into()));
        let reports = self.pods.iter().filter_map(|pod| pod.sidecar.reported.as_ref().ok());
        let topics: BTreeSet<_> = reports.flat_map(|reported| &reported.subscriptions).collect();
        let topics = topics
            .into_iter()
            .map(|one| vec![(&one.pubsubname).into(), (&one.topic).into(), one.origin.to_lowercase().into()]);
        let actors = self
            .actors
            .types
            .iter()
            .map(|one| vec![(&one.name).into(), one.hosts.len().to_string().into(), one.active()]);
        let mut blocks = Vec::from_iter(incomplete(&self.gaps));
        blocks.extend(self.pods_view(now));
        blocks.extend([
            Block::Heading("Gets".into()),
            Block::table(&["kind", "name", "type or topic", "state"], gets, "Nothing."),
            Block::Heading("Does not get".into()),
            Block::table(
                &["kind", "name", "type or topic", "because"],
                withheld,
                "Only the resources of other namespaces.",
            ),
            Block::Heading("Subscribes to".into()),
            Block::table(&["pub/sub", "topic", "subscription"], topics, "No sidecar reports a topic."),
            Block::Heading("Actor types".into()),
            Block::table(&["type", "hosts", "active"], actors, "No sidecar reports one."),
            Block::Heading("Jobs and reminders".into()),
        ]);
        match &self.jobs {
            Ok(jobs) => blocks.extend(jobs.view(JOBS, now)),
            Err(reason) => blocks.push(Block::warning(format!("Not known: {reason}."))),
        }
        blocks
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::core::sample;
    use crate::core::seen::Unseen;
    use crate::core::view::{Colours, text};

    fn described(reports: Vec<Seen<serde_json::Value>>) -> String {
        let survey = sample::shop();
        let pod = |(at, report): (usize, Seen<_>)| AppPod {
            sidecar: sample::sidecar(&format!("cart-{at}"), "cart", report),
            certificate: Err(Unseen::Late),
        };
        let pods = reports.into_iter().enumerate().map(pod).collect();
        let app = App::new(&survey, ("shop", "cart"), pods, Ok(Jobs::default()));
        text(&app.view(sample::now()), Colours::Off)
            .split(' ')
            .filter(|word| !word.is_empty())
            .collect::<Vec<_>>()
            .join(" ")
    }

    #[test]
    fn nothing_is_called_loaded_unless_a_sidecar_says_so() {
        let page = described(vec![Err(Unseen::Forbidden("forward ports".into()))]);
        assert!(page.contains("Component carts state.in-memory meant for it; no sidecar reports on it"), "{page}");
        assert!(page.contains("cart-0: no report: you may not forward ports") && !page.contains("loaded"), "{page}");
    }

    #[test]
    fn a_pod_that_lacks_a_resource_is_named_with_the_reason() {
        let new = json!({"runtimeVersion": "1.18.3", "components": [{"name": "carts"}, {"name": "events"}]});
        let old = json!({"runtimeVersion": "1.17.5", "components": [{"name": "events"}]});
        let page = described(vec![Ok(new), Ok(old)]);
        assert!(page.contains("events pubsub.in-memory loaded by 2 of 2 pods"), "{page}");
        assert!(page.contains("carts state.in-memory not loaded by cart-1; without HotReload"), "{page}");
        assert!(page.contains("typo state.reddis not loaded by cart-0, cart-1; DAPR1003"), "{page}");
    }

    #[test]
    fn what_is_withheld_has_its_reason() {
        let page = described(vec![]);
        assert!(page.contains("orders state.in-memory its scopes are billing\n"), "{page}");
        assert!(page.contains("near state.in-memory its scopes have Carts, not cart\n"), "{page}");
        assert!(page.contains("Configuration tracing - no sidecar of the app names it"), "{page}");
        assert!(!page.contains("elsewhere"), "{page}");
    }

    #[test]
    fn an_unknown_app_gets_the_nearest_name() {
        let survey = sample::shop();
        assert_eq!(unknown(&survey, "shop", "cart"), None);
        assert!(unknown(&survey, "shop", "biling").unwrap().ends_with("did you mean billing?"));
        assert!(unknown(&survey, "other", "cart").unwrap().ends_with("lists all apps"));
    }
}
