//! The web pages about workflows. Reading workflows puts load on the apps' state stores, so a page reads them only if
//! it has no snapshot, as on the first visit, or if the user clicks "Read again".

use std::sync::Arc;

use anyhow::Result;
use axum::extract::{Path, Query, State};
use axum::response::{IntoResponse as _, Redirect, Response};
use maud::html;
use tokio::sync::Mutex;

use super::html::{Frame, part};
use super::options::Options;
use super::site::{Names, Shared, Site, respond};
use super::timeline;
use crate::core::output::view::Block;
use crate::core::workflow::{Filter, Workflows};
use crate::workflows;

/// Held while workflows are read, so that only one read runs at a time.
static READ_LOCK: Mutex<()> = Mutex::const_new(());

/// Reads the list of a namespace or of all, or else the instance that `one` names by its app ID and its own ID.
async fn read(site: Arc<Site>, scope: Option<String>, one: Option<(String, String)>) -> Result<Workflows> {
    let _guard = READ_LOCK.lock().await;
    let (cluster, scope, filter) = (site.cluster(), scope.as_deref(), &Filter::default());
    let Some((namespace, (app_id, id))) = scope.zip(one) else {
        let query = workflows::Query { scope, app_id: None, id: None, filter, limit: workflows::LIMIT };
        return workflows::read(&cluster, query).await;
    };
    let mut found = workflows::read_one(&cluster, namespace, Some(&app_id), &id).await?;
    found.instances[0].drop_payloads();
    Ok(found)
}

async fn show(site: &Arc<Site>, options: &Options, scope: Option<&str>, one: Option<(String, String)>) -> Response {
    let title = scope.zip(one.as_ref()).map_or("Workflows".into(), |(of, (app, id))| format!("{of} / {app} / {id}"));
    let (key, is_list) = (format!("{scope:?} {one:?}"), one.is_none());
    // Redirect to the URL without `again`, so that reloading the page does not read the stores once more.
    if options.again {
        site.workflows.forget(&key);
        return Redirect::to(&options.query()).into_response();
    }
    let (reader, scope) = (site.clone(), scope.map(String::from));
    let latest = site.workflows.visit(&key, move |_| read(reader.clone(), scope.clone(), one.clone())).await;
    let content = part(&latest, |found| {
        if is_list {
            return site.blocks(&[found.counts_view(), found.wide_view()].concat(), options);
        }
        let mut status = [found.gaps_view(), found.instances[0].view(found.read_at)].concat();
        let history = status.iter().position(|block| *block == Block::Heading("History".into())).unwrap_or_default();
        let rest = status.split_off(history);
        html! { (site.blocks(&status, options)) (timeline::draw(&found.instances[0], found.read_at)) (site.blocks(&rest, options)) }
    });
    respond(&Frame { is_snapshot: true, ..site.frame(&title, options, latest.time) }, &latest, &content)
}

pub async fn list(State(site): Shared, Query(options): Query<Options>) -> Response {
    show(&site, &options, site.scope(&options), None).await
}

pub async fn one(State(site): Shared, Path((namespace, app_id, id)): Names, options: Query<Options>) -> Response {
    if !site.shows(&namespace) {
        return site.not_found("These pages do not show this namespace.", &options);
    }
    show(&site, &options, Some(&namespace), Some((app_id, id))).await
}
