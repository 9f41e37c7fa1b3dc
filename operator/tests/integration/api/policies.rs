//! Which grants of a WorkflowAccessPolicy a sidecar receives.

use operator::core::api_kind::ApiKind;
use operator::core::distribution::sidecar_version::SidecarVersion;
use operator::core::reporting::manifest::Manifest;
use operator::core::reporting::object_problem::ObjectProblem;
use proto::operator::v1 as pb;
use serde_json::{Value, json};
use testkit::api_server::Fault;
use tokio::time::timeout;
use tonic::Request;

use super::{DEADLINE, Sidecar, key};
use crate::support::Rig;

const KIND: ApiKind = ApiKind::WorkflowAccessPolicy;
/// The address from which the sidecars of these tests call.
const HERE: &str = "127.0.0.1";

fn gated() -> Value {
    let requires = json!([{ "eventType": "activity.completed", "name": "Check", "appID": "fraud" }]);
    json!({ "rules": [{ "callers": [{ "appID": "shop" }], "activities": [{ "name": "Pay", "requires": requires }] }] })
}

fn free() -> Value {
    json!({ "rules": [{ "callers": [{ "appID": "shop" }], "activities": [{ "name": "Pay" }] }] })
}

fn apply(rig: &Rig, version: u32, spec: &Value) {
    let metadata = json!({ "name": "pay", "namespace": "fuse", "resourceVersion": version.to_string() });
    rig.apply(KIND, &json!({ "metadata": metadata, "spec": spec }).to_string());
}

fn request() -> Request<pb::ListWorkflowAccessPolicyRequest> {
    Request::new(pb::ListWorkflowAccessPolicyRequest { namespace: "fuse".into() })
}

/// The one object of a list.
async fn listed(sidecar: &mut Sidecar, request: Request<pb::ListWorkflowAccessPolicyRequest>) -> Value {
    let policies = sidecar.list_workflow_access_policy(request).await.unwrap().into_inner().policies;
    assert_eq!(policies.len(), 1, "a sidecar without a policy allows everything");
    serde_json::from_slice(&policies[0]).unwrap()
}

#[tokio::test]
async fn a_grant_with_requires_reaches_only_sidecars_that_are_known_to_check_it() {
    let denies = json!({});
    for (tag, expected, withheld_from) in [
        ("1.19.0", gated(), None),
        ("1.20.2-mariner", gated(), None),
        ("1.18.9", denies.clone(), Some(SidecarVersion::V1_18)),
        ("latest", denies.clone(), Some(SidecarVersion::Unknown)),
    ] {
        let mut rig = Rig::synced().await;
        rig.unwatched_pod("caller", tag, HERE);
        rig.unwatched_pod("other", "1.19.0", "10.0.0.2");
        let mut sidecar = rig.sidecar("app");
        let mut stream = stream!(sidecar, workflow_access_policy_update, WorkflowAccessPolicyUpdateRequest);
        let mut next = async || {
            let event = timeout(DEADLINE, stream.message()).await.expect("it comes").unwrap().unwrap();
            serde_json::from_slice::<Value>(&event.policy).unwrap()["spec"].take()
        };
        for (version, spec) in [(1, gated()), (2, free()), (3, gated())] {
            apply(&rig, version, &spec);
        }
        assert_eq!([next().await, next().await, next().await], [expected.clone(), free(), expected.clone()], "{tag}");
        assert_eq!(listed(&mut sidecar, request()).await["spec"], expected, "{tag}");
        let reported = std::iter::from_fn(|| rig.reports.try_recv().ok()).map(|report| match report.problem {
            Some(ObjectProblem::Withheld { version, .. }) => version,
            other => panic!("{other:?}"),
        });
        assert_eq!(reported.collect::<Vec<_>>(), Vec::from_iter(withheld_from), "{tag}");
        rig.store.delete(KIND, &key("pay"));
        assert_eq!(next().await, denies);
    }
}

#[tokio::test]
async fn a_policy_can_suppress_the_report_of_a_withheld_grant_but_not_the_withholding() {
    let mut rig = Rig::synced().await;
    rig.unwatched_pod("caller", "1.18.9", HERE);
    apply(&rig, 1, &gated());
    let mut sidecar = rig.sidecar("app");
    for (words, is_reported) in [("DAPR1008, GrantWithheld", false), ("DAPR1008", true)] {
        let manifest = json!({ "metadata": { "annotations": { rules::SUPPRESS_ANNOTATION: words } } });
        rig.store.manifests.apply(KIND, key("pay"), Manifest::read(KIND, &manifest.to_string()));
        assert_eq!(listed(&mut sidecar, request()).await["spec"], json!({}));
        assert_eq!(rig.reports.try_recv().is_ok(), is_reported, "{words}");
    }
}

#[tokio::test]
async fn pods_are_read_once_for_a_connection_and_only_for_a_policy_with_several_forms() {
    let rig = Rig::synced().await;
    rig.unwatched_pod("caller", "1.19.0", HERE);
    let mut sidecar = rig.sidecar("app");
    for (version, spec, requests) in [(1, free(), 0), (2, gated(), 1), (3, gated(), 1)] {
        apply(&rig, version, &spec);
        assert_eq!(listed(&mut sidecar, request()).await["spec"], spec);
        assert_eq!(rig.api_server.asked().len(), requests);
    }
}

#[tokio::test]
async fn while_pods_cannot_be_read_a_new_sidecar_asks_again_and_a_running_one_keeps_what_it_has() {
    let rig = Rig::synced().await;
    rig.unwatched_pod("caller", "1.19.0", HERE);
    apply(&rig, 1, &gated());
    rig.api_server.fail(|_| Some(Fault::Status(500)));
    let (mut sidecar, mut starting) = (rig.sidecar("app"), request());
    starting.set_timeout(DEADLINE);
    assert_eq!(sidecar.list_workflow_access_policy(starting).await.unwrap_err().code(), tonic::Code::Unavailable);
    let undecodable = json!({ "creationTimestamp": "the pods of this app cannot be read from the API server" });
    assert_eq!(listed(&mut sidecar, request()).await["metadata"], undecodable);
    rig.api_server.heal();
    assert_eq!(listed(&mut sidecar, request()).await["spec"], gated());
}
