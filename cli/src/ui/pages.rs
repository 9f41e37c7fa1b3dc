//! The routes and handlers of the web pages. They show the latest data that was read in the background.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow, ensure};
use axum::Router;
use axum::extract::{Path, Query, Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{Html, IntoResponse as _, Response};
use axum::routing::get;
use futures::FutureExt as _;
use http::header;
use jiff::Timestamp;
use maud::html;

use super::cell::class;
use super::html::{Frame, part};
use super::options::Options;
use super::site::{Names, Shared, Site, respond};
use super::{picture, snapshots, trends};
use crate::cluster::Cluster;
use crate::core::check::Report;
use crate::core::facts::certificate;
use crate::core::facts::event::{self, Event};
use crate::core::facts::resource::{findings_table, incomplete};
use crate::core::graph::Graph;
use crate::core::health::Health;
use crate::core::history::{self, History};
use crate::core::output::view::Block;
use crate::core::output::words::count;
use crate::core::{self, explain, usage};
use crate::{apps, check, connection, control_plane, health, inventory, jobs};

/// Max number of apps in the map of one namespace.
const DRAWN_APPS: usize = 40;
/// Max number of namespaces whose maps are drawn on one page.
const PICTURES: usize = 10;
/// Max number of broken apps that the overview lists.
const BROKEN_APPS: usize = 50;
const OTHER_NAMESPACE: &str = "These pages do not show this namespace.";

pub fn router(site: Site) -> Router {
    let site = Arc::new(site);
    Router::new()
        .route("/", get(overview))
        .route("/apps", get(app_list))
        .route("/apps/{namespace}/{app_id}", get(app))
        .route("/resources", get(resources))
        .route("/resources/{namespace}/{kind}/{name}", get(resource))
        .route("/rules/{code}", get(rule))
        .route("/map", get(map))
        .route("/actors", get(|State(site), Query(options)| list(site, "Actors", options, actors)))
        .route("/jobs", get(|State(site), Query(options)| list(site, "Jobs", options, job_list)))
        .route("/events", get(events))
        .route("/certificates", get(|State(site), Query(options)| list(site, "Certificates", options, certificates)))
        .route("/workflows", get(snapshots::list))
        .route("/workflows/{namespace}/{app_id}/{id}", get(snapshots::one))
        .route("/style.css", get(async || ([(header::CONTENT_TYPE, "text/css")], include_str!("style.css"))))
        .fallback(async |State(site): Shared, Query(options)| site.not_found("There is no such page.", &options))
        .with_state(site.clone())
        .layer(from_fn_with_state(site, valid_query))
}

/// Middleware that answers 404 if the query is invalid. The namespace in it must be a valid name, because it is
/// inserted into the paths of requests to the API server.
async fn valid_query(State(site): Shared, request: Request, next: Next) -> Response {
    let Ok(Query(options)) = Query::<Options>::try_from_uri(request.uri()) else {
        return site.not_found("The address has a value that no link of these pages has.", &Options::default());
    };
    let Some(Err(allowed)) = site.scope(&options).map(connection::name) else { return next.run(request).await };
    let reason = format!("{} is not the name of a namespace: {allowed}.", options.namespace);
    site.not_found(&reason, &Options { namespace: String::new(), ..options })
}

async fn rule(State(site): Shared, Path(code): Path<String>, Query(options): Query<Options>) -> Response {
    let Some(rule) = rules::Rule::find(&code) else { return site.not_found("No rule has this code.", &options) };
    let content =
        html! { pre { (explain::one(rule)) } p.muted { code { "kubectl dapr explain " (rule.code) } " prints this." } };
    let frame = Frame { is_pending: false, ..site.frame(rule.code, &options, None) };
    Html(frame.around(&content, Timestamp::now()).into_string()).into_response()
}

async fn checks(mut cluster: Cluster, scope: Option<String>, former: Option<Arc<Report>>) -> Result<Report> {
    let kubernetes = cluster.greet().await?;
    let survey = inventory::survey(&cluster, scope.as_deref()).map(Arc::new).boxed().shared();
    let report = Report::health(&Box::pin(check::settled_facts(&cluster, kubernetes, survey)).await);
    ensure!(!former.is_some_and(|former| history::is_blinder(&report, &former)), "too few checks got an answer");
    Ok(report)
}

async fn overview(State(site): Shared, Query(options): Query<Options>) -> Response {
    let (scope, reader, now) = (site.scope(&options), site.clone(), Timestamp::now());
    let owned = scope.map(String::from);
    let report = site.checks.visit(scope.unwrap_or_default(), move |it| checks(reader.cluster(), owned.clone(), it));
    let (history, report) = tokio::join!(site.history(site.scope(&options)), report);
    let content = html! {
        (part(&history, |history| {
            let mut apps = history.apps_in(scope);
            let listed: Vec<_> = apps.broken().filter_map(|app| app.causes.first().cloned()).collect();
            apps.failures.retain(|one| one.app_ids.len() > 1 || !listed.contains(&one.cause));
            html! {
                p { "Apps: " span class=[apps.apps.first().and_then(|worst| class(worst.health.cell().tone))] { (apps.summary()) } @if let Some(sum) = report.value.as_ref().map(|report| report.summary()) {
                    " · " a href="#checks" { "Control plane" } ": " span class=[class(sum.tone)] { (sum.text) }
                } }
                (site.blocks(incomplete(&apps.gaps).as_slice(), &options))
                h2 { "Requests with errors" }
                (trends::draw(&history.traffic, |_, trend| trend.errors.is_some(), &options, &site.base))
                (site.blocks(&apps.broken_view(BROKEN_APPS, now), &options))
            }
        }))
        h2 #checks { "Checks of the control plane" }
        (part(&report, |report| site.blocks(&report.view(), &options)))
    };
    let is_pending = report.time.and(history.time).is_none();
    respond(&Frame { is_pending, ..site.frame("Overview", &options, history.time) }, &history, &content)
}

async fn app_list(State(site): Shared, Query(options): Query<Options>) -> Response {
    let view = |history: &History| history.apps_in(site.scope(&options)).wide_view(Timestamp::now());
    site.page("Apps", &options, &site.history(site.scope(&options)).await, |history| {
        site.blocks(&view(history), &options)
    })
}

/// Reads the sections of an app's page that `describe app` has too, and its Events.
async fn details(cluster: Cluster, (namespace, app_id): (String, String)) -> Result<Vec<Block>> {
    let (described, warnings) =
        tokio::join!(apps::describe(&cluster, (&namespace, &app_id)), health::warnings(&cluster, Some(&namespace)));
    let ((app, survey), now) = (described.map_err(|reason| anyhow!(reason))?, Timestamp::now());
    let is_its = |event: &Event| {
        app.pods.iter().any(|pod| pod.sidecar.pod == event.name)
            || app.health.workloads.contains(&format!("{}/{}", event.kind, event.name))
    };
    let mut blocks = app.view(now);
    blocks.extend([Block::Heading("Findings".into()), findings_table(&app.findings, &survey.gaps)]);
    blocks.extend([Block::Heading("Events".into()), event::view(&warnings, &survey, is_its, now)]);
    Ok(blocks)
}

async fn app(State(site): Shared, Path(name): Path<(String, String)>, Query(options): Query<Options>) -> Response {
    let ((namespace, app_id), reader) = (name.clone(), site.clone());
    if !site.shows(&namespace) {
        return site.not_found(OTHER_NAMESPACE, &options);
    }
    let title = format!("{namespace} / {app_id}");
    let details = site.lists.visit(&title, move |_| details(reader.cluster(), name.clone()));
    let (history, details) = tokio::join!(site.history(Some(&namespace)), details);
    let app = history.value.as_ref().and_then(|history| history.apps.get(&namespace, &app_id));
    // In a large cluster, the reading of all apps may not reach this one. Its health then comes from `details`.
    let known = app.filter(|app| app.health != Health::Unknown);
    if let Some(reason) = details.error.as_ref().filter(|_| app.is_none() && history.value.is_some()) {
        return site.not_found(reason, &options);
    }
    let content = html! {
        (part(&history, |history| html! { @if let Some(app) = app {
            @if let Some(app) = known { (site.blocks(&app.view(Timestamp::now()), &options)) }
            h2 { "Traffic" }
            (trends::draw(&history.traffic, |(of, id, _), _| (of, id) == (&namespace, &app_id), &options, &site.base))
            h2 { "Map" }
            (picture::draw(&Graph::new(history, &namespace, &[app], 1), &options, &site.base))
        } }))
        (part(&details, |blocks| html! { @for section in blocks.chunk_by(|_, next| !matches!(next, Block::Heading(_))) {
            @if known.is_none() || section[0] != Block::Heading("Health".into()) { (site.blocks(section, &options)) }
        } }))
    };
    let is_pending = details.time.and(history.time).is_none();
    respond(&Frame { is_pending, ..site.frame(&title, &options, history.time) }, &history, &content)
}

async fn resources(State(site): Shared, Query(options): Query<Options>) -> Response {
    site.page("Resources", &options, &site.history(site.scope(&options)).await, |it| {
        site.blocks(&it.survey.resources_view(), &options)
    })
}

async fn resource(State(site): Shared, Path((namespace, kind, name)): Names, options: Query<Options>) -> Response {
    if !site.shows(&namespace) {
        return site.not_found(OTHER_NAMESPACE, &options);
    }
    let (history, now, mut blocks) = (site.history(Some(&namespace)).await, Timestamp::now(), Vec::new());
    if let Some(history @ History { survey, events, .. }) = history.value.as_deref() {
        let mut all = survey.resources.iter();
        let Some(resource) = all.find(|one| one.namespace == namespace && one.kind == kind && one.name == name) else {
            let gap = survey.gaps.iter().find(|gap| gap.is_of_dapr()).map(|gap| format!("Not known: {gap}."));
            return site.not_found(&gap.unwrap_or_else(|| format!("There is no {kind} {name}.")), &options);
        };
        blocks = usage::view(resource, survey, &history.apps_in(Some(&namespace)), now);
        let is_its = |event: &Event| event.namespace == namespace && event.kind == kind && event.name == name;
        blocks.extend([Block::Heading("Events".into()), event::view(events, survey, is_its, now)]);
    }
    site.page(&format!("{namespace} / {kind} {name}"), &options, &history, |_| site.blocks(&blocks, &options))
}

async fn map(State(site): Shared, Query(options): Query<Options>) -> Response {
    site.page("Map", &options, &site.history(site.scope(&options)).await, |history| {
        let (apps, mut wanted) = (history.apps_in(site.scope(&options)), BTreeMap::<_, Vec<_>>::new());
        for app in apps.apps.iter().filter(|app| options.accepts(&[&app.namespace, &app.app_id])) {
            wanted.entry(app.namespace.as_str()).or_default().push(app);
        }
        let unread = wanted.values().flatten().filter(|app| app.ready_pods > 0 && app.flows.is_none()).count();
        html! {
            (site.blocks(incomplete(&history.survey.gaps).as_slice(), &options))
            p.muted {
                "Arrows are calls, and thick lines have had traffic. Red ones fail, and yellow ones have had errors. "
                "Labels: rate, errors, p95. "
                "A thin line is only declared, and a dashed one by a resource without scopes."
            }
            @if unread > 0 { p.warning { "The traffic of " (count(unread, "app")) " is not known." } }
            @for (namespace, apps) in wanted.iter().take(PICTURES) {
                @let graph = Graph::new(history, namespace, apps, DRAWN_APPS);
                h2 { (namespace) }
                (picture::draw(&graph, &options, &site.base))
                (trends::draw(&history.traffic, |(of, id, _), _| of == namespace && graph.position(id).is_some(), &options, &site.base))
            }
            @if wanted.is_empty() { p.muted { "No app is found." } }
            @if wanted.len() > PICTURES { p.warning { (wanted.len() - PICTURES) " more namespaces are not drawn: use the filter." } }
        }
    })
}

async fn events(State(site): Shared, Query(options): Query<Options>) -> Response {
    site.page("Events", &options, &site.history(site.scope(&options)).await, |History { survey, events, .. }| {
        let table = event::view(events, survey, |_| true, Timestamp::now());
        site.blocks(&incomplete(&survey.gaps).into_iter().chain([table]).collect::<Vec<_>>(), &options)
    })
}

/// Serves a page that has its own background reading, made by `read` for the page's namespace. The visit also keeps the
/// apps' history up to date.
async fn list<F>(site: Arc<Site>, title: &str, options: Options, read: fn(Cluster, Option<String>) -> F) -> Response
where
    F: Future<Output = Result<Vec<Block>>> + Send + 'static,
{
    drop(site.history(site.scope(&options)));
    let (scope, reader) = (site.scope(&options).map(String::from), site.clone());
    let latest = site.lists.visit(&format!("{title} {scope:?}"), move |_| read(reader.cluster(), scope.clone()));
    site.page(title, &options, &latest.await, |blocks| site.blocks(blocks, &options))
}

async fn actors(cluster: Cluster, scope: Option<String>) -> Result<Vec<Block>> {
    Ok(apps::actors(&cluster, scope.as_deref()).await?.view())
}

async fn job_list(cluster: Cluster, scope: Option<String>) -> Result<Vec<Block>> {
    let scope = scope.as_deref();
    let jobs = jobs::read_with_errors(&cluster, scope, &core::jobs::in_namespace(scope), jobs::LIMIT).await;
    Ok(jobs.context("cannot read the jobs")?.view(usize::MAX, Timestamp::now()))
}

async fn certificates(cluster: Cluster, scope: Option<String>) -> Result<Vec<Block>> {
    let (anchors, chain) = (control_plane::anchors(&cluster), control_plane::issuer_chain(&cluster));
    let (anchors, chain, pods) = tokio::join!(anchors, chain, cluster.app_pods(scope.as_deref()));
    Ok(certificate::view(&anchors, &chain, &pods, Timestamp::now()))
}
