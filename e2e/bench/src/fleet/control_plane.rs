//! The control plane of one side: some schedulers, and one replica of each other service, as both charts have by default.

use std::path::Path;

use anyhow::{Context as _, Result};
use cluster::control_plane::helm::NAMESPACE;
use cluster::http;
use cluster::scrape::Scrape;
use release::image::variables_of;
use testkit::free_port;

use super::pod::Addresses;
use crate::minimal_cluster::Cluster;
use crate::server::{Server, ServerCommand, Usage};
use crate::sides::Side;
use crate::tls;

/// The order of all arrays with an element for each service.
pub const SERVICES: [&str; 5] = ["sentry", "injector", "operator", "placement", "scheduler"];
/// The position of the scheduler in [`SERVICES`].
pub const SCHEDULER: usize = 4;

/// The settings of the schedulers.
#[derive(Debug, Clone, Copy)]
pub struct Schedulers {
    pub replicas: usize,
    /// Whether they run with `--one-replica-per-sidecar`, which only ours know.
    pub one_per_sidecar: bool,
    /// Streams of a sidecar to each scheduler that it is told of.
    pub job_streams: usize,
}

impl Schedulers {
    /// The connections of a sidecar for jobs and calls.
    pub fn connections(self) -> usize {
        (self.job_streams + 1) * if self.one_per_sidecar { 1 } else { self.replicas }
    }
}

/// Stops its processes when dropped.
pub struct ControlPlane(Vec<(&'static str, Server)>);

impl ControlPlane {
    /// Returns when all services are ready.
    pub fn start(cluster: &Cluster, side: Side, settings: Schedulers) -> Result<Self> {
        let server = with_cluster_dns(cluster.sentry(side)?, settings.replicas)?.start().context("start sentry")?;
        let sentry = server.address();
        cluster.announce_sentry(&sentry)?;
        let placement = with_mtls(cluster.service(side, "placement")?, &sentry)?;
        let (address, raft) = (format!("127.0.0.1:{}", placement.ports.grpc), placement.ports.other);
        let others = [
            ("injector", cluster.injector(side)?.variable("DAPR_SENTRY_ADDRESS", &sentry)),
            ("operator", cluster.operator(side)?.variable("DAPRCP_OPERATOR_PLACEMENT_ADDRESS", &address)),
            ("placement", placement.flag(format!("--initial-cluster=dapr-placement-0=127.0.0.1:{raft}"))),
        ];
        let schedulers =
            schedulers(cluster, side, settings, &sentry)?.into_iter().map(|command| ("scheduler", command));
        let mut plane = Self(vec![("sentry", server)]);
        for (service, command) in others.into_iter().chain(schedulers) {
            plane.0.push((service, with_cluster_dns(command, settings.replicas)?.spawn()?));
        }
        SERVICES.into_iter().try_for_each(|service| plane.wait_until_ready(service))?;
        Ok(plane)
    }

    pub fn replicas(&self, service: &'static str) -> impl Iterator<Item = &Server> {
        self.0.iter().filter(move |(name, _)| *name == service).map(|(_, server)| server)
    }

    pub fn replicas_mut(&mut self, service: &'static str) -> impl Iterator<Item = &mut Server> {
        self.0.iter_mut().filter(move |(name, _)| *name == service).map(|(_, server)| server)
    }

    pub fn first(&self, service: &'static str) -> &Server {
        self.replicas(service).next().expect("each service has a replica")
    }

    pub fn wait_until_ready(&mut self, service: &'static str) -> Result<()> {
        self.replicas_mut(service).try_for_each(Server::wait_until_ready).with_context(|| format!("start {service}"))
    }

    pub fn addresses(&self) -> Addresses {
        let [sentry, _, operator, placement, _] = SERVICES.map(|service| self.first(service).socket_address());
        let schedulers = self.replicas("scheduler").map(Server::socket_address).collect();
        Addresses { sentry, operator, placement, schedulers }
    }

    /// For each service: CPU time and memory of all its replicas, and the highest peak of one.
    pub fn usages(&self) -> Result<[Usage; 5]> {
        let mut sums = [Usage::default(); 5];
        for (service, sum) in SERVICES.into_iter().zip(&mut sums) {
            for server in self.replicas(service) {
                let Usage { cpu, peak, rss } = server.usage()?;
                *sum = Usage { cpu: sum.cpu + cpu, peak: sum.peak.max(peak), rss: sum.rss + rss };
            }
        }
        Ok(sums)
    }

    pub fn metrics(&self) -> Result<Scrape> {
        self.0.iter().try_fold(Scrape::default(), |all, (_, server)| {
            Ok(all.with(Scrape::of(&http::get("127.0.0.1", server.ports.metrics, "/metrics")?.body)))
        })
    }
}

fn scheduler_id(number: usize) -> String {
    format!("dapr-scheduler-server-{number}")
}

fn with_cluster_dns(command: ServerCommand, schedulers: usize) -> Result<ServerCommand> {
    let name = |number| format!("{}.dapr-scheduler-server.{NAMESPACE}.svc.cluster.local", scheduler_id(number));
    command.write(
        "hosts",
        &format!("127.0.0.1 localhost {}\n", (0..schedulers).map(name).collect::<Vec<_>>().join(" ")),
    )?;
    let script = command.write("launch.sh", include_str!("with_cluster_dns.sh"))?;
    Ok(command.launched_by(Path::new("/bin/sh"), &script))
}

fn with_mtls(command: ServerCommand, sentry: &str) -> Result<ServerCommand> {
    let anchors = tls::write_anchors(&command)?;
    Ok(command
        .flag("--mode=kubernetes")
        .flag("--tls-enabled")
        .flag("--trust-domain=cluster.local")
        .flag(format!("--trust-anchors-file={anchors}"))
        .flag(format!("--sentry-address={sentry}")))
}

fn schedulers(cluster: &Cluster, side: Side, settings: Schedulers, sentry: &str) -> Result<Vec<ServerCommand>> {
    let commands = (0..settings.replicas).map(|_| with_mtls(cluster.service(side, "scheduler")?, sentry));
    let commands = commands.collect::<Result<Vec<_>>>()?;
    let member = |number| format!("{}=https://127.0.0.1:{}", scheduler_id(number), commands[number].ports.other);
    let members = (0..settings.replicas).map(member).collect::<Vec<_>>().join(",");
    let complete = |(number, command): (usize, ServerCommand)| {
        let (port, identity) = (command.ports.grpc, command.path("identity"));
        let variables = variables_of("scheduler").iter().filter(|_| side == Side::Ours);
        let command = if settings.one_per_sidecar { command.flag("--one-replica-per-sidecar") } else { command };
        variables
            .fold(command, |command, (name, value)| command.variable(name, value))
            .variable("DAPRCP_SCHEDULER_PEER_IP", "127.0.0.1")
            .flag(format!("--id={}", scheduler_id(number)))
            .flag(format!("--etcd-initial-cluster={members}"))
            .flag(format!("--etcd-client-port={}", free_port()))
            .flag(format!("--identity-directory-write={}", identity.display()))
            .flag(format!("--override-broadcast-host-port=127.0.0.1:{port}"))
    };
    Ok(commands.into_iter().enumerate().map(complete).collect())
}
