//! The routes and handlers of the web pages. Every request reads the cluster afresh, except for the workflow pages,
//! which `snapshots` caches.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Context as _;
use axum::Router;
use axum::extract::{Path, Query, Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::get;
use http::header;
use jiff::Timestamp;
use maud::html;

use super::options::Options;
use super::site::{Site, respond};
use super::{picture, snapshots};
use crate::core::facts::certificate;
use crate::core::facts::event::{self, Event};
use crate::core::facts::resource::{findings_table, incomplete};
use crate::core::graph::Graph;
use crate::core::output::view::Block;
use crate::core::{self, usage};
use crate::{apps, check, connection, control_plane, health, inventory, jobs};

/// Max number of apps in the map of one namespace.
const DRAWN_APPS: usize = 40;
/// Max number of namespaces whose maps are drawn on one page.
const PICTURES: usize = 10;
/// Max number of broken apps that the overview lists.
const BROKEN_APPS: usize = 50;
const OTHER_NAMESPACE: &str = "These pages do not show this namespace.";

type Shared = State<Arc<Site>>;

pub fn router(site: Site) -> Router {
    let site = Arc::new(site);
    Router::new()
        .route("/", get(overview))
        .route("/apps", get(app_list))
        .route("/apps/{namespace}/{app_id}", get(app))
        .route("/resources", get(resources))
        .route("/resources/{namespace}/{kind}/{name}", get(resource))
        .route("/map", get(map))
        .route("/actors", get(actors))
        .route("/jobs", get(job_list))
        .route("/events", get(events))
        .route("/certificates", get(certificates))
        .route("/style.css", get(async || ([(header::CONTENT_TYPE, "text/css")], include_str!("style.css"))))
        .fallback(async |State(site): Shared| site.not_found("There is no such page."))
        .with_state(site.clone())
        .merge(snapshots::router(site.clone()))
        .layer(from_fn_with_state(site, valid_namespace))
}

/// Middleware that answers 404 if the query names an invalid namespace. The name must be checked, because it is
/// inserted into the paths of requests to the API server.
async fn valid_namespace(
    State(site): Shared,
    Query(options): Query<Options>,
    request: Request,
    next: Next,
) -> Response {
    match site.scope(&options).map(connection::name) {
        Some(Err(allowed)) => site.not_found(&format!("That is not the name of a namespace: {allowed}.")),
        _ => next.run(request).await,
    }
}

async fn overview(State(site): Shared, Query(options): Query<Options>) -> Response {
    let mut cluster = site.briefly();
    let blocks = async {
        let kubernetes = cluster.greet().await?;
        let (report, apps) = Box::pin(check::health(&cluster, kubernetes, site.scope(&options), site.asked())).await;
        Ok(report.view(apps.broken_view(BROKEN_APPS, Timestamp::now())))
    };
    site.list("Overview", &options, blocks.await)
}

async fn app_list(State(site): Shared, Query(options): Query<Options>) -> Response {
    let scope = site.scope(&options);
    let apps = site.apps(&inventory::survey(&site.cluster(), scope).await, scope).await;
    site.list("Apps", &options, Ok(apps.wide_view(Timestamp::now())))
}

async fn app(
    State(site): Shared,
    Path((namespace, app_id)): Path<(String, String)>,
    Query(options): Query<Options>,
) -> Response {
    if !site.shows(&namespace) {
        return site.not_found(OTHER_NAMESPACE);
    }
    let cluster = site.cluster();
    let (described, warnings) =
        tokio::join!(apps::describe(&cluster, (&namespace, &app_id)), health::warnings(&cluster, Some(&namespace)));
    let (app, survey) = match described {
        Ok(described) => described,
        Err(reason) => return site.not_found(&reason),
    };
    let is_its = |event: &Event| {
        app.pods.iter().any(|pod| pod.sidecar.pod == event.name)
            || app.health.workloads.contains(&format!("{}/{}", event.kind, event.name))
    };
    let mut blocks = app.view(Timestamp::now());
    blocks.extend([Block::Heading("Findings".into()), findings_table(&app.findings, &survey.gaps)]);
    blocks.extend([Block::Heading("Events".into()), event::view(&warnings, &survey, is_its, Timestamp::now())]);
    let content = html! {
        (site.blocks(&blocks, &options))
        h2 { "Map" }
        (picture::draw(&Graph::new(&survey, &namespace, &[&app.health], 1), &namespace, &site.base))
    };
    respond(&site.frame(&format!("{namespace} / {app_id}"), &options), Ok(content))
}

async fn resources(State(site): Shared, Query(options): Query<Options>) -> Response {
    let survey = inventory::survey(&site.cluster(), site.scope(&options)).await;
    site.list("Resources", &options, Ok(survey.resources_view()))
}

async fn resource(
    State(site): Shared,
    Path((namespace, kind, name)): Path<(String, String, String)>,
    Query(options): Query<Options>,
) -> Response {
    if !site.shows(&namespace) {
        return site.not_found(OTHER_NAMESPACE);
    }
    let (cluster, scope) = (site.cluster(), Some(&*namespace));
    let survey = inventory::survey(&cluster, scope).await;
    let Some(resource) = survey.resources.iter().find(|one| one.kind == kind && one.name == name) else {
        let gap = survey.gaps.iter().find(|gap| gap.is_of_dapr());
        return site
            .not_found(&gap.map_or_else(|| format!("There is no {kind} {name}."), |gap| format!("Not known: {gap}.")));
    };
    let (apps, warnings) = tokio::join!(site.apps(&survey, scope), health::warnings(&cluster, scope));
    let mut blocks = usage::view(resource, &survey, &apps, Timestamp::now());
    let is_its = |event: &Event| event.kind == kind && event.name == name;
    blocks.extend([Block::Heading("Events".into()), event::view(&warnings, &survey, is_its, Timestamp::now())]);
    site.list(&format!("{namespace} / {kind} {name}"), &options, Ok(blocks))
}

async fn map(State(site): Shared, Query(options): Query<Options>) -> Response {
    let scope = site.scope(&options);
    let survey = inventory::survey(&site.cluster(), scope).await;
    let apps = site.apps(&survey, scope).await;
    let mut wanted = BTreeMap::<_, Vec<_>>::new();
    for app in apps.apps.iter().filter(|app| options.accepts(&[&app.namespace, &app.app_id])) {
        wanted.entry(app.namespace.as_str()).or_default().push(app);
    }
    let drawn = wanted
        .iter()
        .take(PICTURES)
        .map(|(namespace, apps)| (*namespace, Graph::new(&survey, namespace, apps, DRAWN_APPS)));
    let graphs: BTreeMap<_, _> = drawn.collect();
    let unread = wanted.values().flatten().filter(|app| app.ready_pods > 0 && app.flows.is_none()).count();
    let content = html! {
        (site.blocks(incomplete(&survey.gaps).as_slice(), &options))
        p.muted {
            "Arrows are calls, and thick lines have had traffic, since the sidecars started. A thin line is only "
            "declared, and a dashed one by a resource without scopes. Red means that requests fail."
        }
        @if unread > 0 { p.warning { "The traffic of " (core::output::words::count(unread, "app")) " is not known." } }
        @for (namespace, graph) in &graphs { h2 { (namespace) } (picture::draw(graph, namespace, &site.base)) }
        @if wanted.is_empty() { p.muted { "No app is found." } }
        @if wanted.len() > PICTURES { p.warning { (wanted.len() - PICTURES) " more namespaces are not drawn: use the filter." } }
    };
    respond(&site.frame("Map", &options), Ok(content))
}

async fn actors(State(site): Shared, Query(options): Query<Options>) -> Response {
    let actors = apps::actors(&site.hurried(), site.scope(&options)).await;
    site.list("Actors", &options, actors.map(|actors| actors.view()))
}

async fn job_list(State(site): Shared, Query(options): Query<Options>) -> Response {
    let scope = site.scope(&options);
    let jobs = jobs::read_with_errors(&site.cluster(), scope, &core::jobs::in_namespace(scope), jobs::LIMIT).await;
    let blocks = jobs.map(|jobs| jobs.view(usize::MAX, Timestamp::now()));
    site.list("Jobs", &options, blocks.context("cannot read the jobs"))
}

async fn events(State(site): Shared, Query(options): Query<Options>) -> Response {
    let (cluster, scope) = (site.cluster(), site.scope(&options));
    let (survey, warnings) = tokio::join!(inventory::survey(&cluster, scope), health::warnings(&cluster, scope));
    let table = event::view(&warnings, &survey, |_| true, Timestamp::now());
    site.list("Events", &options, Ok(incomplete(&survey.gaps).into_iter().chain([table]).collect()))
}

async fn certificates(State(site): Shared, Query(options): Query<Options>) -> Response {
    let cluster = site.cluster();
    let (anchors, chain, pods) = tokio::join!(
        control_plane::anchors(&cluster),
        control_plane::issuer_chain(&cluster),
        cluster.app_pods(site.scope(&options)),
    );
    site.list("Certificates", &options, Ok(certificate::view(&anchors, &chain, &pods, Timestamp::now())))
}
