//! Issuers from an external authority: renewals, failures, and moves between roots, on a clock that the tests set.

mod life;
mod openbao;
mod site;

use rcgen::{BasicConstraints, CertificateParams, GeneralSubtree, IsCa, NameConstraints};
use sentry::args::Args;
use sentry::core::authority::issuer_record::IssuerRecord;
use sentry::core::external::valid_since;
use sentry::core::rotation::{self, Change, Phase, Settings, Step, Trigger};

use crate::support::{Ca, certificates};
use site::{Answer, DAY, EXTERNAL, SETTLE, Site, at};

const BUILT_IN: Settings = Settings { is_external: false, ..EXTERNAL };

async fn phase(site: &Site) -> Option<Phase> {
    rotation::phase(&site.stored().await)
}

async fn failure(site: &Site) -> String {
    IssuerRecord::of(&site.stored().await).failure.map(|failure| failure.to_string()).unwrap_or_default()
}

/// Goes from the phase Announce to the phase Sign.
async fn begin_to_sign(site: &Site, settings: Settings) -> Step {
    assert_eq!(phase(site).await, Some(Phase::Announce));
    site.pass(SETTLE + 1);
    site.rotate(settings, 1, false).await.step
}

/// Ends a rotation after all pods were restarted.
async fn finish(site: &Site, settings: Settings, has_signed_histories: bool) {
    site.pass(2 * DAY);
    site.rotate(settings, 0, has_signed_histories).await;
    assert_eq!(phase(site).await, None);
}

#[tokio::test]
async fn replicas_renew_once_after_a_third_of_the_time_with_a_new_key() {
    let (site, pki, one) = Site::external().await;
    let (two, first) = (site.replica(&pki, &[]), site.stored().await);
    assert_eq!((first.anchors.as_slice(), certificates(&first.chain).len()), (pki.root.as_bytes(), 2));
    site.pass(29 * DAY);
    tokio::join!(one.issuer.check(), two.issuer.check());
    assert_eq!((pki.requests(), &site.stored().await), (1, &first));
    site.pass(2 * DAY);
    // Both have read before either writes.
    let [seen_by_one, seen_by_two] = [site.store.read().await.unwrap(), site.store.read().await.unwrap()];
    one.issuer.attempt(seen_by_one).await.unwrap();
    two.issuer.attempt(seen_by_two).await.unwrap();
    two.issuer.check().await;
    let second = site.stored().await;
    assert_eq!((pki.requests(), &second.anchors), (2, &first.anchors));
    assert!(second.key != first.key && second.rotation.requested_key.is_empty());
    assert!(site.is_trusted_by(&pki.root).await);
}

#[tokio::test]
async fn an_intermediate_that_ends_before_the_issuer_brings_the_renewal_forward() {
    let site = Site::empty();
    let pki = site.pki_until("short", site.now() + 30 * DAY);
    let replica = site.replica(&pki, &[]);
    replica.issuer.attempt(site.store.read().await.unwrap()).await.unwrap();
    site.pass(11 * DAY);
    replica.issuer.check().await;
    assert_eq!(pki.requests(), 2);
}

fn permit_only(params: &mut CertificateParams, domain: &str) {
    let permitted_subtrees = vec![GeneralSubtree::DnsName(domain.into())];
    params.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
}

#[tokio::test]
async fn a_wrong_answer_leaves_the_stored_issuer() {
    let (site, pki, replica) = Site::external().await;
    let first = site.stored().await.x509();
    for (answer, why) in [
        (Answer::Text("<html>".into()), "no certificates found"),
        (Answer::Text(String::from_utf8(first.chain.clone()).unwrap()), "has the key of the request"),
        (Answer::Signed(|it| it.is_ca = IsCa::ExplicitNoCa), "lacks CA:TRUE"),
        (Answer::Signed(|it| it.not_before = it.not_after), "not yet valid"),
        (Answer::Signed(|it| it.not_after = at(it.not_before.unix_timestamp() + 3700)), "its chain expires in"),
        (Answer::Signed(|it| permit_only(it, "dapr-system.svc")), "must permit the DNS name dapr-scheduler-server-0."),
    ] {
        *pki.answer.lock() = answer;
        site.command("renew").await;
        replica.issuer.check().await;
        assert!(failure(&site).await.contains(why), "{why}: {}", failure(&site).await);
        assert_eq!((replica.problem().as_deref(), &site.stored().await.x509()), (Some("wrong_chain"), &first));
    }
    let stranger = site.replica(&site.pki("stranger"), &[&format!("--external-trust-anchors={}", pki.root)]);
    stranger.issuer.check().await;
    assert!(failure(&site).await.contains("O=stranger, CN=Wurzel für Dapr\", which is none of the pinned"));
    assert_eq!(site.stored().await.x509(), first);
}

#[tokio::test(start_paused = true)]
async fn an_authority_that_is_slow_or_down_is_asked_again_after_a_pause() {
    let (site, pki, replica) = Site::external().await;
    *pki.answer.lock() = Answer::Silence;
    site.pass(31 * DAY);
    replica.issuer.check().await;
    assert_eq!(failure(&site).await, "the authority did not answer within 30s");
    *pki.answer.lock() = Answer::Down;
    site.pass(60);
    replica.issuer.check().await;
    replica.issuer.check().await;
    assert_eq!((pki.requests(), replica.problem().as_deref()), (3, Some("unavailable")));
    assert!(site.is_trusted_by(&pki.root).await);
    *pki.answer.lock() = Answer::Signed(|_| {});
    site.pass(60);
    replica.issuer.check().await;
    assert_eq!((pki.requests(), replica.problem()), (4, None));
}

#[tokio::test]
async fn an_issuer_that_is_not_dated_back_waits_for_the_allowed_clock_skew() {
    let (site, pki, replica) = Site::external().await;
    let (stored, now) = (site.stored().await, site.now());
    let end = IssuerRecord::renewal_in(&stored).unwrap().end;
    assert_eq!([now, end - 600, end + 1].map(|now| now - valid_since(&stored, 900, now)), [900, 60, 3]);
    *pki.answer.lock() = Answer::TooFresh(900);
    site.pass(31 * DAY);
    replica.issuer.check().await;
    site.pass(800);
    replica.issuer.check().await;
    assert_eq!((pki.requests(), replica.problem()), (2, None));
    assert!(IssuerRecord::renewal_in(&site.stored().await).unwrap().due > site.now(), "the renewal counts as overdue");
    *pki.answer.lock() = Answer::TooFresh(DAY);
    site.pass(200);
    replica.issuer.check().await;
    assert_eq!(replica.problem().as_deref(), Some("wrong_chain"), "the authority's clock is wrong");
}

#[tokio::test]
async fn the_claim_of_a_replica_that_has_crashed_runs_out() {
    let (site, pki, one) = Site::external().await;
    *pki.answer.lock() = Answer::Silence;
    site.pass(31 * DAY);
    let asks = testkit::wait_until("it asks", crate::support::process::PATIENCE, || async {
        (pki.requests() == 2).then_some(())
    });
    tokio::select! {
        () = one.issuer.check() => panic!("the authority is silent"),
        () = asks => {}
    }
    *pki.answer.lock() = Answer::Signed(|_| {});
    let (two, requested) = (site.replica(&pki, &[]), site.stored().await.rotation.requested_key);
    two.issuer.check().await;
    assert_eq!(pki.requests(), 2);
    site.pass(60);
    two.issuer.check().await;
    assert_eq!((pki.requests(), site.stored().await.key), (3, requested));
}

#[tokio::test]
async fn an_expired_issuer_is_replaced_below_the_same_root_only() {
    let (site, pki, replica) = Site::external().await;
    site.pass(100 * DAY);
    let other = site.pki("other");
    let moving = site.replica(&other, &[]);
    moving.issuer.check().await;
    assert_eq!((other.requests(), moving.problem().as_deref()), (0, Some("unbridgeable")));
    replica.issuer.check().await;
    assert!(site.is_trusted_by(&pki.root).await);
    site.pass(100 * DAY);
    site.replica(&other, &["--external-allow-outage"]).issuer.check().await;
    assert!(site.is_trusted_by(&other.root).await);
    assert_eq!(site.stored().await.anchors, [other.root.as_bytes(), pki.root.as_bytes()].concat());
}

#[tokio::test]
async fn an_invalid_bundle_is_never_overwritten() {
    let site = Site::built_in().await;
    site.edit(|next| next.key = Ca::new(&rcgen::PKCS_ED25519).issuer_key_pem.into()).await;
    let (pki, before) = (site.pki("root"), site.stored().await);
    site.replica(&pki, &["--external-allow-outage"]).issuer.check().await;
    assert_eq!((pki.requests(), site.stored().await), (0, before));
}

#[tokio::test]
async fn peers_with_either_root_accept_each_other_in_a_move_to_an_authority_to_another_and_back() {
    let site = Site::built_in().await;
    let mut old = site.stored().await.anchors;
    for pki in [site.pki("first"), site.pki("second")] {
        let replica = site.replica(&pki, &[]);
        replica.issuer.check().await;
        replica.issuer.check().await;
        assert!(pki.requests() == 1 && site.is_trusted_by(&old).await && !site.is_trusted_by(&pki.root).await);
        assert!(matches!(begin_to_sign(&site, EXTERNAL).await, Step::Write(_, Change::Signing)));
        site.pass(31 * DAY);
        replica.issuer.check().await;
        assert_eq!(site.rotate(EXTERNAL, 1, false).await.phase, Some(Phase::Sign), "a renewal does not end the move");
        assert!(pki.requests() == 2 && site.is_trusted_by(&old).await && site.is_trusted_by(&pki.root).await);
        finish(&site, EXTERNAL, false).await;
        let stored = site.stored().await;
        assert_eq!((stored.anchors.as_slice(), certificates(&stored.chain).len()), (pki.root.as_bytes(), 2));
        assert_eq!(site.rotate(EXTERNAL, 0, false).await.blocked, None);
        old = stored.anchors;
    }
    assert_eq!(site.rotate(BUILT_IN, 0, false).await.step, Step::Begin(Trigger::Move));
    begin_to_sign(&site, BUILT_IN).await;
    assert!(site.is_trusted_by(&old).await);
    finish(&site, BUILT_IN, false).await;
    assert!(!site.is_trusted_by(&old).await && IssuerRecord::renewal_in(&site.stored().await).is_none());
    assert_eq!(site.rotate(BUILT_IN, 0, false).await.step, Step::Stay);
}

#[tokio::test]
async fn the_root_of_signed_workflows_outlives_a_move_renewals_and_a_cancelled_move_back() {
    let (site, first, to_first) = Site::external().await;
    let second = site.pki("second");
    let to_second = site.replica(&second, &[]);
    to_second.issuer.check().await;
    begin_to_sign(&site, EXTERNAL).await;
    finish(&site, EXTERNAL, true).await;
    site.pass(31 * DAY);
    to_second.issuer.check().await;
    to_first.issuer.check().await;
    assert_eq!((second.requests(), phase(&site).await), (2, Some(Phase::Announce)));
    site.command("cancel").await;
    site.rotate(EXTERNAL, 0, true).await;
    assert_eq!(site.stored().await.anchors, [first.root.as_bytes(), second.root.as_bytes()].concat());
    site.command("retire").await;
    site.rotate(EXTERNAL, 0, true).await;
    let stored = site.stored().await;
    assert!(stored.anchors == second.root.as_bytes() && IssuerRecord::renewal_in(&stored).is_some());
}

#[tokio::test]
async fn a_move_that_cannot_be_bridged_waits_for_all_pods_unless_the_outage_is_allowed() {
    // With 2, the intermediate of the new root is one too many, which only the answer shows.
    for path_length in [0, 2] {
        let site = Site::constrained(path_length).await;
        let (pki, old) = (site.pki("new"), site.stored().await);
        let replica = site.replica(&pki, &[]);
        for _ in 0..4 {
            site.pass(31 * DAY);
            replica.issuer.check().await;
            assert_eq!(begin_to_sign(&site, EXTERNAL).await, Step::Stay);
        }
        replica.issuer.check().await;
        assert_eq!((pki.requests(), replica.problem().as_deref()), (4, Some("unbridgeable")));
        let state: serde_json::Value = serde_json::from_slice(&site.stored().await.rotation.state).unwrap();
        assert_eq!(state["since"], old.lineage().unwrap().end() - DAY, "earlier releases go on ten minutes after it");
        let allowing = Settings { allows_outage: true, ..EXTERNAL };
        assert!(matches!(begin_to_sign(&site, allowing).await, Step::Write(_, Change::SigningUnbridged)));
        assert!(site.is_trusted_by(&pki.root).await && !site.is_trusted_by(&old.anchors).await);
        assert!(site.rotate(EXTERNAL, 1, false).await.breaks_at.is_some_and(|at| at <= site.now()));
    }
}

#[tokio::test]
async fn a_move_whose_values_are_restored_in_its_phase_announce_is_taken_back() {
    let (site, pki, _replica) = Site::external().await;
    site.pass(SETTLE + 1);
    site.rotate(BUILT_IN, 0, false).await;
    assert_eq!(site.rotate(EXTERNAL, 1, false).await.step, Step::Stay, "this may be an old replica in a rollout");
    assert!(matches!(begin_to_sign(&site, EXTERNAL).await, Step::Write(_, Change::TakenBack)));
    assert_eq!(site.stored().await.anchors, pki.root.as_bytes());
}

#[tokio::test]
async fn a_rollback_in_the_phase_sign_gives_old_pods_half_of_the_issuers_time_and_keeps_their_root() {
    let site = Site::built_in().await;
    let first = certificates(&site.stored().await.anchors).remove(0);
    site.replica(&site.pki("new"), &[]).issuer.check().await;
    begin_to_sign(&site, EXTERNAL).await;
    let Step::Write(_, Change::GivesWayAt(end)) = site.rotate(BUILT_IN, 1, false).await.step else { panic!("no end") };
    site.pass(44 * DAY);
    let plan = site.rotate(BUILT_IN, 1, false).await;
    assert_eq!((plan.step, plan.breaks_at), (Step::Stay, Some(end)));
    assert_eq!(rotation::old_root_end(&site.stored().await), Some(end));
    site.pass(DAY);
    site.rotate(BUILT_IN, 1, false).await;
    assert_eq!(site.rotate(BUILT_IN, 1, false).await.step, Step::Begin(Trigger::Move));
    assert!(certificates(&site.stored().await.anchors).contains(&first));
}

#[tokio::test]
async fn the_move_back_needs_room_below_the_issuer_too() {
    let (site, pki, replica) = Site::external().await;
    *pki.answer.lock() = Answer::Signed(|it| it.is_ca = IsCa::Ca(BasicConstraints::Constrained(0)));
    site.command("renew").await;
    assert_eq!(site.rotate(EXTERNAL, 0, false).await.step, Step::Stay, "the command is not for the rotation");
    replica.issuer.check().await;
    let allowing = Settings { allows_outage: true, ..BUILT_IN };
    assert_eq!(site.rotate(allowing, 0, false).await.step, Step::Stay, "this may be an old replica in a rollout");
    site.pass(SETTLE + 1);
    site.rotate(BUILT_IN, 0, false).await;
    assert_eq!(begin_to_sign(&site, BUILT_IN).await, Step::Stay, "a pod lacks the new root");
    assert!(matches!(begin_to_sign(&site, allowing).await, Step::Write(_, Change::SigningUnbridged)));
}

#[tokio::test]
async fn a_move_waits_for_an_automatic_rotation_which_then_ends_early_and_keeps_its_root() {
    let site = Site::built_in().await;
    site.pass(300 * DAY);
    site.rotate(BUILT_IN, 0, false).await;
    begin_to_sign(&site, BUILT_IN).await;
    let pki = site.pki("new");
    let replica = site.replica(&pki, &[]);
    replica.issuer.check().await;
    assert_eq!((pki.requests(), replica.problem().as_deref()), (0, Some("rotation_in_progress")));
    finish(&site, EXTERNAL, false).await;
    replica.issuer.check().await;
    assert_eq!((phase(&site).await, replica.problem()), (Some(Phase::Announce), None));
    assert_eq!(certificates(&site.stored().await.anchors).len(), 3);
}

#[tokio::test]
async fn an_issuer_of_the_user_below_the_pinned_root_is_replaced_without_a_move() {
    let (site, pki, replica) = Site::external().await;
    site.edit(|next| next.rotation.external.clear()).await;
    replica.issuer.check().await;
    assert_eq!((pki.requests(), phase(&site).await), (2, None));
    site.command("start").await;
    assert!(matches!(site.rotate(EXTERNAL, 0, false).await.step, Step::Write(_, Change::Refused(_))));
}

#[test]
fn wrong_flags_are_refused_by_name() {
    let ca = Ca::new(&rcgen::PKCS_ED25519);
    let anchors = format!("--external-trust-anchors={}", ca.root_pem);
    for (flag, why) in [
        ("--openbao-address=", "neither --openbao-address nor --cert-manager-issuer-name is"),
        ("--openbao-address=bao:8200", "--openbao-address is invalid"),
        ("--openbao-address=https://me:secret@bao", "--openbao-address is invalid"),
        ("--cert-manager-issuer-name=root", "allowed is one of them"),
        ("--external-trust-anchors=", "no certificates found"),
        (&format!("--external-trust-anchors={}", ca.chain_pem), "not self-signed"),
        ("--external-issuer-lifetime=90d", "--external-issuer-lifetime is \"90d\""),
        ("--external-issuer-lifetime=29m", "three times --root-rotation-settle"),
        ("--openbao-pki-mount=a/../sys", "--openbao-pki-mount is \"a/../sys\""),
        ("--openbao-namespace=a\nb", "--openbao-namespace is"),
    ] {
        let args: Args =
            runtime::args::try_parse("sentry", &[&anchors, "--openbao-address=https://bao", flag]).unwrap();
        let error = args.into_config(None).unwrap_err().to_string();
        assert!(error.contains(why) && !error.contains("secret"), "{flag}: {error}");
    }
}
