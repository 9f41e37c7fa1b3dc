//! Calls and streams between processes: delays, cuts, cached DNS, and the Service of the replicas.
//!
//! A process that has ended closes its connections. A machine that is lost or suspended is only silent.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, ready};
use futures::{Stream, StreamExt as _};
use proto::raft::v1::{Reply, Request, request};
use raft::Transport;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};

use crate::Mistake;
use crate::replica::{Parts, Process, State};
use crate::world::{World, ms};

/// Leads to any pod, also to one that is not ready.
pub const SERVICE: &str = "schedulers:1";
const DNS_CACHE: Duration = Duration::from_secs(30);
const DIAL_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct Network {
    /// Until when two replicas do not reach each other, by their ordinals. The lower one comes first.
    pub cuts: BTreeMap<(usize, usize), Instant>,
    /// The address of each name, and until when DNS answers with it.
    dns: BTreeMap<String, (Option<String>, Instant)>,
}

/// The network as one process uses it.
#[derive(Clone)]
pub struct Wire {
    pub world: Arc<World>,
    pub from: Arc<Process>,
    /// A connection that is silent for so long is closed.
    pub keepalive: Duration,
}

impl Wire {
    fn resolve(&self, address: &str) -> Option<Arc<Process>> {
        let (world, now) = (&self.world, Instant::now());
        let processes = world.processes();
        if address == SERVICE {
            return processes.get(world.index(("service", self.from.ordinal), processes.len().max(1))).cloned();
        }
        let mut address = address.to_owned();
        if !address.starts_with(|first: char| first.is_ascii_digit()) {
            let pod = processes.iter().find(|process| address.strip_suffix(":1") == Some(&process.name()));
            let (current, mut network) = (pod.map(|process| process.address.clone()), world.network.lock());
            network.dns.retain(|_, (_, until)| *until > now);
            let (cached, _) = network.dns.entry(address).or_insert((current.clone(), now + DNS_CACHE));
            if *cached != current {
                world.saw("outdated DNS");
            }
            address = cached.clone()?;
        }
        processes.into_iter().find(|process| process.address == address)
    }

    /// The process at an address.
    pub async fn dial(&self, address: &str) -> Result<Arc<Process>, Status> {
        match self.resolve(address) {
            Some(to) if self.from.runs() => Ok(to),
            _ => {
                sleep(DIAL_TIMEOUT).await;
                Err(Status::unavailable("nobody has this address"))
            }
        }
    }

    /// The way of a message, in either direction.
    async fn travel(&self, to: &Process) -> Result<(), Status> {
        let (from, sent) = (&*self.from, Instant::now());
        let pair = (from.ordinal.min(to.ordinal), from.ordinal.max(to.ordinal));
        sleep(ms(self.world.draw(pair, 1..5))).await;
        let is_cut = || self.world.network.lock().cuts.get(&pair).is_some_and(|until| *until > Instant::now());
        while is_cut() || [from, to].iter().any(|end| matches!(end.state(), State::Suspended | State::Lost)) {
            if sent.elapsed() > self.keepalive {
                return Err(Status::unavailable("the connection is silent"));
            }
            sleep(ms(50)).await;
        }
        Ok(())
    }

    /// Lets a replica do some work. It continues if the caller gives up.
    pub async fn call<T: Send + 'static, F>(
        &self,
        to: &Arc<Process>,
        work: impl FnOnce(Parts) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<T, Status>> + Send + 'static,
    {
        self.travel(to).await?;
        let (reply, answer) = oneshot::channel();
        let work = work(to.parts().ok_or_else(|| Status::unavailable("nobody listens"))?);
        to.spawn(&self.world, async move { drop(reply.send(work.await)) });
        let answer = answer.await;
        self.travel(to).await?;
        answer.map_err(|_| Status::unavailable("the process has ended"))?
    }

    /// Opens a stream that sends `requests`. Returns the messages of the replica.
    pub async fn open<Q: Send + 'static, A: Send + 'static, F>(
        &self,
        to: &Arc<Process>,
        requests: mpsc::Receiver<Q>,
        serve: impl FnOnce(Parts, ReceiverStream<Q>) -> F,
    ) -> Result<mpsc::Receiver<A>, Status>
    where
        F: Future<Output = Result<Response<Streaming<A>>, Status>> + Send + 'static,
    {
        let requests = ReceiverStream::new(self.pipe(to, ReceiverStream::new(requests)));
        let answers = self.call(to, |parts| serve(parts, requests)).await?.into_inner();
        Ok(self.pipe(to, answers.scan((), |(), answer| ready(answer.ok()))))
    }

    /// Carries messages in order, and then their end.
    fn pipe<T: Send + 'static>(
        &self,
        to: &Arc<Process>,
        sent: impl Stream<Item = T> + Send + 'static,
    ) -> mpsc::Receiver<T> {
        let (wire, to, mut sent, (arriving, arrived)) = (self.clone(), to.clone(), sent.boxed(), mpsc::channel(1));
        self.world.spawn(async move {
            loop {
                let message = tokio::select! {
                    biased;
                    () = arriving.closed() => return,
                    message = sent.next() => message,
                };
                let (Ok(()), Some(message)) = (wire.travel(&to).await, message) else { return };
                drop(arriving.send(message).await);
            }
        });
        arrived
    }
}

impl Transport for Wire {
    fn send(&self, address: &str, request: Request) -> BoxFuture<'_, Result<Reply, Status>> {
        let (world, address) = (&self.world, address.to_owned());
        Box::pin(async move {
            if world.mistake == Some(Mistake::ForcesUnasked) && self.from.parts().is_none() {
                return Err(Status::unavailable("the injected mistake"));
            }
            let ends_checkpoint =
                matches!(&request.body, Some(request::Body::Snapshot(part)) if part.last && part.format > 1);
            let to = self.dial(&address).await?;
            let reply = self.call(&to, |parts| async move { parts.peers.answer(request).await }).await?;
            if ends_checkpoint {
                world.saw("checkpoint sent");
            }
            Ok(reply)
        })
    }
}
