//! Measures sentry with clients that request certificates.
//!
//! It runs in standalone mode, because it then needs no token reviews, and no API server uses the same cores.

pub(crate) mod load;

use anyhow::Result;
use clap::Args;

use self::load::{Load, request};
use crate::cost::costs;
use crate::load::{IDLE, load_runtime};
use crate::report::{Report, Unit};
use crate::server::{Server, ServerCommand};
use crate::sides::{Comparison, Programs, SIDES, Side, both};
use crate::{pods, tls};

/// Number of pods that request certificates, each with its own key.
const SIDECARS: usize = 100;

#[derive(Debug, Clone, Args)]
pub struct Options {
    /// Number of certificates in each measurement on open connections.
    #[arg(long, value_name = "COUNT", default_value_t = 10_000)]
    pub kept: usize,
    /// Number of certificates in each measurement on new connections.
    #[arg(long, value_name = "COUNT", default_value_t = 3_000)]
    pub new: usize,
}

/// Starts a standalone sentry.
pub fn standalone(programs: &Programs, side: Side) -> Result<Server> {
    let mut command = ServerCommand::new(programs.path(side, "sentry"))?;
    let configuration = command.write("config.yaml", "")?;
    let credentials = command.path("credentials").display().to_string();
    for (name, content) in tls::authority_files() {
        command.write(&format!("credentials/{name}"), &content)?;
    }
    command = command.flag(format!("--config={configuration}"));
    command.flag(format!("--issuer-credentials={credentials}")).start()
}

pub fn run(comparison: &Comparison, options: &Options) -> Result<()> {
    let programs = Programs::build(comparison.binaries.as_deref(), &["sentry"])?;
    let mut report = Report::new("sentry");
    let servers = both(|side| standalone(&programs, side))?;
    std::thread::sleep(IDLE);
    let idle = report.measure("idle", &SIDES, 1, |side| servers[side.index()].usage());
    report.add("idle memory", Unit::Bytes, idle.medians(|usage| usage.rss));

    let requests = (0..SIDECARS).map(|number| request(number, pods::namespace(number), String::new()));
    let requests = requests.collect::<Result<Vec<_>>>()?;
    let loads = both(|side| Load::new(&servers[side.index()], &requests))?;
    let runtime = load_runtime()?;
    let kept = runtime.block_on(async {
        let clients = both(|side| Ok(loads[side.index()].kept_connections()))?;
        let sign = |side: Side, number| loads[side.index()].sign_on(&clients[side.index()], number);
        costs(&servers, comparison.repeat, options.kept, sign).await
    })?;
    report.add("sentry's CPU time per certificate", Unit::Seconds, kept.medians(|cost| cost.cpu));
    let new = costs(&servers, comparison.repeat, options.new, |side, number| loads[side.index()].clone().sign(number));
    let new = runtime.block_on(new)?;
    report.add("the same on new connections", Unit::Seconds, new.medians(|cost| cost.cpu));
    report.add("certificates per second on new connections", Unit::Count, new.medians(|cost| cost.rate));
    report.finish()
}
