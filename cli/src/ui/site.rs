//! The state that all page handlers share: the latest readings of the cluster, with helpers for the pages' timeouts,
//! their namespace and their responses.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use axum::extract::{Path, State};
use axum::response::{Html, IntoResponse as _, Response};
use http::StatusCode;
use jiff::Timestamp;
use maud::{Markup, html};

use super::html::{self, Frame, NOT_FOUND};
use super::kept::{Kept, Latest};
use super::options::Options;
use crate::cluster::Cluster;
use crate::connection::{self, TIME};
use crate::core::check::Report;
use crate::core::facts::seen::Unseen;
use crate::core::history::History;
use crate::core::output::view::Block;
use crate::core::output::words::printable;
use crate::core::workflow::Workflows;
use crate::health::{self, Asked};
use crate::{inventory, traffic};

/// Max number of pods whose traffic is measured.
const MEASURED: usize = 1_000;
/// The min time between two readings of the apps' health and traffic.
const PERIOD: Duration = Duration::from_secs(15);
/// For how long the apps are read after the last visit. Browsers may reload a hidden tab only once a minute.
const LINGER: Duration = Duration::from_secs(90);
/// The min time between two readings of what only one page shows.
const PAGE_PERIOD: Duration = Duration::from_secs(30);

pub type Shared = State<Arc<Site>>;
pub type Names = Path<(String, String, String)>;

/// The namespaces that the pages show.
pub enum Reach {
    All,
    /// The user may not list pods in all namespaces, so the pages show one at a time, starting with the kubeconfig's.
    OneAtATime,
    /// Only the one that `--namespace` names.
    Fixed,
}

pub struct Site {
    cluster: Cluster,
    reach: Reach,
    /// The secret path prefix of all pages.
    pub base: String,
    /// The value of `--timeout`, which replaces all default timeouts.
    timeout: Option<Duration>,
    history: Kept<History>,
    /// The checks of the control plane, by the namespace that the overview shows.
    pub checks: Kept<Report>,
    /// The content that only one page shows, by the page's title and namespace.
    pub lists: Kept<Vec<Block>>,
    pub workflows: Kept<Workflows>,
}

impl Site {
    pub fn new(cluster: Cluster, reach: Reach, base: String, timeout: Option<Duration>) -> Self {
        let (history, workflows) = (Kept::new(PERIOD, LINGER), Kept::new(Duration::MAX, Duration::ZERO));
        let (checks, lists) = (Kept::new(PAGE_PERIOD, Duration::ZERO), Kept::new(PAGE_PERIOD, Duration::ZERO));
        Self { cluster, reach, base, timeout, history, checks, lists, workflows }
    }

    /// The cluster with a fresh deadline for one reading. By default, requests to sidecars may start only in the first
    /// third of that time.
    pub fn cluster(&self) -> Cluster {
        let mut cluster = self.cluster.within(self.timeout.unwrap_or(TIME));
        cluster.asking_time = Some(self.timeout.unwrap_or(TIME / 3));
        cluster
    }

    /// Keeps the reading of the apps going, and returns a future of its latest result, which need not be awaited.
    /// The reading covers at least the namespace `scope`.
    pub fn history(self: &Arc<Self>, scope: Option<&str>) -> impl Future<Output = Latest<History>> + use<> {
        let scope = scope.filter(|_| !matches!(self.reach, Reach::All));
        let (site, owned) = (self.clone(), scope.map(String::from));
        self.history.visit(scope.unwrap_or_default(), move |former| site.clone().read(owned.clone(), former))
    }

    async fn read(self: Arc<Self>, scope: Option<String>, former: Option<Arc<History>>) -> Result<History> {
        let (scope, began) = (scope.as_deref(), Instant::now());
        let survey = inventory::survey(&self.cluster(), scope).await;
        if let Some(reason) = survey.gap("pods").filter(|reason| !matches!(reason, Unseen::Forbidden(_))) {
            bail!("cannot list the pods: {reason}");
        }
        // A cluster that lists slowly also forwards ports slowly, so its sidecars get more time.
        let time = self.timeout.unwrap_or((4 * began.elapsed()).clamp(TIME, 3 * TIME));
        let (cluster, asked) = (self.cluster.within(time), Asked::For(self.timeout.unwrap_or(time / 3)));
        let pods: Vec<_> = survey.pods.iter().take(MEASURED).collect();
        let evidence = Box::pin(health::evidence(&cluster, &survey, scope, asked));
        let (evidence, scrapes) = tokio::join!(evidence, traffic::scrape_all(&cluster, &pods));
        let unread = scrapes.iter().all(|(it, _)| it.is_err()).then(|| scrapes.first()?.0.clone().err()).flatten();
        let scrapes = scrapes.into_iter().map(|(it, at)| Some((Timestamp::now() - at.elapsed(), Arc::new(it.ok()?))));
        let mut history = History::new(former.as_deref(), survey, evidence, scrapes.collect());
        history.traffic.unread = unread;
        Ok(history)
    }

    /// The namespace that a page lists; `None` for all.
    pub fn scope<'a>(&'a self, options: &'a Options) -> Option<&'a str> {
        match (&self.reach, &*options.namespace) {
            (Reach::All, "") => None,
            (Reach::Fixed, _) | (Reach::OneAtATime, "") => Some(&self.cluster.namespace),
            (_, chosen) => Some(chosen),
        }
    }

    /// Whether the pages may show this namespace. It must also be a valid name, because it is inserted into the paths
    /// of requests to the API server.
    pub fn shows(&self, namespace: &str) -> bool {
        connection::name(namespace).is_ok()
            && (!matches!(self.reach, Reach::Fixed) || self.cluster.namespace == namespace)
    }

    pub fn blocks(&self, blocks: &[Block], options: &Options) -> Markup {
        html::blocks(blocks, options, &self.base)
    }

    pub fn frame<'a>(&'a self, title: &'a str, options: &'a Options, read: Option<Timestamp>) -> Frame<'a> {
        let (base, server, scope) = (&self.base, &self.cluster.server, self.scope(options));
        let is_fixed = matches!(self.reach, Reach::Fixed);
        Frame { base, server, scope, is_fixed, title, options, read, is_pending: read.is_none(), is_snapshot: false }
    }

    /// The page whose whole content comes from one reading.
    pub fn page<T>(&self, title: &str, options: &Options, latest: &Latest<T>, show: impl Fn(&T) -> Markup) -> Response {
        respond(&self.frame(title, options, latest.time), latest, &html::part(latest, show))
    }

    pub fn not_found(&self, reason: &str, options: &Options) -> Response {
        let now = Timestamp::now();
        let page = self.frame(NOT_FOUND, options, Some(now)).around(&html! { p { (printable(reason)) } }, now);
        (StatusCode::NOT_FOUND, Html(page.into_string())).into_response()
    }
}

/// Builds the response for a page. The status is 202 while some content has not been read yet, and 502 if `main`, the
/// page's main reading, has only an error.
pub fn respond<T>(frame: &Frame<'_>, main: &Latest<T>, content: &Markup) -> Response {
    let status = if main.value.is_some() { StatusCode::OK } else { StatusCode::BAD_GATEWAY };
    let page = frame.around(content, Timestamp::now());
    (if frame.is_pending { StatusCode::ACCEPTED } else { status }, Html(page.into_string())).into_response()
}
