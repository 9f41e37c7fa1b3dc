//! Brings the cluster into the state that the next tests need, whatever those before have done to it.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;
use cluster::access::Access;
use cluster::control_plane::helm::{NAMESPACE, acceptance_values};
use cluster::control_plane::installation::{self, revisions};
use cluster::lock::ClusterLock;
use cluster::options::Up;
use cluster::{Cluster, cleanup, evidence, reset, up};
use programs::progress::{say, step};

use super::needs::{Bed, Needs, Outcome, Test};
use crate::compat::{control_plane_is_rolled_out, pages, values_file};
use quickstart::applications::deploy_applications;

pub struct TestBed<'a> {
    options: &'a Up,
    lock: &'a ClusterLock,
    /// Once it has run with the current images.
    cluster: Option<Cluster>,
    /// The values of the last installation, and Helm's revisions after it.
    installed: Option<((bool, String), String)>,
    /// The series of the last test on the cluster, if that test has passed.
    series: Option<&'static str>,
}

impl<'a> TestBed<'a> {
    pub fn new(options: &'a Up, lock: &'a ClusterLock) -> Self {
        Self { options, lock, cluster: None, installed: None, series: None }
    }

    pub fn has_worked(&self) -> bool {
        self.cluster.is_some()
    }

    /// The needs of the tests differ only in their programs. Favoured nodes get more CPU time than other programs.
    pub fn provide(&mut self, tests: &[Test], are_nodes_favoured: bool) -> Result<()> {
        let is_inherited = self.cluster.is_none() && self.lock.state().record()?.is_some();
        match self.set_up(tests, are_nodes_favoured) {
            // A user may have done anything to that cluster. The failed attempt has demanded its reset.
            Err(error) if is_inherited && self.has_worked() => {
                say(format!("repairing the cluster, because the tests cannot use it as it is: {error:#}"));
                self.set_up(tests, are_nodes_favoured)
            }
            provided => provided,
        }
    }

    fn set_up(&mut self, tests: &[Test], are_nodes_favoured: bool) -> Result<()> {
        let needs = &tests[0].needs;
        let continues = self.series.take().is_some_and(|series| needs.series == Some(series));
        let cluster = self.cluster.clone().filter(|_| continues).map_or_else(|| self.clean_cluster(needs), Ok)?;
        // Until the tests have passed, because the run may be interrupted.
        reset::demand(cluster.state(), true)?;
        evidence::keep_logs_from_now(&cluster)?;
        cluster.nodes()?.favour_over_machine(are_nodes_favoured)?;
        for program in tests.iter().flat_map(|test| test.needs.programs).collect::<BTreeSet<_>>() {
            program.add_to(&cluster)?;
        }
        if needs.bed == Bed::EmptyCluster {
            return installation::load_control_plane(self.options, &cluster);
        }
        if self.installed != Some((needs.release(), revisions(&cluster)?)) {
            self.install(needs, &cluster)?;
            self.installed = Some((needs.release(), revisions(&cluster)?));
        }
        control_plane_is_rolled_out(&cluster)?;
        async { deploy_applications(&Access::to(&cluster).await?, None).await }.finish()
    }

    pub fn was_used(&mut self, needs: &Needs, has_passed: bool) -> Result<()> {
        self.series = needs.series.filter(|_| has_passed);
        if let Some(cluster) = &self.cluster {
            cluster.nodes()?.favour_over_machine(false)?;
        }
        reset::demand(self.lock.state(), needs.spoils || !has_passed && needs.bed != Bed::Namespace)
    }

    /// Returns a cluster without the remains of other tests.
    fn clean_cluster(&mut self, needs: &Needs) -> Result<Cluster> {
        let (state, platform) = (self.lock.state(), needs.platform.unwrap_or(self.options.platform));
        if needs.bed >= Bed::Installation {
            reset::demand(state, true)?;
        }
        if let Some(cluster) = self.cluster.as_ref().filter(|cluster| cluster.record().platform == platform) {
            match reset::tidy(cluster) {
                Ok(()) => return Ok(cluster.clone()),
                Err(error) => step(&format!("replacing the cluster: {error:#}"), || cleanup::down(state))?,
            }
        }
        let cluster = up::up_with_lock(&Up { platform, no_chart: true, ..self.options.clone() }, self.lock)?;
        if installation::is_changed(&cluster)? {
            say("repairing the cluster, because its Helm release has been changed or removed");
            reset::demand(state, true).and_then(|()| reset::tidy(&cluster))?;
        }
        Ok(self.cluster.insert(cluster).clone())
    }

    fn install(&self, needs: &Needs, cluster: &Cluster) -> Result<()> {
        let (own, mut values) = (values_file(&(needs.values)())?, self.options.values.clone());
        if values.is_empty() && needs.has_acceptance_values {
            values = acceptance_values();
        }
        values.push(own.path().to_owned());
        installation::install_control_plane(&Up { values, ..self.options.clone() }, cluster)
    }
}

/// Runs a test in this process. What it does in its own namespace must not end a service.
pub fn run_in_it(test: &Test) -> Result<()> {
    pages::allow_only(test.needs.pages);
    if test.needs.bed != Bed::Namespace {
        return (test.run)();
    }
    let each = "--output=jsonpath={range .items[*]}{.metadata.name} {.status.containerStatuses[*].restartCount},{end}";
    let restarts = || Cluster::current()?.kubectl(&["get", "pods", "--namespace", NAMESPACE, each]);
    let before = restarts()?;
    (test.run)()?;
    let after = restarts()?;
    let are_same = after.split(',').all(|pod| before.split(',').any(|earlier| earlier == pod));
    anyhow::ensure!(are_same, "a service was restarted: {before} became {after}");
    Ok(())
}

pub fn save_evidence(folder: &Path) {
    match Cluster::current().and_then(|cluster| evidence::save(&cluster, folder)) {
        Ok(()) => say(format!("pods, Events and logs are in {}", folder.display())),
        Err(error) => say(format!("not all logs could be saved in {}: {error:#}", folder.display())),
    }
}
