//! The state that all page handlers share, with helpers for their timeouts, their namespace and their responses.

use std::time::Duration;

use anyhow::Result;
use axum::response::{Html, IntoResponse as _, Response};
use http::StatusCode;
use jiff::Timestamp;
use maud::{Markup, html};

use super::html::{self, Frame};
use super::options::Options;
use crate::cluster::Cluster;
use crate::connection;
use crate::connection::{CHECK_TIME, TIME};
use crate::core::facts::resource::Survey;
use crate::core::health::Apps;
use crate::core::output::view::Block;
use crate::health::{self, Asked};

/// For how long a page starts new requests to sidecars, unless `--timeout` is given. With many apps, the remaining
/// sidecars are not asked, and their health is shown as not known.
const ASKING_TIME: Duration = Duration::from_millis(700);

pub struct Site {
    pub cluster: Cluster,
    /// The namespace to which the pages are restricted; `None` if they may show all.
    pub scope: Option<String>,
    /// The secret path prefix of all pages.
    pub base: String,
    /// The value of `--timeout`, which replaces all default timeouts.
    pub timeout: Option<Duration>,
}

impl Site {
    /// The cluster with a fresh deadline for one page.
    pub fn cluster(&self) -> Cluster {
        self.cluster.within(self.timeout.unwrap_or(TIME))
    }

    /// Like `cluster`, but stops asking further sidecars after `ASKING_TIME`. This is for pages that would otherwise
    /// wait for every sidecar.
    pub fn hurried(&self) -> Cluster {
        let mut cluster = self.cluster();
        cluster.asking_time = Some(self.timeout.unwrap_or(ASKING_TIME));
        cluster
    }

    /// Like `cluster`, but with the short default timeout of `check`. This is for the overview, and for the health of
    /// apps on other pages.
    pub fn briefly(&self) -> Cluster {
        self.cluster.within(self.timeout.unwrap_or(CHECK_TIME))
    }

    pub fn asked(&self) -> Asked<'static> {
        Asked::For(self.timeout.unwrap_or(ASKING_TIME))
    }

    pub async fn apps(&self, survey: &Survey, scope: Option<&str>) -> Apps {
        health::apps(&self.briefly(), survey, scope, self.asked()).await
    }

    /// The namespace that a page lists: the one to which the site is restricted, or else the one in the query. `None`
    /// for all.
    pub fn scope<'a>(&'a self, options: &'a Options) -> Option<&'a str> {
        self.scope.as_deref().or(Some(&*options.namespace).filter(|namespace| !namespace.is_empty()))
    }

    /// Whether the pages may show this namespace. It must also be a valid name, because it is inserted into the paths
    /// of requests to the API server.
    pub fn shows(&self, namespace: &str) -> bool {
        connection::name(namespace).is_ok() && self.scope.as_ref().is_none_or(|scope| scope == namespace)
    }

    pub fn frame<'a>(&'a self, title: &'a str, options: &'a Options) -> Frame<'a> {
        let (base, server, scope) = (&self.base, &self.cluster.server, self.scope.as_deref());
        Frame { base, server, scope, title, options, snapshot: None }
    }

    pub fn blocks(&self, blocks: &[Block], options: &Options) -> Markup {
        html::blocks(blocks, options, &self.base)
    }

    pub fn list(&self, title: &str, options: &Options, blocks: Result<Vec<Block>>) -> Response {
        respond(&self.frame(title, options), blocks.map(|blocks| self.blocks(&blocks, options)))
    }

    pub fn not_found(&self, reason: &str) -> Response {
        let options = Options { paused: true, ..Options::default() };
        (StatusCode::NOT_FOUND, self.list("Not found", &options, Ok(vec![Block::Note(reason.into())]))).into_response()
    }
}

pub fn respond(frame: &Frame<'_>, content: Result<Markup>) -> Response {
    let (status, content) = match content {
        Ok(content) => (StatusCode::OK, content),
        Err(error) => (StatusCode::BAD_GATEWAY, html! { p.bad { (format!("{error:#}")) } }),
    };
    (status, Html(frame.around(&content, Timestamp::now()).into_string())).into_response()
}
