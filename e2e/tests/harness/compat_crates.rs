//! The tests of other crates that `make unit` ignores, because they need large programs, many seeds, or the
//! processors for themselves.

use std::process::Stdio;

use anyhow::{Result, ensure};
use e2e::compat::pages::EXTERNAL_ISSUER;
use e2e::suite::program::Program;
use e2e::suite::test_programs::{TestProgram, is_flood};
use programs::command::output;

e2e::tests! {
    PROCESSES.with(&[IgnoredTests]).about(&[Plugin]) => [the_pages_of_the_plugin_work_in_a_browser],
    PROCESSES.with(&[IgnoredTests]).about(&[Operator]) => [
        upstreams_evaluators_agree_with_the_policies_that_the_operator_sends,
    ],
    PROCESSES.with(&[IgnoredTests, ExternalAuthorities, AllSidecars]).about(&[Sentry]).reading(&[EXTERNAL_ISSUER]) => [
        sentry_gets_issuers_from_real_authorities,
    ],
    // These leave no processor to other tests.
    PROCESSES.with(&[IgnoredTests]).timed().about(SERVICES) => [servers_bear_floods],
    PROCESSES.with(&[IgnoredTests]).timed().about(&[Injector]) => [the_largest_inputs_take_bounded_time],
    PROCESSES.with(&[Simulations]).timed().about(&[Placement]) => [placement_bears_the_whole_floods_of_a_namespace],
    PROCESSES.with(&[IgnoredTests]).timed().about(&[Scheduler]) => [a_large_job_takes_turns_with_others],
    SPARE_TIME.with(&[IgnoredTests]).about(SIDECARS_PEERS) => [the_costly_properties_hold_in_all_cases],
    SPARE_TIME.with(&[IgnoredTests]).about(&[Placement, Scheduler]) => [raft_and_the_dispatcher_bear_heavy_loads],
    SPARE_TIME.with(&[Simulations]).about(&[Placement]) => [the_simulation_of_placement_plays_all_seeds],
    SPARE_TIME.with(&[Simulations]).about(&[Scheduler]) => [the_simulation_of_the_scheduler_plays_all_seeds],
}

fn pass(package: &str, target: &str, module: &str) -> Result<()> {
    let printed = output(Program::IgnoredTests.test_program(package, target)?.command().args([
        "--ignored",
        "--nocapture",
        module,
    ]))?;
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

fn servers_bear_floods() -> Result<()> {
    let mut floods = Program::IgnoredTests.test_programs()?;
    floods.retain(|program| is_flood(&program.target));
    ensure!(!floods.is_empty(), "no crate has a test program with floods");
    floods.iter().try_for_each(|program| {
        ensure!(program.command().status()?.success(), "{} of {} did not pass", program.target, program.package);
        Ok(())
    })
}

/// Runs tests with all their seeds, cases or streams.
fn pass_whole(program: &TestProgram, filter: &str) -> Result<()> {
    let mut tests = program.command();
    let ended = tests
        .args(["--include-ignored", filter])
        .env("SIM_SEEDS", "all")
        .env_remove("SIM_SEED")
        .stderr(Stdio::inherit())
        .output()?;
    let printed = String::from_utf8_lossy(&ended.stdout);
    println!("{printed}");
    ensure!(ended.status.success() && !printed.contains("running 0 tests"), "{} {filter} did not pass", program.target);
    Ok(())
}

/// What `make sim` runs.
fn the_simulation_of_placement_plays_all_seeds() -> Result<()> {
    pass_whole(&Program::Simulations.test_program("placement", "sim")?, "")
}

/// What `make sim-scheduler` runs.
fn the_simulation_of_the_scheduler_plays_all_seeds() -> Result<()> {
    pass_whole(&Program::Simulations.test_program("scheduler", "sim_clusters")?, "")
}

fn placement_bears_the_whole_floods_of_a_namespace() -> Result<()> {
    pass_whole(&Program::Simulations.test_program("placement", "hostile_namespaces")?, "")
}

/// Runs the integration tests that each package has under a name, with all their cases.
fn pass_each_whole(tests: &[(&str, &str)]) -> Result<()> {
    let pass =
        |(package, name): &(&str, &str)| pass_whole(&Program::IgnoredTests.test_program(package, "integration")?, name);
    tests.iter().try_for_each(pass)
}

fn the_costly_properties_hold_in_all_cases() -> Result<()> {
    pass_whole(&Program::IgnoredTests.test_program("operator", "lib")?, "event_queue::")?;
    pass_each_whole(&[
        ("operator", "evictions::"),
        ("placement", "failover::"),
        ("scheduler", "volume::hostile::"),
        ("sentry", "bundle_decision::"),
        ("sentry", "external_issuer::life::"),
        ("sentry", "root_rotation::simulation::"),
    ])
}

fn raft_and_the_dispatcher_bear_heavy_loads() -> Result<()> {
    pass_each_whole(&[
        ("crates/raft", "durable::a_member_that_gets_a_snapshot_for_long"),
        ("crates/raft", "replication::a_voter_that_gets_a_large_snapshot"),
        ("crates/raft", "rollouts::"),
        ("scheduler", "dispatch::windows::jobs_that_wait_for_a_limit"),
    ])
}

fn a_large_job_takes_turns_with_others() -> Result<()> {
    pass_each_whole(&[("scheduler", "service::replicas::a_job_of_64_mebibytes")])
}

fn the_largest_inputs_take_bounded_time() -> Result<()> {
    pass_each_whole(&[("crates/rules", "cost::")])?;
    pass_whole(&Program::IgnoredTests.test_program("injector", "costly_reviews")?, "")
}
