//! The web pages about workflows. Reading workflows puts load on the apps' state stores, so a page reads them only if
//! it has no cached snapshot, as on the first visit, or if the user clicks "Read again".

use std::collections::HashMap;
use std::sync::Arc;

use anyhow::{Result, anyhow};
use axum::Router;
use axum::extract::{Path, Query, State};
use axum::response::{IntoResponse as _, Redirect, Response};
use axum::routing::get;
use jiff::Timestamp;
use maud::{Markup, html};
use tokio::sync::Mutex;

use super::html::Frame;
use super::options::Options;
use super::site::{Site, respond};
use super::timeline;
use crate::core::output::view::Block;
use crate::core::workflow::{Filter, Workflows};
use crate::workflows;

/// Max number of cached snapshots. The oldest is evicted to make room for a new one.
const KEPT: usize = 50;

type Snapshot = (Timestamp, Arc<Result<Workflows>>);

struct Snapshots {
    site: Arc<Site>,
    /// The cached snapshots. The key of a list is its namespace, or empty for all, and that of a single instance is its
    /// namespace, app ID and instance ID. The lock is held during a read, so that only one read runs at a time.
    kept: Mutex<HashMap<Vec<String>, Snapshot>>,
}

pub fn router(site: Arc<Site>) -> Router {
    Router::new()
        .route("/workflows", get(list))
        .route("/workflows/{namespace}/{app_id}/{id}", get(one))
        .with_state(Arc::new(Snapshots { site, kept: Mutex::default() }))
}

impl Snapshots {
    async fn get(
        &self,
        key: Vec<String>,
        read: impl Future<Output = Result<Workflows>>,
        options: &Options,
    ) -> Snapshot {
        let mut kept = self.kept.lock().await;
        if let Some(snapshot) = kept.get(&key).filter(|_| !options.again) {
            return snapshot.clone();
        }
        let read = Arc::new(Box::pin(read).await);
        let oldest = kept.iter().min_by_key(|(_, (time, _))| *time).map(|(key, _)| key.clone());
        if let Some(oldest) = oldest.filter(|_| kept.len() >= KEPT) {
            kept.remove(&oldest);
        }
        kept.entry(key).insert_entry((Timestamp::now(), read)).get().clone()
    }

    fn show(
        &self,
        title: &str,
        options: &Options,
        (time, read): &Snapshot,
        content: impl FnOnce(&Workflows) -> Markup,
    ) -> Response {
        // Redirect to the URL without `again`, so that reloading the page does not read the stores once more.
        if options.again {
            return Redirect::to(&options.query()).into_response();
        }
        let content = read.as_ref().as_ref().map(content).map_err(|error| anyhow!("{error:#}"));
        respond(&Frame { snapshot: Some(*time), ..self.site.frame(title, options) }, content)
    }
}

async fn list(State(pages): State<Arc<Snapshots>>, Query(options): Query<Options>) -> Response {
    let (site, filter) = (&pages.site, &Filter::default());
    let query =
        workflows::Query { scope: site.scope(&options), app_id: None, id: None, filter, limit: workflows::LIMIT };
    let read = async { workflows::read(&site.hurried(), query).await };
    let snapshot = pages.get(query.scope.map(Into::into).into_iter().collect(), read, &options).await;
    pages.show("Workflows", &options, &snapshot, |all| {
        site.blocks(&[all.counts_view(), all.wide_view()].concat(), &options)
    })
}

async fn one(
    State(pages): State<Arc<Snapshots>>,
    Path((namespace, app_id, id)): Path<(String, String, String)>,
    Query(options): Query<Options>,
) -> Response {
    let site = &pages.site;
    if !site.shows(&namespace) {
        return site.not_found("These pages do not show this namespace.");
    }
    let read = async {
        let mut found = workflows::read_one(&site.cluster(), &namespace, Some(&app_id), &id).await?;
        found.instances[0].drop_payloads();
        Ok(found)
    };
    let snapshot = pages.get(vec![namespace.clone(), app_id.clone(), id.clone()], read, &options).await;
    pages.show(&format!("{namespace} / {app_id} / {id}"), &options, &snapshot, |found| {
        let mut status = [found.gaps_view(), found.instances[0].view(found.read_at)].concat();
        let history = status.iter().position(|block| *block == Block::Heading("History".into())).unwrap_or_default();
        let rest = status.split_off(history);
        html! { (site.blocks(&status, &options)) (timeline::draw(&found.instances[0], found.read_at)) (site.blocks(&rest, &options)) }
    })
}
