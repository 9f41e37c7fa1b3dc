//! The control plane of one side, with the replicas that its chart has by default.

use std::path::Path;

use anyhow::{Context as _, Result};
use cluster::control_plane::helm::NAMESPACE;
use cluster::http;
use cluster::scrape::Scrape;
use release::image::variables_of;
use testkit::free_port;

use super::pod::Addresses;
use crate::minimal_cluster::Cluster;
use crate::scheduler::replicas::COUNT;
use crate::scheduler::sidecar::{OUR_STREAMS, STREAMS};
use crate::server::{Server, ServerCommand, Usage};
use crate::sides::Side;
use crate::tls;

/// The order of all arrays with an element for each service.
pub const SERVICES: [&str; 5] = ["sentry", "injector", "operator", "placement", "scheduler"];
/// The position of the scheduler in [`SERVICES`].
pub const SCHEDULER: usize = 4;

/// What differs between the measured installations.
#[derive(Debug, Clone, Copy)]
pub struct Settings {
    /// Replicas of the scheduler and of placement.
    pub schedulers: usize,
    pub placements: usize,
    /// Whether the schedulers run with `--one-replica-per-sidecar`, which only ours know.
    pub one_per_sidecar: bool,
    /// Streams of a sidecar to each scheduler that it is told of.
    pub job_streams: usize,
}

impl Settings {
    /// The defaults of this project's chart, and of upstream's.
    pub const OURS: Self = Self { schedulers: COUNT, placements: 3, one_per_sidecar: false, job_streams: OUR_STREAMS };
    pub const UPSTREAM: Self = Self { placements: 1, job_streams: STREAMS, ..Self::OURS };

    /// The connections of a sidecar for jobs and calls.
    pub fn connections(self) -> usize {
        (self.job_streams + 1) * if self.one_per_sidecar { 1 } else { self.schedulers }
    }
}

/// Stops its processes when dropped.
pub struct ControlPlane(Vec<(&'static str, Server)>);

impl ControlPlane {
    /// Returns when all services are ready.
    pub fn start(cluster: &Cluster, side: Side, settings: Settings) -> Result<Self> {
        let server = with_cluster_dns(cluster.sentry(side)?, settings)?.start().context("start sentry")?;
        let sentry = server.address();
        cluster.announce_sentry(&sentry)?;
        let placements = placements(cluster, side, settings, &sentry)?;
        let placement = format!("127.0.0.1:{}", placements[0].ports.grpc);
        let services = [
            ("injector", vec![cluster.injector(side)?.variable("DAPR_SENTRY_ADDRESS", &sentry)]),
            ("operator", vec![cluster.operator(side)?.variable("DAPRCP_OPERATOR_PLACEMENT_ADDRESS", &placement)]),
            ("placement", placements),
            ("scheduler", schedulers(cluster, side, settings, &sentry)?),
        ];
        let mut plane = Self(vec![("sentry", server)]);
        for (service, commands) in services {
            for command in commands {
                plane.0.push((service, with_cluster_dns(command, settings)?.spawn()?));
            }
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
        let [sentry, operator] = ["sentry", "operator"].map(|service| self.first(service).socket_address());
        let [placements, schedulers] =
            ["placement", "scheduler"].map(|service| self.replicas(service).map(Server::socket_address).collect());
        Addresses { sentry, operator, placements, schedulers }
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

fn with_cluster_dns(command: ServerCommand, Settings { schedulers, .. }: Settings) -> Result<ServerCommand> {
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

fn placements(cluster: &Cluster, side: Side, settings: Settings, sentry: &str) -> Result<Vec<ServerCommand>> {
    let commands = (0..settings.placements).map(|_| with_mtls(cluster.service(side, "placement")?, sentry));
    let commands = commands.collect::<Result<Vec<_>>>()?;
    let id = |number| format!("dapr-placement-server-{number}");
    let member = |number: usize| format!("{}=127.0.0.1:{}", id(number), commands[number].ports.other);
    let members = (0..settings.placements).map(member).collect::<Vec<_>>().join(",");
    let complete = |(number, command): (usize, ServerCommand)| {
        command.flag(format!("--id={}", id(number))).flag(format!("--initial-cluster={members}"))
    };
    Ok(commands.into_iter().enumerate().map(complete).collect())
}

fn schedulers(cluster: &Cluster, side: Side, settings: Settings, sentry: &str) -> Result<Vec<ServerCommand>> {
    let commands = (0..settings.schedulers).map(|_| with_mtls(cluster.service(side, "scheduler")?, sentry));
    let commands = commands.collect::<Result<Vec<_>>>()?;
    let member = |number| format!("{}=https://127.0.0.1:{}", scheduler_id(number), commands[number].ports.other);
    let members = (0..settings.schedulers).map(member).collect::<Vec<_>>().join(",");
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
