//! One owner for each Service: whatever happens in whatever order, it ends the same way, and
//! then nothing is written any more.

use operator::core::service::owners::{Action, Decision, Owners, Reading, ServiceKey, has_given_up};
use operator::core::service::{Mtls, Workload, WorkloadKey, WorkloadKind};
use proptest::prelude::*;
use proptest::sample::Index;
use serde_json::{Value, json};

const KINDS: [WorkloadKind; 3] = [WorkloadKind::Deployment, WorkloadKind::StatefulSet, WorkloadKind::Rollout];

fn cart() -> ServiceKey {
    ServiceKey { namespace: "shop".into(), name: "cart-dapr".into() }
}

fn workload(kind: WorkloadKind, name: &str, replicas: i64) -> Workload {
    Workload {
        key: WorkloadKey { kind, namespace: "shop".into(), name: name.into() },
        uid: format!("uid-{}-{name}", kind.name()),
        created: 0,
        is_deleted: false,
        replicas,
        selector: serde_json::from_value(json!({ "matchLabels": { "app": name } })).unwrap(),
        labels: [("app".to_owned(), name.to_owned())].into(),
        annotations: [("dapr.io/enabled", "true"), ("dapr.io/app-id", "cart")]
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
    }
}

fn deployment(name: &str, replicas: i64) -> Workload {
    workload(WorkloadKind::Deployment, name, replicas)
}

fn with(mut workload: Workload, key: &str, value: &str) -> Workload {
    workload.annotations.insert(key.to_owned(), value.to_owned());
    workload
}

/// Lists of all kinds, without any workload.
fn listed() -> Owners {
    let mut owners = Owners::new(&KINDS);
    for kind in KINDS {
        owners.reset(kind, Vec::new());
    }
    owners
}

fn apply(owners: &mut Owners, workload: Workload) {
    owners.apply(Reading::Whole(Box::new(workload)));
}

fn decide(owners: &Owners, present: Option<&Value>) -> Decision {
    owners.candidates(&cart()).decide(present, Mtls::On)
}

/// Decides once and carries the decision out. Returns whether the Service was written.
fn look(owners: &Owners, present: &mut Option<Value>) -> bool {
    match decide(owners, present.as_ref()).action {
        Action::Keep | Action::Orphaned(_) => false,
        Action::Create(service) | Action::Replace(service) => {
            *present = Some(service);
            true
        }
    }
}

fn owner(present: Option<&Value>) -> Option<&str> {
    present?["metadata"]["ownerReferences"][0]["name"].as_str()
}

#[test]
fn of_two_workloads_the_one_with_replicas_gets_the_service_and_the_other_is_named() {
    let mut owners = listed();
    apply(&mut owners, deployment("cart", 0));
    apply(&mut owners, deployment("cart-primary", 2));
    let decision = decide(&owners, None);
    assert_eq!(decision.owner.unwrap().key.name, "cart-primary");
    assert_eq!(decision.losers.iter().map(|loser| loser.key.name.as_str()).collect::<Vec<_>>(), ["cart"]);
    let Action::Create(service) = decision.action else { panic!("it is created") };
    assert_eq!(service["spec"]["selector"], json!({ "app": "cart-primary" }));
}

#[test]
fn the_owner_stays_while_it_has_replicas_whoever_comes_and_scales() {
    let (mut owners, mut present) = (listed(), None);
    apply(&mut owners, deployment("b", 1));
    look(&owners, &mut present);
    apply(&mut owners, deployment("a", 3));
    assert!(!look(&owners, &mut present));
    apply(&mut owners, deployment("b", 0));
    assert!(look(&owners, &mut present), "only a is running");
    assert_eq!(owner(present.as_ref()), Some("a"));
    apply(&mut owners, deployment("b", 5));
    assert!(!look(&owners, &mut present), "a owns it now");
    apply(&mut owners, deployment("b", 0));
    apply(&mut owners, deployment("a", 0));
    assert!(!look(&owners, &mut present), "nobody is running, so nobody is better");
    apply(&mut owners, with(deployment("a", 1), "dapr.io/enabled", "false"));
    assert!(look(&owners, &mut present));
    assert_eq!(owner(present.as_ref()), Some("b"));
}

#[test]
fn a_service_is_not_touched_before_the_workloads_of_its_owners_kind_are_known() {
    let mut present = None;
    let mut all = listed();
    apply(&mut all, workload(WorkloadKind::Rollout, "r", 1));
    look(&all, &mut present);

    let mut owners = Owners::new(&KINDS);
    owners.reset(WorkloadKind::Deployment, vec![Reading::Whole(Box::new(deployment("d", 1)))]);
    assert_eq!(decide(&owners, present.as_ref()).action, Action::Keep);
    let effects = owners.reset(WorkloadKind::Rollout, Vec::new());
    assert!(effects.reconcile.contains(&cart()), "all workloads are known now");
    assert!(matches!(decide(&owners, present.as_ref()).action, Action::Replace(_)));
}

#[test]
fn only_workloads_of_the_managed_kinds_count_as_owners_and_rollouts_only_with_the_flag() {
    let mut present = None;
    let mut all = listed();
    apply(&mut all, workload(WorkloadKind::Rollout, "r", 1));
    look(&all, &mut present);
    let mut owners = Owners::new(&KINDS[..2]);
    assert_eq!(decide(&owners, present.as_ref()).action, Action::Keep, "not ours to delete");
    owners.reset(WorkloadKind::Deployment, vec![Reading::Whole(Box::new(deployment("d", 1)))]);
    assert!(matches!(decide(&owners, present.as_ref()).action, Action::Replace(_)));
}

#[test]
fn only_a_service_the_operator_made_counts_as_orphaned() {
    let (mut owners, mut present) = (listed(), None);
    apply(&mut owners, deployment("a", 1));
    look(&owners, &mut present);
    let service = present.unwrap();
    owners.delete(&deployment("a", 1).key);
    let Action::Orphaned(orphan) = decide(&owners, Some(&service)).action else { panic!("it is orphaned") };
    assert_eq!((orphan.key, orphan.uid.as_str()), (deployment("a", 1).key, "uid-Deployment-a"));
    let not_ours: [fn(&mut Value); 4] = [
        |service| service["metadata"]["labels"] = json!({}),
        |service| service["metadata"]["annotations"]["dapr.io/app-id"] = json!("other"),
        |service| service["metadata"]["ownerReferences"][0]["kind"] = json!("CronJob"),
        |service| service["metadata"]["ownerReferences"] = json!([]),
    ];
    for change in not_ours {
        let mut service = service.clone();
        change(&mut service);
        assert_eq!(decide(&owners, Some(&service)).action, Action::Keep, "{service}");
    }
    assert_eq!(decide(&owners, None).action, Action::Keep);
}

#[test]
fn a_workload_gives_a_service_up_only_by_disabling_dapr_or_another_app_id() {
    let given_up = |workload: &Workload| has_given_up(workload, &cart());
    assert!(given_up(&with(deployment("a", 1), "dapr.io/enabled", "no")));
    assert!(given_up(&with(deployment("a", 1), "dapr.io/app-id", "basket")));
    assert!(!given_up(&deployment("a", 1)));
    assert!(!given_up(&with(deployment("a", 1), "dapr.io/app-id", "CART")), "it may mean this one");
    let deleted = Workload { is_deleted: true, ..with(deployment("a", 1), "dapr.io/enabled", "no") };
    assert!(!given_up(&deleted), "Kubernetes decides about what it owns");
}

#[test]
fn a_refused_workload_is_reported_once_and_again_only_when_the_reason_changes() {
    let mut owners = listed();
    let refused = |owners: &mut Owners, app_id: &str| {
        owners.apply(Reading::Whole(Box::new(with(deployment("a", 1), "dapr.io/app-id", app_id)))).refused.len()
    };
    assert_eq!(refused(&mut owners, "A"), 1);
    assert_eq!(refused(&mut owners, "A"), 0);
    assert_eq!(refused(&mut owners, "B"), 1);
    assert_eq!(refused(&mut owners, "a"), 0);
    assert_eq!(refused(&mut owners, "B"), 1);
}

#[test]
fn a_workload_that_cannot_be_read_keeps_its_claim() {
    let (mut owners, mut present) = (listed(), None);
    apply(&mut owners, deployment("a", 1));
    look(&owners, &mut present);
    let odd = || Reading::Unreadable { key: deployment("a", 1).key, uid: "u".into(), problem: "spec: odd".into() };
    assert_eq!(owners.apply(odd()).refused.len(), 1);
    assert!(!look(&owners, &mut present));
    owners.reset(WorkloadKind::Deployment, vec![odd()]);
    assert_eq!(decide(&owners, present.as_ref()).owner.unwrap().key.name, "a");
    owners.reset(WorkloadKind::Deployment, Vec::new());
    assert_eq!(decide(&owners, present.as_ref()).owner, None, "a real deletion deletes");
}

#[test]
fn a_change_of_status_causes_no_reconciliation() {
    let mut owners = listed();
    let effects =
        |owners: &mut Owners, replicas| owners.apply(Reading::Whole(Box::new(deployment("a", replicas)))).reconcile;
    assert_eq!(effects(&mut owners, 1).len(), 1);
    assert_eq!(effects(&mut owners, 1).len(), 0);
    assert_eq!(effects(&mut owners, 2).len(), 1);
}

/// An event in a cluster.
#[derive(Debug, Clone)]
enum Step {
    Apply(Workload),
    Delete(WorkloadKey),
    /// The objects of this kind are listed again.
    Relist(WorkloadKind),
    /// The operator reconciles the Service.
    Look,
    /// Another controller adds its own fields to the Service.
    Foreign,
}

fn any_workload() -> impl Strategy<Value = Workload> {
    (prop::sample::select(KINDS.to_vec()), 0..3usize, 0..3i64, 0..4u8, 0..3i64).prop_map(
        |(kind, name, replicas, variant, created)| {
            let workload = Workload { created, ..workload(kind, ["a", "b", "c"][name], replicas) };
            match variant {
                0 => with(workload, "dapr.io/enabled", "false"),
                1 => with(workload, "dapr.io/app-id", "other"),
                _ => workload,
            }
        },
    )
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => any_workload().prop_map(Step::Apply),
        1 => any_workload().prop_map(|workload| Step::Delete(workload.key)),
        1 => prop::sample::select(KINDS.to_vec()).prop_map(Step::Relist),
        3 => Just(Step::Look),
        1 => Just(Step::Foreign),
    ]
}

/// All workloads of the cluster.
type World = std::collections::BTreeMap<WorkloadKey, Workload>;

fn readings(world: &World, kind: WorkloadKind) -> Vec<Reading> {
    world.values().filter(|workload| workload.key.kind == kind).map(|w| Reading::Whole(Box::new(w.clone()))).collect()
}

fn play(steps: &[Step]) -> (World, Owners, Option<Value>) {
    let (mut world, mut owners, mut present) = (World::new(), listed(), None::<Value>);
    for step in steps {
        match step.clone() {
            Step::Apply(workload) => {
                world.insert(workload.key.clone(), workload.clone());
                apply(&mut owners, workload);
            }
            Step::Delete(key) => {
                world.remove(&key);
                owners.delete(&key);
            }
            Step::Relist(kind) => {
                owners.reset(kind, readings(&world, kind));
            }
            Step::Look => {
                look(&owners, &mut present);
            }
            Step::Foreign => {
                if let Some(service) = &mut present {
                    service["metadata"]["labels"]["theirs"] = json!("x");
                    service["spec"]["ipFamilies"] = json!(["IPv6"]);
                }
            }
        }
    }
    (world, owners, present)
}

fn wants_cart(workload: &Workload) -> bool {
    !has_given_up(workload, &cart())
}

proptest! {
    #[test]
    fn one_look_settles_and_the_next_changes_nothing(steps in prop::collection::vec(any_step(), 1..40)) {
        let (world, owners, mut present) = play(&steps);
        look(&owners, &mut present);
        let settled = present.clone();
        prop_assert!(!look(&owners, &mut present), "a second look writes");
        prop_assert_eq!(&present, &settled);
        let decision = decide(&owners, present.as_ref());
        let asking: Vec<&Workload> = world.values().filter(|workload| wants_cart(workload)).collect();
        match decision.owner {
            None => prop_assert!(asking.is_empty(), "{:?} get nothing", asking),
            Some(winner) => {
                prop_assert!(asking.contains(&&winner));
                prop_assert_eq!(owner(present.as_ref()), Some(winner.key.name.as_str()));
                prop_assert!(winner.replicas > 0 || asking.iter().all(|workload| workload.replicas == 0));
                prop_assert_eq!(decision.losers.len(), asking.len() - 1);
            }
        }
    }

    #[test]
    fn any_order_of_events_comes_to_the_same_owner(
        workloads in prop::collection::vec(any_workload(), 1..8),
        swaps in prop::collection::vec((any::<Index>(), any::<Index>()), 0..8),
        sitting in prop::option::of(any_workload()),
    ) {
        let world: World = workloads.into_iter().map(|workload| (workload.key.clone(), workload)).collect();
        let present = sitting.and_then(|workload| {
            let mut owners = listed();
            let mut present = None;
            apply(&mut owners, workload);
            look(&owners, &mut present);
            present
        });
        let mut order: Vec<Workload> = world.values().cloned().collect();
        let decided = |order: &[Workload]| {
            let mut owners = listed();
            for workload in order {
                apply(&mut owners, workload.clone());
            }
            decide(&owners, present.as_ref()).owner
        };
        let first = decided(&order);
        for (a, b) in swaps {
            let (a, b) = (a.index(order.len()), b.index(order.len()));
            order.swap(a, b);
        }
        prop_assert_eq!(decided(&order), first);
    }

    #[test]
    fn the_owner_changes_only_with_a_reason(
        steps in prop::collection::vec(any_step(), 1..20),
        next in any_workload(),
    ) {
        let (mut world, mut owners, mut present) = play(&steps);
        look(&owners, &mut present);
        let Some(before) = decide(&owners, present.as_ref()).owner else { return Ok(()) };
        world.insert(next.key.clone(), next.clone());
        apply(&mut owners, next);
        let after = decide(&owners, present.as_ref()).owner;
        let old = world.get(&before.key).filter(|workload| wants_cart(workload));
        if let Some(old) = old && (old.replicas > 0 || world.values().filter(|workload| wants_cart(workload)).all(|w| w.replicas == 0)) {
            prop_assert_eq!(after.unwrap().key, before.key);
        }
    }
}
