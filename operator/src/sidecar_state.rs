//! The route `/sidecars.json`, from which `kubectl dapr` learns which resources each sidecar was sent and when, and
//! which are withheld from it and why. One such statement about a resource is a *receipt*.
//!
//! The route has no authentication, so it listens on loopback only. It reveals the names of objects, but none of their
//! content.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Query, State};
use axum::routing::get;
use axum::{Json, Router};
use k8s_openapi::jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::core::Uptime;
use crate::core::api_kind::ApiKind;
use crate::core::distribution::index::Index;
use crate::core::distribution::index::receipts::Receipt;
use crate::core::distribution::sidecars::{Sidecar, SidecarId};
use crate::resource_store::{Queues, ResourceStore};

/// Limit on the number of sidecars plus receipts in one answer. Once it is reached, further sidecars are left out.
const ITEMS: usize = 50_000;

/// The query parameters, which filter the sidecars by namespace and app id.
#[derive(Deserialize)]
struct Selection {
    namespace: Option<String>,
    app: Option<String>,
}

#[derive(Default, Serialize)]
struct Answer {
    sidecars: Vec<Row>,
    /// Whether sidecars were left out because of `ITEMS`.
    truncated: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    namespace: String,
    app_id: String,
    address: Option<IpAddr>,
    configuration: Option<String>,
    streams: Vec<&'static str>,
    /// Number of events that are queued for the sidecar.
    waiting: usize,
    /// Number of resources whose current version the sidecar lacks.
    behind: usize,
    /// The sidecar's receipts. They are included only if the query selects an app.
    #[serde(flatten)]
    receipts: Option<Receipts>,
}

#[derive(Default, Serialize)]
struct Receipts {
    sent: Vec<Sent>,
    withheld: Vec<Withheld>,
    unknown: Vec<Named>,
}

#[derive(Serialize)]
struct Named {
    kind: &'static str,
    name: String,
}

#[derive(Serialize)]
struct Sent {
    #[serde(flatten)]
    object: Named,
    generation: i64,
    at: Option<String>,
}

#[derive(Serialize)]
struct Withheld {
    #[serde(flatten)]
    object: Named,
    reason: &'static str,
    since: Option<String>,
}

pub fn router(store: Arc<ResourceStore>) -> Router {
    let answer = async |State(store): State<Arc<ResourceStore>>, Query(selection)| Json(answer(&store, &selection));
    Router::new().route("/sidecars.json", get(answer)).with_state(store)
}

fn answer(store: &ResourceStore, selection: &Selection) -> Answer {
    let is_selected = |wanted: Option<&String>, found: &str| wanted.is_none_or(|wanted| wanted == found);
    let started = Timestamp::now() - store.now();
    let (mut answer, mut items) = (Answer::default(), 0);
    store.visit(|namespace, index, queues| {
        if !is_selected(selection.namespace.as_ref(), namespace.as_str()) {
            return;
        }
        let sidecars =
            index.sidecars().iter().filter(|(id, _)| is_selected(selection.app.as_ref(), id.app_id.as_str()));
        for (id, sidecar) in sidecars {
            if items >= ITEMS {
                answer.truncated = true;
                return;
            }
            let receipts = selection.app.is_some().then(|| Receipts::of(index, id, sidecar, queues, started));
            items += 1 + receipts.as_ref().map_or(0, Receipts::count);
            let streams = ApiKind::ALL.into_iter().filter(|kind| sidecar.has_stream(*kind));
            answer.sidecars.push(Row {
                namespace: namespace.to_string(),
                app_id: id.app_id.to_string(),
                address: id.address,
                configuration: sidecar.configuration().map(ToOwned::to_owned),
                streams: streams.map(ApiKind::name).collect(),
                waiting: queues.waiting(sidecar),
                behind: ApiKind::ALL.into_iter().map(|kind| index.lag(kind, id)).sum(),
                receipts,
            });
        }
    });
    answer
}

impl Receipts {
    /// Collects the sidecar's receipts for all kinds. `started` is the start time of the process, with which uptimes
    /// are converted into timestamps.
    fn of(index: &Index, id: &SidecarId, sidecar: &Sidecar, queues: Queues<'_>, started: Timestamp) -> Self {
        let time = |uptime: Option<Uptime>| uptime.map(|uptime| format!("{:.0}", started + uptime));
        let mut receipts = Self::default();
        for kind in ApiKind::ALL {
            for (name, receipt) in index.receipts(kind, id, &queues.names(sidecar, kind)) {
                let object = Named { kind: kind.name(), name: name.to_string() };
                match receipt {
                    Receipt::Sent { generation, at } => receipts.sent.push(Sent { object, generation, at: time(at) }),
                    Receipt::Withheld { reason, since } => {
                        receipts.withheld.push(Withheld { object, reason, since: time(since) });
                    }
                    Receipt::Unknown => receipts.unknown.push(object),
                }
            }
        }
        receipts
    }

    fn count(&self) -> usize {
        self.sent.len() + self.withheld.len() + self.unknown.len()
    }
}
