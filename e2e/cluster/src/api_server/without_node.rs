//! A cluster without a node: etcd, API server and controller manager as plain processes on loopback.
//!
//! The chart's objects exist, but no pods run. The services of the control plane are plain processes too (see
//! `control_plane::without_pods`).

use std::path::Path;

use anyhow::Result;
use programs::artifacts::ApiArtifacts;
use programs::cache::Cache;
use programs::conda::HELM;
use programs::progress::{heading, say};
use programs::retry::retried;

use crate::api_server::{ApiServer, Ports};
use crate::control_plane::helm::chart;
use crate::control_plane::images::Binaries;
use crate::control_plane::without_pods;
use crate::kind::backends;
use crate::kind::credentials::Credentials;
use crate::mode::{Mode, Platform};
use crate::options::Up;
use crate::processes::Processes;
use crate::state::{ClusterRecord, State};
use crate::{Cluster, cleanup};

/// Starts the API server and the services.
pub fn up(options: &Up, state: &State) -> Result<()> {
    let cache = Cache::of_user()?;
    let (artifacts, helm) = (ApiArtifacts::install(&cache)?, HELM.install(&cache)?.join("helm"));
    let binaries = (!options.no_chart).then(|| Binaries::build(options, &cache)).transpose()?;
    heading(3, "starting an API server as a plain process");
    if is_running(state)? {
        say("the API server is already running");
    } else {
        retried(|| start_api_server(&artifacts, &helm, state))?;
    }
    let Some(binaries) = binaries else { return Ok(()) };
    heading(4, "left out, because the backends need containers");
    heading(5, "starting the services as plain processes");
    let admin = Cluster::in_state(state.clone())?.admin();
    let mut chart = chart(options, Mode::Processes, helm, &admin)?;
    chart.values.push(without_pods::values(state)?);
    retried(|| without_pods::start(&chart, &admin, &binaries, state))
}

/// Starts a new API server. Before that, removes what an earlier run left.
fn start_api_server(artifacts: &ApiArtifacts, helm: &Path, state: &State) -> Result<()> {
    cleanup::start_afresh(state)?;
    let processes = Processes::of(state)?;
    let api = ApiServer::start(artifacts, &processes, state, Ports::USUAL, &[])?;
    api.start_controller_manager()?;
    api.admin.apply(&backends::application_objects(&Credentials::of(state)?))?;
    let record = ClusterRecord {
        mode: Mode::Processes,
        kubeconfig: api.admin.kubeconfig.clone(),
        kubectl: artifacts.kubectl.clone(),
        helm: helm.to_owned(),
        platform: Platform::default(),
    };
    state.save_record(&record)
}

fn is_running(state: &State) -> Result<bool> {
    let Some(record) = state.record()? else { return Ok(false) };
    Ok(record.mode == Mode::Processes && Cluster::in_state(state.clone())?.admin().is_ready())
}
