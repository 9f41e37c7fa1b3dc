//! The tests that need a cluster or real sidecars, as one program. `e2e test` runs it.
//!
//! Each file lists its tests with what they need.

mod actors;
mod certificates;
mod compatibility;
mod disruptions;
mod harness;
mod injection;
mod installation;
mod jobs;
mod plugin;
mod resources;
mod upgrades;

const FILES: &[&[e2e::suite::needs::Test]] = &[
    // This is the longest of the tests that run side by side, so it starts first.
    upgrades::compat_hooks::TESTS,
    resources::admit_mistakes::TESTS,
    resources::admit_subscriptions::TESTS,
    compatibility::building_blocks::TESTS,
    harness::cluster_is_strict::TESTS,
    actors::compat_actors::TESTS,
    compatibility::compat_adoption::TESTS,
    jobs::compat_backup::TESTS,
    injection::compat_blackout::TESTS,
    plugin::compat_broken_apps::TESTS,
    plugin::compat_check::TESTS,
    installation::compat_cilium::TESTS,
    harness::compat_crates::TESTS,
    resources::compat_canary::TESTS,
    resources::compat_crds::TESTS,
    installation::compat_defaults::TESTS,
    disruptions::compat_disruption::TESTS,
    installation::compat_documents::TESTS,
    certificates::compat_external_issuer::TESTS,
    // These two share an installation, which the second removes.
    installation::compat_monitoring::TESTS,
    installation::compat_gitops::TESTS,
    installation::compat_hardened::TESTS,
    resources::compat_hot_reload::TESTS,
    resources::compat_hot_reload_older::TESTS,
    injection::compat_injector::TESTS,
    installation::compat_ip_families::TESTS,
    disruptions::compat_long_outages::TESTS,
    upgrades::compat_managed::TESTS,
    disruptions::compat_members::TESTS,
    installation::compat_memory::TESTS,
    disruptions::compat_nodes::TESTS,
    actors::compat_one_owner::TESTS,
    installation::compat_options::TESTS,
    disruptions::compat_outage::TESTS,
    installation::compat_install::TESTS,
    installation::compat_release::TESTS,
    resources::compat_resources::TESTS,
    plugin::compat_restart::TESTS,
    installation::compat_rights::TESTS,
    jobs::compat_robustness::TESTS,
    injection::compat_rollouts::TESTS,
    certificates::compat_rotation::TESTS,
    jobs::compat_scheduler::TESTS,
    jobs::compat_scheduler_damage::TESTS,
    actors::compat_scheduler_placement::TESTS,
    jobs::compat_scheduler_processes::TESTS,
    jobs::compat_scheduler_rollouts::TESTS,
    jobs::compat_storm::TESTS,
    compatibility::compat_sidecars::TESTS,
    certificates::compat_signed_workflows::TESTS,
    certificates::compat_standalone::TESTS,
    plugin::compat_failing_apps::TESTS,
    plugin::compat_stat::TESTS,
    plugin::compat_stuck_workflows::TESTS,
    upgrades::compat_upgrade::TESTS,
    compatibility::compat_upstream_suites::TESTS,
    upgrades::compat_way_back::TESTS,
    resources::compat_workloads::TESTS,
    injection::inject_ca_bundle::TESTS,
    injection::inject_guard::TESTS,
    injection::inject_native::TESTS,
    injection::inject_pods::TESTS,
    injection::inject_valid_pods::TESTS,
    actors::place_actors::TESTS,
    harness::pull_images::TESTS,
    installation::released::TESTS,
    certificates::sign_jwt::TESTS,
    certificates::sign_trust::TESTS,
    disruptions::watch_disruption::TESTS,
    resources::watch_faults::TESTS,
    installation::watch_flows::TESTS,
    installation::watch_services::TESTS,
];

fn main() -> std::process::ExitCode {
    e2e::suite::main(&FILES.concat())
}
