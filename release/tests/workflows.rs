//! GitHub's workflows, which no test can run.

use std::process::Command;

use provision::cache::Cache;
use provision::conda::ACTIONLINT;

#[test]
fn actionlint_accepts_the_workflows() -> anyhow::Result<()> {
    let mut lint = Command::new(ACTIONLINT.install(&Cache::of_user()?)?.join("actionlint"));
    let found = lint.current_dir(release::workspace()).output()?;
    anyhow::ensure!(found.status.success(), "{}", String::from_utf8_lossy(&[found.stdout, found.stderr].concat()));
    Ok(())
}
