//! The client that `scheduler backup` and `scheduler restore` use to call a running scheduler.

use std::fs::File;
use std::io::{self, BufWriter, Read, Write};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::{StreamExt as _, future};
use identity::client::{Connector, endpoint};
use identity::{ControlPlaneService, Security};
use proto::jobs::v1::backups_client::BackupsClient;
use proto::jobs::v1::{Restored, SaveBackup};
use raft::args::{IdentityArgs, IdentityEnvironment};
use runtime::{BoxError, CancellationToken};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::chunks::{self, CHUNK, STALL_TIMEOUT};
use super::file;

/// How long the client keeps trying to connect. Network policies may admit a new pod only after some seconds.
const CONNECT_LIMIT: Duration = Duration::from_secs(10);
/// Delay between two attempts to connect.
const CONNECT_PAUSE: Duration = Duration::from_millis(500);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const CERTIFICATE_TIMEOUT: Duration = Duration::from_mins(1);
/// Both the interval and the timeout of HTTP/2 PINGs, which detect a replica whose machine is gone.
const PING: Duration = Duration::from_secs(10);

/// How a command reaches the scheduler.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "Connection")]
pub struct Connection {
    /// Address of any replica, with its --etcd-client-port or its Raft port.
    #[arg(long, value_name = "HOST:PORT", default_value = "localhost:2379")]
    address: String,
    /// Those of the scheduler, whose port for other replicas may require its certificate.
    #[command(flatten)]
    identity: IdentityArgs,
}

pub struct Client(BackupsClient<Channel>);

impl Connection {
    /// Runs `call` with a client, and keeps its certificate valid meanwhile.
    pub async fn with_client<T>(&self, call: impl AsyncFnOnce(Client) -> Result<T, BoxError>) -> Result<T, BoxError> {
        let (identity, workload) =
            self.identity.resolve(ControlPlaneService::Scheduler, &IdentityEnvironment::read())?;
        let (security, renewal) = Security::start(workload)?;
        let work = async {
            timeout(CERTIFICATE_TIMEOUT, security.ready()).await.map_err(|_| "sentry has issued no certificate")??;
            let connector = Connector::new(security.client(identity));
            call(self.connect(connector).await?).await
        };
        tokio::select! {
            outcome = work => outcome,
            Err(error) = renewal.run(CancellationToken::new()) => Err(error.into()),
        }
    }

    async fn connect(&self, connector: Connector) -> Result<Client, BoxError> {
        let endpoint = endpoint(&self.address)?.connect_timeout(CONNECT_TIMEOUT);
        let endpoint = endpoint.http2_keep_alive_interval(PING).keep_alive_timeout(PING);
        let limit = Instant::now() + CONNECT_LIMIT;
        loop {
            match endpoint.connect_with_connector(connector.clone()).await {
                Ok(channel) => return Ok(Client(BackupsClient::new(channel))),
                Err(error) if Instant::now() > limit => {
                    let error = runtime::error_chain(&error);
                    return Err(format!("no scheduler answers at {}: {error}", self.address).into());
                }
                Err(_) => tokio::time::sleep(CONNECT_PAUSE).await,
            }
        }
    }
}

impl Client {
    /// Downloads a backup to `output`, verifying it on the way. Returns the number of its jobs.
    pub async fn save(mut self, output: File) -> Result<u64, BoxError> {
        let chunks = self.0.save(SaveBackup {}).await.map_err(|status| explained(&status))?.into_inner();
        let copy = |input| spawn_blocking(move || file::verify(Copying { input, output }));
        Ok(chunks::receive(chunks, STALL_TIMEOUT, copy).await??)
    }

    pub async fn restore(mut self, mut input: File) -> Result<Restored, BoxError> {
        // No stall timeout here, because the scheduler reads nothing while it stores a large job.
        let chunks = chunks::send(Duration::MAX, move |output| {
            let mut output = BufWriter::with_capacity(CHUNK, output);
            io::copy(&mut input, &mut output).and_then(|_| output.flush())
        });
        let failure = Arc::new(OnceLock::new());
        let chunks = chunks
            .scan(failure.clone(), |failure, chunk| future::ready(chunk.map_err(|error| failure.set(error)).ok()));
        self.0.restore(chunks).await.map(tonic::Response::into_inner).map_err(|status| match failure.get() {
            Some(error) => format!("the file cannot be read: {error}; {}", status.message()).into(),
            None => explained(&status),
        })
    }
}

fn explained(status: &Status) -> BoxError {
    match std::error::Error::source(status) {
        Some(cause) => format!("the connection has failed: {}", runtime::error_chain(cause)).into(),
        None if status.code() == Code::Unimplemented => "this is upstream's scheduler, which has no backups".into(),
        None => status.message().into(),
    }
}

/// A reader that also copies everything it reads to `output`, like `tee`.
struct Copying<R> {
    input: R,
    output: File,
}

impl<R: Read> Read for Copying<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.input.read(buffer)?;
        self.output.write_all(&buffer[..length]).map(|()| length)
    }
}
