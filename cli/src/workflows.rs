//! Reads workflow instances through the sidecars' workflow API, and their pending work from the scheduler's reminders.
//! Each status request makes a sidecar load the instance's whole history from the app's state store, so the number and
//! the concurrency of requests are limited.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail};
use futures::StreamExt as _;
use futures::future::join_all;
use http::uri::PathAndQuery;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use prost::Message;
use rules::Kind;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request};

use crate::cluster::{Cluster, Run};
use crate::collection::resource_of;
use crate::core::facts::log::Log;
use crate::core::facts::pod::Pod;
use crate::core::facts::seen::{Seen, Unseen};
use crate::core::jobs::{INTERNAL, Jobs};
use crate::core::output::mask::quote;
use crate::core::output::words::some;
use crate::core::workflow::{Filter, GENERATIONS, Host, Hosts, Instance, Status, Workflows, history, wire};
use crate::failure::root_cause;
use crate::forward::Port;
use crate::{apps, jobs};

/// Default for the max number of instances per app whose status is read.
pub const LIMIT: u32 = 2_000;
/// Max number of unfinished instances per app whose history is read for a listing.
const HISTORIES: usize = 200;
/// Max number of instance IDs that are listed per app. They are fetched in a single request, because Redis scans all
/// its keys for each page.
const IDS: u32 = 100_000;
/// Max number of reminders that are read from the scheduler.
const REMINDERS: u32 = 50_000;
/// Max number of apps that are read concurrently.
const APPS: usize = 2;
/// Max number of requests in flight to one app.
const REQUESTS: usize = 16;
/// Max number of sidecars per app whose logs are read.
const LOGS: usize = 5;
const ANSWER_BYTES: usize = 256 << 20;

#[derive(Clone, Copy)]
pub struct Query<'a> {
    /// The namespace to read; `None` for all.
    pub scope: Option<&'a str>,
    pub app_id: Option<&'a str>,
    /// If set, only the instance with this ID is read, with its history and payloads.
    pub id: Option<&'a str>,
    pub filter: &'a Filter,
    /// Max number of instances per app whose status is read.
    pub limit: u32,
}

/// A client for the workflow gRPC API of one sidecar.
struct Hub<'a> {
    cluster: &'a Cluster,
    channel: Channel,
    token: Option<AsciiMetadataValue>,
}

impl<'a> Hub<'a> {
    async fn open(cluster: &'a Cluster, pod: &Pod) -> Seen<Self> {
        let daprd = pod.container.as_ref().ok_or(Unseen::Absent)?;
        let mut token = None;
        if let Some((name, key)) = &daprd.api_token {
            let secret = cluster.objects::<Secret>(Some(&pod.namespace)).get(name).await?;
            token = secret.data.unwrap_or_default().remove(key).unwrap_or_default().0.try_into().ok();
        }
        let port = Port { pod, number: daprd.port("--dapr-grpc-port", 50_001) };
        Ok(Self { cluster, channel: port.channel(&cluster.within_part(0.3)).await?, token })
    }

    async fn call<A: Message + Default + 'static>(
        &self,
        path: &'static str,
        message: impl Message + 'static,
    ) -> Seen<A> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("dapr-api-token", token.clone());
        }
        let mut client = tonic::client::Grpc::new(self.channel.clone()).max_decoding_message_size(ANSWER_BYTES);
        let ask = async {
            client.ready().await.map_err(|error| Unseen::Failed(root_cause(&error)))?;
            let answer =
                client.unary(request, PathAndQuery::from_static(path), tonic_prost::ProstCodec::default()).await;
            answer.map(tonic::Response::into_inner).map_err(|status| match status.code() {
                Code::NotFound => Unseen::Absent,
                // daprd hands an unknown method to its gRPC proxy, so an old sidecar may answer with an error of the
                // proxy.
                _ if status.code() == Code::Unimplemented || status.message().contains("proxy") => {
                    Unseen::Failed("daprd reports this only from 1.17 on".into())
                }
                _ => Unseen::Failed(format!("the sidecar answers: {}", quote(status.message()))),
            })
        };
        // After the deadline, do not send a request whose answer would be discarded.
        if self.cluster.is_late() { Err(Unseen::Late) } else { self.cluster.in_time(ask).await }
    }

    async fn ids(&self) -> Seen<wire::ListResponse> {
        self.call("/TaskHubSidecarService/ListInstanceIDs", wire::ListRequest { page_size: Some(IDS) }).await
    }

    async fn state(&self, id: &str) -> Seen<wire::State> {
        let ask = |with_payloads| async move {
            let request = wire::InstanceRequest { id: id.into(), with_payloads };
            let answer: wire::InstanceResponse = self.call("/TaskHubSidecarService/GetInstance", request).await?;
            answer.state.ok_or(Unseen::Absent)
        };
        let state = ask(false).await?;
        if Status::of(state.status) == Status::Failed { ask(true).await } else { Ok(state) }
    }

    async fn add_history(&self, instance: &mut Instance, keeps_payloads: bool) -> Seen<()> {
        let request = wire::InstanceRequest { id: instance.id.clone(), with_payloads: false };
        let answer: wire::HistoryResponse = self.call("/TaskHubSidecarService/GetInstanceHistory", request).await?;
        instance.history = Some(history::steps(answer.events));
        if !keeps_payloads {
            instance.drop_payloads();
        }
        Ok(())
    }
}

/// Runs the requests with at most `at_a_time` in flight, and returns their results in order.
async fn limited<T>(requests: Vec<impl Future<Output = T>>, at_a_time: usize) -> Vec<T> {
    futures::stream::iter(requests).buffered(at_a_time).collect().await
}

/// The workflow instances of one app, while they are being read.
struct Reading<'a> {
    host: &'a Host,
    query: Query<'a>,
    instances: Vec<Instance>,
    not_known: Vec<String>,
}

impl Reading<'_> {
    /// Records that `what` could not be read for this app, and why.
    fn lacks(&mut self, what: &str, reason: &impl ToString) {
        self.not_known.push(format!("{what} of {}/{}: {}", self.host.namespace, self.host.app_id, reason.to_string()));
    }

    /// Returns the IDs of the instances in the order in which to read them. Instances with reminders in the scheduler
    /// come first, those with the most failed attempts at the front. The other IDs in the app's store follow.
    async fn ids(&mut self, hub: Option<&Hub<'_>>) -> Vec<String> {
        let mut ids: Vec<String> = self.host.unfinished().cloned().collect();
        ids.sort_by_cached_key(|id| std::cmp::Reverse(self.host.failed_attempts(id)));
        if let Some(id) = self.query.id {
            return vec![id.into()];
        }
        let Some(hub) = hub else { return ids };
        match hub.ids().await {
            Ok(listed) => {
                if listed.ids.len() >= IDS as usize && !listed.continuation.is_empty() {
                    self.lacks("some instances", &format!("the store has more than {IDS}"));
                }
                let known: BTreeSet<_> = self.host.unfinished().collect();
                ids.extend(listed.ids.into_iter().filter(|id| !known.contains(id)));
            }
            Err(reason) => self.lacks("the instances that have no reminder in the scheduler", &reason),
        }
        ids
    }

    async fn read_states(&mut self, hub: Option<&Hub<'_>>) {
        let ids = self.ids(hub).await;
        let asked = hub.iter().flat_map(|hub| ids.iter().take(self.query.limit as usize).map(|id| hub.state(id)));
        let mut states = limited(asked.collect(), REQUESTS).await.into_iter();
        let (mut unread, mut failure) = (0, None);
        for id in &ids {
            match states.next() {
                Some(Ok(state)) => self.instances.push(Instance::new(self.host, id, Some(state))),
                Some(Err(Unseen::Absent)) => {}
                other => {
                    (unread, failure) = (unread + 1, failure.or(other.and_then(Result::err)));
                    if self.host.turns.contains_key(id) || self.host.activities.contains_key(id) {
                        self.instances.push(Instance::new(self.host, id, None));
                    }
                }
            }
        }
        if unread > 0 && hub.is_some() {
            let beyond = ids.len().saturating_sub(self.query.limit as usize);
            let reason = match failure {
                Some(reason) if beyond > 0 => format!("{beyond} are beyond the --limit; of the others: {reason}"),
                Some(reason) => reason.to_string(),
                None => "more than the --limit".into(),
            };
            self.lacks(&format!("the status of {unread} of the {} instances", ids.len()), &reason);
        }
    }

    /// Reads the histories of up to `HISTORIES` instances whose status was read and that have not ended: first those
    /// with failing work, and then the oldest. In a query for a single ID, the history is read even if the instance has
    /// ended.
    async fn read_histories(&mut self, hub: &Hub<'_>) {
        let is_single = self.query.id.is_some();
        self.instances.sort_by_cached_key(|one| (self.host.failed_attempts(&one.id) == 0, one.created));
        let wanted = self
            .instances
            .iter_mut()
            .filter(|one| is_single || !(one.status.has_ended() || one.status == Status::Unfinished));
        let mut asked: Vec<_> = wanted.map(|one| hub.add_history(one, is_single)).collect();
        let left_out = asked.split_off(asked.len().min(HISTORIES)).len();
        if let Some(reason) = limited(asked, REQUESTS).await.into_iter().find_map(Result::err) {
            self.lacks("the history", &reason);
        } else if left_out > 0 {
            self.lacks(
                &format!("the histories of {left_out} instances"),
                &format!("only {HISTORIES} are read, those with failing work and the oldest first"),
            );
        }
    }
}

async fn read_app<'a>(
    cluster: &Cluster,
    (hosts, host): (&Hosts, &'a Host),
    pods: &[Pod],
    query: Query<'a>,
) -> Reading<'a> {
    let mut reading = Reading { host, query, instances: Vec::new(), not_known: Vec::new() };
    let named = |name: &String| pods.iter().find(|pod| pod.namespace == host.namespace && pod.name == *name);
    let pods: Vec<_> = host.pods.iter().filter_map(named).take(LOGS).collect();
    let hub = match pods.first() {
        Some(pod) => Hub::open(cluster, pod).await,
        None => Err(Unseen::Failed("no sidecar runs, so only the scheduler's reminders were read".into())),
    };
    let hub = hub.inspect_err(|reason| reading.lacks("the store", reason)).ok();
    // Reading the statuses gets only a part of the time, so that some remains for the histories.
    let early = cluster.within_part(0.6);
    reading
        .read_states(
            hub.as_ref()
                .map(|hub| Hub { cluster: &early, channel: hub.channel.clone(), token: hub.token.clone() })
                .as_ref(),
        )
        .await;
    reading.instances.retain(|one| query.filter.may_accept(one, Timestamp::now()));
    if let Some(hub) = &hub {
        reading.read_histories(hub).await;
    }
    let is_unfinished = reading.instances.iter().any(|one| !one.status.has_ended());
    let logs: Vec<_> = pods.iter().filter(|_| is_unfinished).map(|pod| cluster.log(pod, Run::Last)).collect();
    let logs: Vec<Log> = join_all(logs).await.into_iter().flatten().collect();
    for instance in &mut reading.instances {
        instance.explain(hosts, &logs, Timestamp::now());
        instance.history.take_if(|_| query.id.is_none());
    }
    reading
}

async fn hosts(cluster: &Cluster, pods: &[Pod], scope: Option<&str>) -> (Hosts, Vec<String>) {
    let prefix =
        [scope.map_or_else(|| "actorreminder||".into(), |scope| format!("actorreminder||{scope}||{INTERNAL}"))];
    let (began, brief) = (Timestamp::now(), cluster.within_part(0.3));
    let (sidecars, jobs, configurations) = tokio::join!(
        apps::ask_all(cluster, pods.to_vec()),
        jobs::read(&brief, &prefix, REMINDERS),
        brief.json_objects(&resource_of(Kind::Configuration), scope).list(Some)
    );
    let mut not_known = Vec::from_iter(match &jobs {
        Ok(Jobs { total, jobs, .. }) => (jobs.len() < *total)
            .then(|| format!("the scheduler's reminders: only {} of {total} were read", jobs.len())),
        Err(reason) => Some(format!("the scheduler's reminders: {reason}")),
    });
    let all_read_at = not_known.is_empty().then_some(began);
    not_known.extend(configurations.as_ref().err().map(|reason| format!("the limits: {reason}")));
    let silent =
        sidecars.iter().filter(|one| one.is_running).filter_map(|one| Some((&one.pod, one.reported.as_ref().err()?)));
    let (silent, reasons): (Vec<_>, Vec<_>) = silent.unzip();
    not_known.extend(reasons.first().map(|reason| format!("the workers in {}: {reason}", some(silent))));
    let mut hosts = Hosts::new(&sidecars, jobs.unwrap_or_default().jobs, &configurations.unwrap_or_default());
    hosts.all_read_at = all_read_at;
    (hosts, not_known)
}

/// Reads the workflow instances that match the query, and explains what each unfinished one waits for. It asks the app
/// that the query names, or else every app with a workflow worker or with workflow reminders in the scheduler.
pub async fn read(cluster: &Cluster, query: Query<'_>) -> Result<Workflows> {
    let pods = cluster.app_pods(query.scope).await.context("cannot list the pods")?;
    let (mut hosts, not_known) = Box::pin(hosts(cluster, &pods, query.scope)).await;
    if let Some((namespace, app_id)) = query.scope.zip(query.app_id) {
        hosts.entry(namespace, app_id);
    }
    let wanted = hosts.all().filter(|host| query.app_id.map_or(host.has_workflows(), |app_id| host.app_id == app_id));
    let readings: Vec<_> = wanted.map(|host| Box::pin(read_app(cluster, (&hosts, host), &pods, query))).collect();
    let mut all = Workflows { read_at: Timestamp::now(), instances: Vec::new(), not_known };
    for reading in limited(readings, APPS).await {
        all.instances.extend(reading.instances);
        all.not_known.extend(reading.not_known);
    }
    let (wanted, filter, mut missing) = (all.instances.len(), &Filter::default(), Vec::new());
    for _ in 0..GENERATIONS {
        for [namespace, app_id, id] in all.unread_children() {
            let Some(host) = hosts.get(&namespace, &app_id).filter(|_| !cluster.is_late()) else { continue };
            let child = Query { id: Some(&id), filter, ..query };
            let mut child = Box::pin(read_app(cluster, (&hosts, host), &pods, child)).await;
            if child.instances.is_empty() && child.not_known.is_empty() {
                missing.push([namespace, app_id, id.clone()]);
            }
            child.not_known.retain(|gap| !all.not_known.contains(gap));
            all.instances.extend(child.instances);
            all.not_known.extend(child.not_known);
        }
    }
    all.blame_children(&missing);
    all.instances.truncate(wanted);
    all.instances.retain(|one| !query.filter.is_stuck || one.is_stuck());
    all.read_at = Timestamp::now();
    all.sort();
    Ok(all)
}

/// Reads the instance with this ID, including its history and payloads. The result has exactly one instance: it is an
/// error if no app or several apps have that ID.
pub async fn read_one(cluster: &Cluster, namespace: &str, app_id: Option<&str>, id: &str) -> Result<Workflows> {
    let query = Query { scope: Some(namespace), app_id, id: Some(id), filter: &Filter::default(), limit: 1 };
    let found = read(cluster, query).await?;
    match (&found.instances[..], found.not_known.first()) {
        ([_], _) => Ok(found),
        ([], Some(gap)) => bail!("the workflow {id} is not found in what could be read; not known: {gap}"),
        ([], None) => bail!(
            "no app of the namespace {namespace} has the workflow {id}; if its app has no worker, name it with --app"
        ),
        (several, _) => {
            bail!("the apps {} have a workflow {id}; name one with --app", some(several.iter().map(|one| &one.app_id)))
        }
    }
}
