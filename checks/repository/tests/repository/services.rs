//! Every gRPC service has a test of who may call its methods.

use std::collections::BTreeSet;

/// Their tests of authorization call `testkit::rpcs::assert_complete`.
const FOR_SIDECARS: [&str; 4] = ["CA", "Operator", "Placement", "Scheduler"];
/// `no_sidecar_reaches_an_rpc_of_the_replicas` of placement and of the scheduler call all their methods.
const FOR_REPLICAS: [&str; 8] = ["Backups", "Forwarding", "Inspector", "KV", "Links", "Raft", "Repairs", "Upstream"];
/// `only_the_operator_learns_which_sidecars_are_absent` of placement calls its method.
const FOR_THE_OPERATOR: [&str; 1] = ["Absences"];

#[test]
fn every_service_is_known_to_the_tests_of_authorization() {
    let rpcs = testkit::rpcs::all();
    let defined: BTreeSet<_> = rpcs.iter().map(|rpc| rpc.service.as_str()).collect();
    assert_eq!(defined, FOR_SIDECARS.into_iter().chain(FOR_REPLICAS).chain(FOR_THE_OPERATOR).collect());
}
