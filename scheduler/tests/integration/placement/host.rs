//! A sidecar of 1.19 that hosts actors: it merges tables and acknowledges every order.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use proto::scheduler::v1::report_actor_types_request::Msg;
use proto::scheduler::v1::{
    ActorHost as Report, Operation, PlacementOrder, PlacementOrderAck, PlacementTable, ReportActorTypesRequest,
};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::sidecar::{DEADLINE, Sidecar};

#[derive(Clone, Debug, Default)]
struct State {
    tables: BTreeMap<String, Vec<String>>,
    /// Rounds without an UNLOCK.
    open: BTreeSet<u64>,
    /// Tables of actor types that it has received.
    updates: usize,
    /// All tables as text, each time that no round was left open.
    unlocked: Vec<String>,
    end: Option<Status>,
}

/// Dropping it cancels the stream.
pub struct ActorHost {
    state: watch::Receiver<State>,
    _task: JoinSet<()>,
}

impl ActorHost {
    /// Repeats the attempt while there is no leader.
    pub async fn open(sidecar: &Sidecar, address: &str, types: &[&str]) -> Self {
        let open = || async { Self::try_open(sidecar, address, types).await.ok() };
        testkit::wait_until("the stream is accepted", DEADLINE, open).await
    }

    pub async fn try_open(sidecar: &Sidecar, address: &str, types: &[&str]) -> Result<Self, Status> {
        let (Sidecar { namespace, app_id, mut client }, (up, messages)) = (sidecar.clone(), mpsc::channel(8));
        let actor_types = types.iter().map(ToString::to_string).collect();
        let report = Msg::Report(Report { address: address.into(), app_id, namespace, actor_types });
        up.send(ReportActorTypesRequest { msg: Some(report) }).await.expect("the queue is new");
        let mut orders = client.report_actor_types(ReceiverStream::new(messages)).await?.into_inner();
        let mut order = orders.message().await?.expect("a first order");
        let ((changes, state), mut task) = (watch::channel(State::default()), JoinSet::new());
        task.spawn(async move {
            let end = loop {
                let ack = Msg::Ack(PlacementOrderAck { operation: order.operation, seq: order.seq });
                drop(up.send(ReportActorTypesRequest { msg: Some(ack) }).await);
                changes.send_modify(|state| state.obey(order));
                match orders.message().await {
                    Ok(next) => order = next.expect("streams end with an error"),
                    Err(status) => break status,
                }
            };
            changes.send_modify(|state| state.end = Some(end));
        });
        Ok(Self { state, _task: task })
    }

    async fn wait_for(&mut self, condition: impl Fn(&State) -> bool) -> State {
        let met = timeout(DEADLINE, self.state.wait_for(&condition)).await.is_ok_and(|state| state.is_ok());
        let state = self.state.borrow().clone();
        assert!(met, "{state:?}");
        state
    }

    /// Waits until it is unlocked with these tables, such as `a: h1 h2, b: h2`.
    pub async fn until(&mut self, tables: &str) {
        self.wait_for(|state| state.open.is_empty() && state.unlocked.last().is_some_and(|last| last == tables)).await;
    }

    pub async fn first_tables(&mut self) -> String {
        self.wait_for(|state| !state.unlocked.is_empty()).await.unlocked.remove(0)
    }

    pub fn updates(&self) -> usize {
        self.state.borrow().updates
    }

    pub async fn end(&mut self) -> Status {
        self.wait_for(|state| state.end.is_some()).await.end.expect("it has ended")
    }
}

impl State {
    fn obey(&mut self, order: PlacementOrder) {
        if order.operation() == Operation::Lock {
            self.open.insert(order.seq);
        }
        assert!(self.open.contains(&order.seq), "no LOCK before {order:?}");
        if order.operation() == Operation::Unlock && self.open.remove(&order.seq) && self.open.is_empty() {
            let tables = self.tables.iter().map(|(name, hosts)| format!("{name}: {}", hosts.join(" ")));
            self.unlocked.push(tables.collect::<Vec<_>>().join(", "));
        }
        for (name, table) in order.tables.unwrap_or_default().entries {
            self.updates += 1;
            self.tables.insert(name, PlacementTable::decode(table).expect("a table").hosts.into_keys().collect());
        }
        self.tables.retain(|_, hosts| !hosts.is_empty());
    }
}
