//! Starts the placement that is measured, and sidecars for it.

use anyhow::Result;

use super::protocol::Protocol;
use super::sidecar::{Arrivals, Sidecars};
use crate::server::{Server, ServerCommand};
use crate::sides::{Programs, Side};
use crate::tls;

/// Starts a placement and waits until it is the leader.
pub(crate) fn lead(command: ServerCommand) -> Result<Server> {
    let raft = command.ports.other;
    let mut server = command.flag(format!("--initial-cluster=dapr-placement-0=127.0.0.1:{raft}")).start()?;
    let leads = |line: &str| line.starts_with("dapr_placement_leader_status") && line.ends_with(" 1");
    server.wait_for_answer("/metrics", server.ports.metrics, |answer| answer.body.lines().any(leads))?;
    Ok(server)
}

pub(super) fn command_with_mtls(programs: &Programs, side: Side, sentry: &Server) -> Result<ServerCommand> {
    let command = ServerCommand::new(programs.path(side, "placement"))?;
    let anchors = format!("--trust-anchors-file={}", tls::write_anchors(&command)?);
    Ok(command.flag("--tls-enabled").flag(format!("--sentry-address={}", sentry.address())).flag(anchors))
}

pub(super) fn with_mtls(server: &Server, namespace: &'static str, arrivals: Arrivals) -> Result<Sidecars> {
    Sidecars::new(Protocol::Placement, server.socket_address(), arrivals).with_mtls(namespace)
}
