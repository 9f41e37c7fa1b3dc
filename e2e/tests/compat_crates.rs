//! The tests of other crates that `make unit` ignores, because they need large programs.

use anyhow::{Result, ensure};
use e2e::suite::program::test_program;
use programs::command::output;

e2e::tests! {
    PROCESSES.with(&[IgnoredTests]) => [
        the_pages_of_the_plugin_work_in_a_browser,
        upstreams_evaluators_agree_with_the_policies_that_the_operator_sends,
    ],
    PROCESSES.with(&[IgnoredTests, ExternalAuthorities, AllSidecars]) => [sentry_gets_issuers_from_real_authorities],
}

fn pass(package: &str, target: &str, module: &str) -> Result<()> {
    let printed = output(test_program(package, target)?.command().args(["--ignored", "--nocapture", module]))?;
    println!("{printed}");
    ensure!(!printed.contains("running 0 tests"), "{package} has no such tests");
    Ok(())
}

fn the_pages_of_the_plugin_work_in_a_browser() -> Result<()> {
    pass("cli", "cluster", "browser::")
}

fn upstreams_evaluators_agree_with_the_policies_that_the_operator_sends() -> Result<()> {
    pass("operator", "integration", "evaluators::")
}

fn sentry_gets_issuers_from_real_authorities() -> Result<()> {
    pass("sentry", "integration", "real_authorities::")
}
