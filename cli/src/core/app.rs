//! The result of `describe app`: an app's health, pods, actor types and jobs, the Dapr resources that it gets, and the
//! reason for each resource of its namespace that it does not get.

use std::collections::{BTreeMap, BTreeSet};

use jiff::{SignedDuration, Timestamp};
use rules::{Finding, Severity, nearest};
use serde::Serialize;

use super::actors::Actors;
use super::facts::certificate::{Certificate, Trust};
use super::facts::delivery::{self, Delivery, Sent};
use super::facts::resource::{Gap, Resource, Survey, incomplete, none_unless};
use super::facts::seen::{self, Seen};
use super::facts::sidecar::Sidecar;
use super::health::{AppHealth, Apps};
use super::jobs::Jobs;
use super::output::view::{Block, Cell, Tone};
use super::output::words::{count, some, span};

/// Max number of jobs in the text output. The JSON output has all that were read.
const JOBS: usize = 10;
/// Max number of resources in the text output that the app does not get because they are meant for other apps.
const FOREIGN: usize = 20;

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct App {
    pub namespace: String,
    #[serde(rename = "appId")]
    pub id: String,
    pub health: AppHealth,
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
    /// The TLS certificate that this sidecar presents to other sidecars.
    #[serde(serialize_with = "seen::serialize")]
    pub certificate: Seen<Certificate>,
    #[serde(serialize_with = "seen::serialize")]
    pub delivery: Seen<Delivery>,
}

/// A resource that is meant for the app, with its state in each pod. A pod about which nothing is known appears in none
/// of the lists.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct InScope {
    #[serde(flatten)]
    pub resource: Resource,
    /// What the operator reports to have sent, by pod. That does not prove that the sidecar has loaded it.
    #[serde(skip)]
    sent: BTreeMap<String, Sent>,
    pub loaded_by: Vec<String>,
    pub not_loaded_by: Vec<String>,
    /// Why the first pod in `not_loaded_by` has not loaded the resource.
    pub reason: Option<String>,
}

/// A resource that the app does not get, either because it is not meant for the app or because the operator withholds
/// it.
#[derive(Debug, Serialize)]
pub struct Withheld {
    #[serde(flatten)]
    pub resource: Resource,
    pub reason: String,
    /// The pods from which the operator withholds the resource's latest version. Empty if the resource is not meant for
    /// the app.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pods: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
}

/// Looks up the health of an app. An app ID that only a finding mentions counts as an app without a workload. The error
/// says why there is nothing to describe, and suggests a similar ID if there is one.
pub fn find(survey: &Survey, apps: &Apps, (namespace, app_id): (&str, &str)) -> Result<AppHealth, String> {
    if let Some(reason) = apps.read_error() {
        return Err(format!("cannot list the pods: {reason}"));
    }
    let is_named =
        |finding: &Finding| finding.object.namespace == namespace && finding.apps.iter().any(|app| app == app_id);
    let only_named = || survey.findings.iter().any(is_named).then(|| AppHealth::absent(namespace, app_id));
    apps.get(namespace, app_id).cloned().or_else(only_named).ok_or_else(|| {
        let neighbours = || apps.apps.iter().filter(|app| app.namespace == namespace).map(|app| app.app_id.as_str());
        let hint = match nearest(app_id, neighbours()) {
            Some(near) => format!("did you mean {near}?"),
            None if neighbours().next().is_none() => "`kubectl dapr apps --all-namespaces` lists all apps".into(),
            None => format!("there are {}", some(neighbours())),
        };
        format!("no workload, pod or job in the namespace {namespace} has the app ID {app_id}; {hint}")
    })
}

/// A scope of the resource that looks like a misspelling of `app_id`.
fn near_scope<'a>(resource: &'a Resource, app_id: &str) -> Option<&'a str> {
    nearest(app_id, resource.scopes.iter().map(String::as_str))
}

/// Why a resource in the app's namespace is not meant for the app: its scopes exclude the app, or it is a Configuration
/// that no sidecar of the app names. `None` if it is meant for the app.
fn exclusion(resource: &Resource, app_id: &str, pods: &[AppPod]) -> Option<String> {
    if resource.kind == "Configuration" {
        let is_named = pods.iter().any(|pod| pod.sidecar.configuration.as_ref() == Some(&resource.name));
        return (!is_named).then(|| "no sidecar of the app names it in dapr.io/config".into());
    }
    if resource.allows(app_id) {
        return None;
    }
    Some(match near_scope(resource, app_id) {
        Some(scope) => format!("its scopes have {scope}, not {app_id}"),
        None => format!("its scopes are {}", some(&resource.scopes)),
    })
}

fn deliveries(pods: &[AppPod]) -> impl Iterator<Item = (&String, &Delivery)> {
    pods.iter().filter_map(|pod| Some((&pod.sidecar.pod, pod.delivery.as_ref().ok()?)))
}

/// A table under a heading. Without rows, it is omitted if the data `is_known`, and otherwise reads "Not known."
fn section(
    title: &str,
    columns: &'static [&'static str],
    rows: impl Iterator<Item = Vec<Cell>>,
    is_known: bool,
) -> Vec<Block> {
    match Block::table(columns, rows, "Not known.") {
        Block::Note(_) if is_known => Vec::new(),
        table => vec![Block::Heading(title.into()), table],
    }
}

impl Withheld {
    /// Groups the pods from which the operator withholds the resource, with one entry for each reason.
    fn by_operator(resource: &Resource, pods: &[AppPod]) -> Vec<Self> {
        let mut reasons = BTreeMap::new();
        for (pod, held) in deliveries(pods).filter_map(|(pod, delivery)| Some((pod, delivery.held(resource)?))) {
            let new =
                || Self { resource: resource.clone(), reason: held.because().into(), pods: Vec::new(), since: None };
            let one = reasons.entry(&held.reason).or_insert_with(new);
            one.pods.push(pod.clone());
            one.since = one.since.into_iter().chain(held.since).min();
        }
        reasons.into_values().collect()
    }

    fn because(&self, now: Timestamp) -> Cell {
        if self.pods.is_empty() {
            return (&self.reason).into();
        }
        let since = self.since.map(|since| format!(" for {}", span(now.duration_since(since)))).unwrap_or_default();
        Cell::toned(format!("withheld from {}{since}: {}", some(&self.pods), self.reason), Tone::Bad)
    }
}

impl InScope {
    fn new(resource: &Resource, pods: &[AppPod], findings: &[Finding]) -> Self {
        let reports = || pods.iter().filter_map(|pod| Some((&pod.sidecar.pod, pod.sidecar.reported.as_ref().ok()?)));
        let those = |has| reports().filter(move |(_, reported)| reported.has(resource) == Some(has));
        let error =
            findings.iter().find(|finding| finding.severity == Severity::Error && resource.is_subject_of(finding));
        let held = |pod| deliveries(pods).find(|(other, _)| *other == pod)?.1.held(resource);
        let reason = those(false).next().map(|(pod, reported)| match (error, held(pod)) {
            (Some(finding), _) => format!("{}: {}", finding.rule.code, finding.problem),
            (_, Some(held)) => held.because().into(),
            _ if !reported.reloads() => "without HotReload, this daprd loads resources only at its start".into(),
            _ => "the log of daprd may tell why".into(),
        });
        let sent = deliveries(pods).filter_map(|(pod, delivery)| Some((pod.clone(), delivery.sent(resource)?.clone())));
        let names = |has| those(has).map(|(pod, _)| pod.clone()).collect();
        Self {
            resource: resource.clone(),
            sent: sent.collect(),
            loaded_by: names(true),
            not_loaded_by: names(false),
            reason,
        }
    }

    fn loaded(&self, pods: usize) -> Cell {
        match (&self.reason, self.loaded_by.len()) {
            (Some(reason), _) => Cell::toned(format!("not by {}; {reason}", some(&self.not_loaded_by)), Tone::Bad),
            (None, 0) => Cell::toned("not reported", Tone::Muted),
            (None, loaded) => Cell::toned(format!("by {loaded} of {}", count(pods, "pod")), Tone::Good),
        }
    }
}

impl App {
    pub fn new(survey: &Survey, health: &AppHealth, pods: Vec<AppPod>, jobs: Seen<Jobs>) -> Self {
        let (namespace, app_id) = (health.namespace.as_str(), health.app_id.as_str());
        let (mut gets, mut does_not_get) = (Vec::new(), Vec::new());
        for resource in survey.resources.iter().filter(|resource| resource.namespace == namespace) {
            if let Some(reason) = exclusion(resource, app_id, &pods) {
                does_not_get.push(Withheld { resource: resource.clone(), reason, pods: Vec::new(), since: None });
                continue;
            }
            let (one, withheld) =
                (InScope::new(resource, &pods, &survey.findings), Withheld::by_operator(resource, &pods));
            let reaches_none = withheld.iter().map(|one| one.pods.len()).sum::<usize>() == pods.len().max(1);
            if !(reaches_none && one.sent.is_empty() && one.loaded_by.is_empty()) {
                gets.push(one);
            }
            does_not_get.extend(withheld);
        }
        // List likely mistakes first: resources that the operator withholds, and then those with a scope that looks
        // like a misspelling of the app ID.
        does_not_get.sort_by_cached_key(|one| (one.pods.is_empty(), near_scope(&one.resource, app_id).is_none()));
        let components = survey.gap("components").is_none().then_some(&survey.resources[..]);
        let sidecars: Vec<_> = pods.iter().map(|pod| pod.sidecar.clone()).collect();
        Self {
            namespace: namespace.into(),
            id: app_id.into(),
            health: health.clone(),
            pods,
            gets,
            does_not_get,
            actors: Actors::reported_by(&sidecars, components),
            jobs,
            findings: survey.findings.iter().filter(|finding| finding.concerns(namespace, app_id)).cloned().collect(),
            gaps: survey.gaps.clone(),
        }
    }

    fn pods_view(&self, now: Timestamp) -> Vec<Block> {
        let rows = self.pods.iter().map(|AppPod { sidecar, certificate, .. }| {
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
        let columns = &["pod", "ready", "daprd", "daprd restarts", "certificate", "roots", "placement", "schedulers"];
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

    fn resources_view(&self, now: Timestamp) -> Vec<Block> {
        let row = |resource: &Resource, rest: &[Cell]| {
            [&[resource.kind.into(), resource.cell(), resource.detail()], rest].concat()
        };
        let pods = self.pods.len();
        let gets = self
            .gets
            .iter()
            .map(|one| row(&one.resource, &[delivery::summary(&one.resource, &one.sent, pods, now), one.loaded(pods)]));
        let shown = self.does_not_get.iter().filter(|one| !one.pods.is_empty()).count() + FOREIGN;
        let withheld = self.does_not_get.iter().take(shown).map(|one| row(&one.resource, &[one.because(now)]));
        let mut untold = BTreeMap::<_, Vec<_>>::new();
        for (pod, reason) in self.pods.iter().filter_map(|pod| Some((&pod.sidecar.pod, pod.delivery.as_ref().err()?))) {
            untold.entry(reason.to_string()).or_default().push(pod);
        }
        let gaps: Vec<_> = self.gaps.iter().filter(|gap| gap.is_of_dapr()).cloned().collect();
        let mut blocks = vec![
            Block::Heading("Gets".into()),
            Block::table(&["kind", "name", "type or topic", "sent", "loaded"], gets, none_unless(&gaps, "Nothing.")),
        ];
        blocks.extend(
            untold
                .iter()
                .map(|(reason, pods)| Block::note(format!("What was sent to {} is not known: {reason}.", some(pods)))),
        );
        blocks.extend(section(
            "Does not get",
            &["kind", "name", "type or topic", "because"],
            withheld,
            gaps.is_empty(),
        ));
        if self.does_not_get.len() > shown {
            let more = count(self.does_not_get.len() - shown, "more resource");
            blocks.push(Block::note(format!("Not shown: {more} for other apps. --output json has all.")));
        }
        blocks
    }

    /// The sections of the output. The findings are left out, because the terminal and the web pages show them in
    /// different forms.
    pub fn view(&self, now: Timestamp) -> Vec<Block> {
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
        let is_known = self.pods.iter().all(|pod| pod.sidecar.reported.is_ok() || !pod.sidecar.is_running);
        blocks.extend(self.health.view(now));
        blocks.extend(self.pods_view(now));
        blocks.extend(self.resources_view(now));
        blocks.extend(section("Subscribes to", &["pub/sub", "topic", "subscription"], topics, is_known));
        blocks.extend(section("Actor types", &["type", "hosts", "active"], actors, is_known));
        let jobs = match &self.jobs {
            Ok(jobs) if jobs.total == 0 && jobs.given_up.is_empty() => return blocks,
            Ok(jobs) => jobs.view(JOBS, now),
            Err(reason) => vec![Block::warning(format!("Not known: {reason}."))],
        };
        blocks.extend([Block::Heading("Jobs and reminders".into())].into_iter().chain(jobs));
        blocks
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::core::facts::seen::Unseen;
    use crate::core::output::view::{Colours, text};
    use crate::core::sample;

    fn described(reports: Vec<Seen<serde_json::Value>>) -> String {
        let survey = sample::shop();
        let pod = |(at, report): (usize, Seen<_>)| AppPod {
            sidecar: sample::sidecar(&format!("cart-{at}"), "cart", report),
            certificate: Err(Unseen::Late),
            delivery: Err(Unseen::Late),
        };
        let pods = reports.into_iter().enumerate().map(pod).collect();
        let app = App::new(
            &survey,
            &find(&survey, &sample::apps(&survey), ("shop", "cart")).unwrap(),
            pods,
            Ok(Jobs::default()),
        );
        text(&app.view(sample::now()), Colours::Off)
            .split(' ')
            .filter(|word| !word.is_empty())
            .collect::<Vec<_>>()
            .join(" ")
    }

    #[test]
    fn nothing_is_called_loaded_unless_a_sidecar_says_so() {
        let page = described(vec![Err(Unseen::Forbidden("forward ports".into()))]);
        assert!(page.contains("Component carts state.in-memory - not reported"), "{page}");
        assert!(page.contains("cart-0: no report: you may not forward ports") && !page.contains(" by "), "{page}");
        assert!(page.contains("What was sent to cart-0 is not known: no answer"), "{page}");
    }

    #[test]
    fn a_pod_that_lacks_a_resource_is_named_with_the_reason() {
        let new = json!({"enabledFeatures": ["HotReload"], "components": [{"name": "carts"}, {"name": "events"}]});
        let old = json!({"runtimeVersion": "1.17.5", "components": [{"name": "events"}]});
        let page = described(vec![Ok(new), Ok(old)]);
        assert!(page.contains("events pubsub.in-memory - by 2 of 2 pods"), "{page}");
        assert!(page.contains("carts state.in-memory - not by cart-1; without HotReload"), "{page}");
        assert!(page.contains("typo state.reddis - not by cart-0, cart-1; DAPR1003"), "{page}");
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
        let apps = sample::apps(&survey);
        assert!(find(&survey, &apps, ("shop", "biling")).unwrap_err().ends_with("did you mean billing?"));
        assert!(find(&survey, &apps, ("other", "cart")).unwrap_err().ends_with("lists all apps"));
    }
}
