//! Upstream's integration cases for the control plane run against the services and the chart of this repository, each
//! in a network of its own. They need no cluster. Exactly those fail that the docs list as differences.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use programs::cache::Cache;
use programs::command::output;
use programs::conda::HELM;
use programs::modules::{e2e_folder, go_compiling};
use programs::ours::{CONTROL_PLANE, chart_folder, target_folder, workspace};
use programs::progress::{in_turns, say};
use programs::upstream::{Part, Release, V1_18_POLICY, V1_18_SQLITE, V1_19};

e2e::tests! {
    PROCESSES.with(&[UpstreamsCases]).about(SERVICES) => [upstreams_cases_pass_except_for_the_listed_differences],
    PROCESSES.with(&[UpstreamsCases]).about(&[Operator]) => [the_programs_around_upstreams_packages_pass_go_vet],
}

const DIFFERENCES: &str = "docs/compatibility/upstream-tests.md";
/// These cases look only at daprd, or at the files of upstream's chart.
const NOT_ABOUT_OURS: [&str; 4] = ["healthz/app", "healthz/daprd", "helm/crds/uptodate", "helm/templates/nilcompare"];
/// Runs only the cases whose names begin with one of these texts, which are separated by commas.
const CASES_VARIABLE: &str = "DAPRCP_CASES";
/// Most cases wait for time limits.
const AT_ONCE: usize = 4;

struct Suites {
    runner: PathBuf,
    /// Upstream's module.
    sources: PathBuf,
    variables: Vec<(String, PathBuf)>,
    logs: PathBuf,
}

fn script(name: &str) -> PathBuf {
    e2e_folder().join("tests/compatibility/upstream_suites").join(name)
}

impl Suites {
    fn build() -> Result<Self> {
        let cache = Cache::of_user()?;
        let ours = programs::ours::programs()?;
        let others = [
            ("daprd", V1_18_SQLITE.build(&cache, Part::Daprd)?.join("daprd")),
            ("helmtemplate", script("helm-template.sh")),
        ];
        let programs = CONTROL_PLANE.map(|name| (name, ours.join(name))).into_iter().chain(others);
        let mut variables: Vec<_> =
            programs.map(|(name, path)| (format!("DAPR_INTEGRATION_{}_PATH", name.to_uppercase()), path)).collect();
        variables.extend([
            ("DAPR_INTEGRATION_CRD_DIRECTORY".into(), chart_folder().join("crds")),
            ("CHART".into(), chart_folder()),
            ("HELM".into(), HELM.install(&cache)?.join("helm")),
        ]);
        let logs = target_folder()?.join("upstream-cases");
        fs::create_dir_all(&logs)?;
        let runner = V1_19.build(&cache, Part::Suites)?.join("suites");
        Ok(Self { runner, sources: V1_19.sources()?, variables, logs })
    }

    fn cases(&self) -> Result<BTreeSet<String>> {
        let list = output(&mut Command::new(&self.runner))?;
        let all = list.lines().filter_map(|line| line.strip_prefix("case "));
        Ok(all.filter(|case| !NOT_ABOUT_OURS.contains(case)).map(str::to_owned).collect())
    }

    fn passes(&self, case: &str) -> Result<bool> {
        let folder = tempfile::tempdir()?;
        // The runner knows its sources by their module's name, which is a relative path.
        let link = folder.path().join(format!("github.com/dapr/dapr@v{}", V1_19.version));
        fs::create_dir_all(link.parent().unwrap_or(&link))?;
        symlink(&self.sources, link)?;
        let log = File::create(self.logs.join(format!("{}.log", case.replace('/', "-"))))?;
        let mut run = Command::new(script("isolated.sh"));
        run.arg(&self.runner).args(["-test.timeout=2m", case]).current_dir(folder.path());
        run.envs(self.variables.iter().cloned()).env("TMPDIR", folder.path());
        run.env("DAPR_INTEGRATION_LOGS_INLINE", "true").stdout(log.try_clone()?).stderr(log);
        let passes = run.status().with_context(|| format!("start {case}"))?.success();
        say(format!("{case} {}", if passes { "passes" } else { "fails" }));
        Ok(passes)
    }

    fn failing(&self, cases: &BTreeSet<String>, at_once: usize) -> Result<BTreeSet<String>> {
        let failing =
            in_turns(&Vec::from_iter(cases), at_once, |&case| Ok((!self.passes(case)?).then(|| case.clone())))?;
        Ok(failing.into_iter().flatten().collect())
    }
}

/// Returns the names in the first column of the page's tables.
fn listed(page: &Path) -> Result<BTreeSet<String>> {
    let text = fs::read_to_string(page).with_context(|| format!("read {}", page.display()))?;
    let cells = text.lines().filter_map(|line| line.strip_prefix('|')?.split('|').next());
    Ok(cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).map(str::to_owned).collect())
}

fn upstreams_cases_pass_except_for_the_listed_differences() -> Result<()> {
    let suites = Suites::build()?;
    let (mut cases, mut listed) = (suites.cases()?, listed(&workspace().join(DIFFERENCES))?);
    let unknown: Vec<_> = listed.difference(&cases).collect();
    ensure!(unknown.is_empty(), "{DIFFERENCES} lists cases that do not exist: {unknown:?}");
    let wanted = std::env::var(CASES_VARIABLE).unwrap_or_default();
    for names in [&mut cases, &mut listed] {
        names.retain(|case| wanted.split(',').any(|start| case.starts_with(start)));
    }
    ensure!(!cases.is_empty(), "no case begins with {wanted:?} ({CASES_VARIABLE})");

    let failing = suites.failing(&cases, AT_ONCE)?;
    // The cases have short time limits, so a failure counts only if it also happens alone.
    let unlisted = suites.failing(&(&failing - &listed), 1)?;
    let passing = &listed - &failing;
    say(format!("{} cases, {} listed differences; logs are in {}", cases.len(), listed.len(), suites.logs.display()));
    ensure!(
        unlisted.is_empty() && passing.is_empty(),
        "these cases fail: {unlisted:#?}\nthese pass, but {DIFFERENCES} lists them: {passing:#?}"
    );
    Ok(())
}

fn the_programs_around_upstreams_packages_pass_go_vet() -> Result<()> {
    [V1_19, V1_18_POLICY, V1_18_SQLITE].iter().try_for_each(Release::vet)?;
    output(go_compiling("vet").arg(".").current_dir(e2e_folder().join("modules/cert-manager")))?;
    let mut vet = go_compiling("vet");
    vet.arg(workspace().join("operator/tests/golden/record.go"));
    output(vet.current_dir(e2e_folder().join("modules/upstream-1.19"))).map(drop)
}
