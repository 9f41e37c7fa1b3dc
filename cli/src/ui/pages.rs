//! The routes. Each request reads the cluster anew.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use axum::Router;
use axum::extract::{Path, Query, State};
use axum::response::{Html, IntoResponse as _, Response};
use axum::routing::get;
use http::{StatusCode, header};
use jiff::Timestamp;
use maud::{Markup, html};

use super::html::{self, Filter, Frame};
use super::picture;
use crate::cluster::Cluster;
use crate::commands::{CHECK_TIME, TIME};
use crate::core::graph::Graph;
use crate::core::resource::{findings_table, incomplete};
use crate::core::view::Block;
use crate::core::{self, certificate};
use crate::{apps, args, check, control_plane, health, inventory, jobs};

/// Apps in the picture of a namespace, and pictures on a page.
const DRAWN_APPS: usize = 40;
const PICTURES: usize = 10;
/// Broken apps on the overview.
const BROKEN_APPS: usize = 50;
/// The time for which a page with all apps asks sidecars. The health of the remaining ones is not known.
const ASKING_TIME: Duration = Duration::from_millis(1500);

pub struct Site {
    pub cluster: Cluster,
    /// `None` for all namespaces.
    pub scope: Option<String>,
    pub base: String,
    pub timeout: Option<Duration>,
}

type Shared = State<Arc<Site>>;

impl Site {
    fn cluster(&self) -> Cluster {
        self.cluster.within(self.timeout.unwrap_or(TIME))
    }

    fn asking(&self) -> Cluster {
        self.cluster.within(self.timeout.unwrap_or(ASKING_TIME))
    }

    /// `filter`: `None` for a page without one.
    fn page(&self, title: &str, filter: Option<&Filter>, content: Result<Markup>) -> Response {
        let frame =
            Frame { base: &self.base, server: &self.cluster.server, scope: self.scope.as_deref(), title, filter };
        let (status, content) = match content {
            Ok(content) => (StatusCode::OK, content),
            Err(error) => (StatusCode::BAD_GATEWAY, html! { p.bad { (format!("{error:#}")) } }),
        };
        (status, Html(frame.around(&content, Timestamp::now()).into_string())).into_response()
    }

    fn list(&self, title: &str, filter: &Filter, blocks: Result<Vec<Block>>) -> Response {
        self.page(title, Some(filter), blocks.map(|blocks| html::blocks(&blocks, Some(filter), &self.base)))
    }
}

pub fn router(site: Site) -> Router {
    Router::new()
        .route("/", get(overview))
        .route("/apps", get(app_list))
        .route("/apps/{namespace}/{app_id}", get(app))
        .route("/resources", get(resources))
        .route("/map", get(map))
        .route("/actors", get(actors))
        .route("/jobs", get(job_list))
        .route("/certificates", get(certificates))
        .route("/style.css", get(async || ([(header::CONTENT_TYPE, "text/css")], include_str!("style.css"))))
        .with_state(Arc::new(site))
}

async fn overview(State(site): Shared) -> Response {
    let mut cluster = site.cluster.within(site.timeout.unwrap_or(CHECK_TIME));
    let content = async {
        let kubernetes = cluster.greet().await?;
        let (report, apps) = Box::pin(check::health(&cluster, &site.asking(), kubernetes, site.scope.as_deref())).await;
        Ok(html::blocks(&report.view(apps.broken_view(BROKEN_APPS, Timestamp::now())), None, &site.base))
    };
    site.page("Overview", None, content.await)
}

async fn app_list(State(site): Shared, Query(filter): Query<Filter>) -> Response {
    let survey = inventory::survey(&site.cluster(), site.scope.as_deref()).await;
    let apps = health::apps(&site.asking(), &survey, site.scope.as_deref()).await;
    site.list("Apps", &filter, Ok(apps.wide_view(Timestamp::now())))
}

async fn app(State(site): Shared, Path((namespace, app_id)): Path<(String, String)>) -> Response {
    if args::name(&namespace).is_err() || site.scope.as_ref().is_some_and(|scope| *scope != namespace) {
        return (StatusCode::NOT_FOUND, "These pages do not show this namespace.\n").into_response();
    }
    let title = format!("{namespace} / {app_id}");
    let (app, survey) = match apps::describe(&site.cluster(), (&namespace, &app_id)).await {
        Ok(described) => described,
        Err(reason) => {
            return (StatusCode::NOT_FOUND, site.page(&title, None, Ok(html! { p { (reason) } }))).into_response();
        }
    };
    let graph = Graph::new(&survey, &namespace, |other| other == app_id, 1);
    let mut blocks = app.view(Timestamp::now());
    blocks.extend([Block::Heading("Findings".into()), findings_table(&app.findings, &survey.gaps)]);
    let content = html! {
        (html::blocks(&blocks, None, &site.base))
        h2 { "Map" }
        (picture::draw(&graph, &namespace, &site.base))
    };
    site.page(&title, None, Ok(content))
}

async fn resources(State(site): Shared, Query(filter): Query<Filter>) -> Response {
    let survey = inventory::survey(&site.cluster(), site.scope.as_deref()).await;
    site.list("Resources", &filter, Ok(survey.resources_view()))
}

async fn map(State(site): Shared, Query(filter): Query<Filter>) -> Response {
    let survey = inventory::survey(&site.cluster(), site.scope.as_deref()).await;
    let wanted = survey.apps().into_keys().filter(|(namespace, app_id)| filter.accepts(&[namespace, app_id]));
    let mut namespaces: Vec<_> = wanted.map(|(namespace, _)| namespace).collect();
    namespaces.dedup();
    let content = html! {
        (html::blocks(incomplete(&survey.gaps).as_slice(), None, &site.base))
        p.muted { "What the resources declare, not what is called. A dashed line: the resource has no scopes." }
        @for namespace in namespaces.iter().take(PICTURES) {
            h2 { (namespace) }
            (picture::draw(&Graph::new(&survey, namespace, |app_id| filter.accepts(&[namespace, app_id]), DRAWN_APPS), namespace, &site.base))
        }
        @if namespaces.is_empty() { p.muted { "No app is found." } }
        @if namespaces.len() > PICTURES {
            p.warning { (namespaces.len() - PICTURES) " more namespaces are not drawn: use the filter." }
        }
    };
    site.page("Map", Some(&filter), Ok(content))
}

async fn actors(State(site): Shared, Query(filter): Query<Filter>) -> Response {
    let actors = apps::actors(&site.cluster(), site.scope.as_deref()).await;
    site.list("Actors", &filter, actors.map(|(actors, _)| actors.view()))
}

async fn job_list(State(site): Shared, Query(filter): Query<Filter>) -> Response {
    let jobs = jobs::read(&site.cluster(), &core::jobs::in_namespace(site.scope.as_deref()), jobs::LIMIT).await;
    let blocks = jobs.map(|jobs| jobs.view(usize::MAX, Timestamp::now()));
    site.list("Jobs", &filter, blocks.context("cannot read the jobs"))
}

async fn certificates(State(site): Shared, Query(filter): Query<Filter>) -> Response {
    let cluster = site.cluster();
    let (anchors, chain, pods) = tokio::join!(
        control_plane::anchors(&cluster),
        control_plane::issuer_chain(&cluster),
        cluster.app_pods(site.scope.as_deref()),
    );
    site.list("Certificates", &filter, Ok(certificate::view(&anchors, &chain, &pods, Timestamp::now())))
}
