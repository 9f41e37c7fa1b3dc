//! The RPC through which `kubectl dapr` asks a replica for what the stored jobs do not show: which jobs have exhausted
//! their retries, roughly when jobs were stored, and which hash places the actors of a namespace.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use proto::jobs::v1::inspector_server::{self, InspectorServer};
use proto::jobs::v1::{Arrival, GivenUpJob, InspectRequest, Inspection};
use runtime::{BoxError, CancellationToken};
use tonic::{Request, Response, Status};

use crate::core::state::encoding::write_time;
use crate::core::{Arrivals, Authority, GivenUpTick, Recipients};
use crate::hub::HubHandle;
use crate::replica::Replica;

/// Interval at which `note_arrivals` takes a sample.
const INTERVAL: Duration = Duration::from_secs(5);

/// The gRPC service for inspections. It does not authorize its callers. Clones share the samples.
#[derive(Clone)]
pub struct Inspector {
    replica: Replica,
    hub: HubHandle,
    arrivals: Arc<Mutex<Arrivals>>,
}

impl Inspector {
    pub fn new(replica: Replica, hub: HubHandle) -> Self {
        Self { replica, hub, arrivals: Arc::default() }
    }

    pub fn server(self) -> InspectorServer<Self> {
        InspectorServer::new(self)
    }

    /// Periodically samples the version of the most recently stored job, from which the time of storing any job can be
    /// estimated. That costs less than keeping a timestamp for each job.
    pub async fn note_arrivals(self, stop: CancellationToken) -> Result<(), BoxError> {
        loop {
            let last = self.replica.machine.with(|state| state.jobs().last_version());
            self.arrivals.lock().note(last, self.replica.clock.read().clock);
            if stop.run_until_cancelled(tokio::time::sleep(INTERVAL)).await.is_none() {
                return Ok(());
            }
        }
    }
}

#[tonic::async_trait]
impl inspector_server::Inspector for Inspector {
    async fn inspect(&self, request: Request<InspectRequest>) -> Result<Response<Inspection>, Status> {
        let InspectRequest { prefixes, namespace } = request.into_inner();
        let given_up = self.hub.given_up(&prefixes, self.replica.clock.read().clock);
        let arrivals = self.arrivals.lock().all().to_vec();
        let arrivals =
            arrivals.into_iter().map(|(version, at)| Arrival { version: version.0, time: Some(write_time(at)) });
        let is_rendezvous = self.hub.hosts().borrow().authority(Some(&namespace)) != Authority::Ring;
        Ok(Response::new(Inspection {
            given_up: given_up.into_iter().map(given_up_job).collect(),
            arrivals: arrivals.collect(),
            is_rendezvous,
        }))
    }
}

fn given_up_job(tick: GivenUpTick) -> GivenUpJob {
    let GivenUpTick { key, target, app_id, last_failure, attempts, in_a_row, finished_ticks, was_last, .. } = tick;
    GivenUpJob {
        namespace: target.destination.namespace.to_string(),
        app_id,
        actor_type: match &target.destination.recipients {
            Recipients::ActorType(name) => name.to_string(),
            Recipients::App(_) => String::new(),
        },
        actor_id: target.actor_id.to_string(),
        name: key.strip_prefix(&target.prefix()).unwrap_or(&key).into(),
        last_failure: Some(write_time(last_failure)),
        attempts,
        in_a_row,
        finished_ticks,
        was_last,
    }
}
