//! The tests that need a cluster or real sidecars, as one program. `e2e test` runs it.
//!
//! Each file lists its tests with what they need. Those of the files `compat_*` are the long ones.

mod admit_mistakes;
mod admit_subscriptions;
mod building_blocks;
mod cluster_is_strict;
mod compat_actors;
mod compat_adoption;
mod compat_backup;
mod compat_blackout;
mod compat_broken_apps;
mod compat_check;
mod compat_cilium;
mod compat_crates;
mod compat_crds;
mod compat_disruption;
mod compat_documents;
mod compat_external_issuer;
mod compat_failing_apps;
mod compat_gitops;
mod compat_hardened;
mod compat_hooks;
mod compat_hot_reload;
mod compat_hot_reload_older;
mod compat_injector;
mod compat_ip_families;
mod compat_long_outages;
mod compat_members;
mod compat_memory;
mod compat_monitoring;
mod compat_nodes;
mod compat_one_owner;
mod compat_options;
mod compat_outage;
mod compat_release;
mod compat_resources;
mod compat_restart;
mod compat_rights;
mod compat_robustness;
mod compat_rollouts;
mod compat_rotation;
mod compat_scheduler;
mod compat_scheduler_damage;
mod compat_scheduler_placement;
mod compat_scheduler_processes;
mod compat_scheduler_rollouts;
mod compat_sidecars;
mod compat_signed_workflows;
mod compat_standalone;
mod compat_stat;
mod compat_stuck_workflows;
mod compat_upgrade;
mod compat_upstream_suites;
mod compat_way_back;
mod compat_workloads;
mod inject_ca_bundle;
mod inject_guard;
mod inject_native;
mod inject_pods;
mod inject_valid_pods;
mod place_actors;
mod pull_images;
mod released;
mod sign_jwt;
mod sign_trust;
mod watch_disruption;
mod watch_faults;
mod watch_flows;
mod watch_services;

const FILES: &[&[e2e::suite::needs::Test]] = &[
    admit_mistakes::TESTS,
    admit_subscriptions::TESTS,
    building_blocks::TESTS,
    cluster_is_strict::TESTS,
    compat_actors::TESTS,
    compat_adoption::TESTS,
    compat_backup::TESTS,
    compat_blackout::TESTS,
    compat_broken_apps::TESTS,
    compat_check::TESTS,
    compat_cilium::TESTS,
    compat_crates::TESTS,
    compat_crds::TESTS,
    compat_disruption::TESTS,
    compat_documents::TESTS,
    compat_external_issuer::TESTS,
    compat_gitops::TESTS,
    compat_hardened::TESTS,
    compat_hooks::TESTS,
    compat_hot_reload::TESTS,
    compat_hot_reload_older::TESTS,
    compat_injector::TESTS,
    compat_ip_families::TESTS,
    compat_long_outages::TESTS,
    compat_members::TESTS,
    compat_memory::TESTS,
    compat_monitoring::TESTS,
    compat_nodes::TESTS,
    compat_one_owner::TESTS,
    compat_options::TESTS,
    compat_outage::TESTS,
    compat_release::TESTS,
    compat_resources::TESTS,
    compat_restart::TESTS,
    compat_rights::TESTS,
    compat_robustness::TESTS,
    compat_rollouts::TESTS,
    compat_rotation::TESTS,
    compat_scheduler::TESTS,
    compat_scheduler_damage::TESTS,
    compat_scheduler_placement::TESTS,
    compat_scheduler_processes::TESTS,
    compat_scheduler_rollouts::TESTS,
    compat_sidecars::TESTS,
    compat_signed_workflows::TESTS,
    compat_standalone::TESTS,
    compat_failing_apps::TESTS,
    compat_stat::TESTS,
    compat_stuck_workflows::TESTS,
    compat_upgrade::TESTS,
    compat_upstream_suites::TESTS,
    compat_way_back::TESTS,
    compat_workloads::TESTS,
    inject_ca_bundle::TESTS,
    inject_guard::TESTS,
    inject_native::TESTS,
    inject_pods::TESTS,
    inject_valid_pods::TESTS,
    place_actors::TESTS,
    pull_images::TESTS,
    released::TESTS,
    sign_jwt::TESTS,
    sign_trust::TESTS,
    watch_disruption::TESTS,
    watch_faults::TESTS,
    watch_flows::TESTS,
    watch_services::TESTS,
];

fn main() -> std::process::ExitCode {
    e2e::suite::main(&FILES.concat())
}
