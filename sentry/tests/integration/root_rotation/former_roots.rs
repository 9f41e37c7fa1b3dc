//! What a rotation leaves for signed workflows, and for those who have only a copy of the old root.

use sentry::core::bundle::snapshot::StoredRotation;

use super::*;

const NO_POD: PodCount = PodCount::Known(0);

fn own() -> Snapshot {
    snapshot(&generate_ca(&sentry_id(), lifetimes(), unix_now()).unwrap())
}

fn signing(before: &Snapshot, now: i64, trigger: Trigger) -> Snapshot {
    written(look(&begun(before, now, trigger), now + SETTLE, NO_POD)).0
}

#[test]
fn automatic_rotations_keep_the_way_to_the_old_root_until_its_end_and_the_root_until_a_command() {
    let (mut before, mut now, mut signatures) = (own(), unix_now(), Vec::new());
    let foreign = Ca::new(&rcgen::PKCS_ED25519).root_pem;
    before.anchors.extend_from_slice(foreign.as_bytes());
    for _year in 0..10 {
        let end = load(&before, now).chain_not_after();
        signatures.push((issue(&load(&before, now), now), now));
        assert_eq!(look(&before, end - 90 * DAY, NO_POD).step, Step::Begin(Trigger::Expiry));
        let sign = signing(&before, end - 90 * DAY, Trigger::Expiry);
        let last = look(&sign, end, NO_POD);
        assert_eq!((last.step, last.needed_until), (Step::Stay, None));
        assert!(verifies(&before.anchors, &issue(&load(&sign, end), end), end));
        now = end + 1;
        let (kept, change) = written(look(&sign, now, NO_POD));
        assert_eq!((change, certificates(&kept.chain).len()), (Change::Kept { left: NO_POD }, 1));
        assert!(verifies(&kept.anchors, &issue(&load(&kept, now), now), now));
        // daprd verifies at the time of the signature.
        assert!(signatures.iter().all(|(leaf, then)| verifies(&kept.anchors, leaf, *then)));
        before = kept;
    }
    let (retired, change) = written(look(&command(&before, "retire"), now, NO_POD));
    let rest = StoredRotation { removed_roots: Vec::new(), ..retired.rotation.clone() };
    assert_eq!((change, rest), (Change::FormerRetired, StoredRotation::default()));
    assert_eq!(wanted_copy(&retired).retired_roots.unwrap().split(',').count(), 10);
    assert_eq!(certificates(&retired.anchors)[1..], certificates(foreign.as_bytes()));
    assert!(verifies(&retired.anchors, &issue(&load(&retired, now), now), now));
}

#[test]
fn retire_ends_an_automatic_rotation_and_spares_an_old_ca_that_was_restored() {
    let (before, now) = (own(), unix_now());
    let sign = signing(&before, now, Trigger::Expiry);
    let (retired, _) = written(look(&command(&sign, "retire"), now + SETTLE, NO_POD));
    assert_eq!(certificates(&retired.anchors).len(), 1);

    let (kept, _) = written(look(&sign, now + 366 * DAY, NO_POD));
    let restored = Snapshot { rotation: kept.rotation, ..before };
    let (next, change) = written(look(&command(&restored, "retire"), now, NO_POD));
    assert!(matches!(change, Change::Refused(_)) && next == restored, "{change:?}");
}

#[test]
fn a_rotation_of_the_former_release_is_automatic_if_it_could_have_been() {
    let before = own();
    let end = load(&before, unix_now()).chain_not_after();
    for (days_left, stays) in [(90, true), (91, false)] {
        let mut sign = signing(&before, end - days_left * DAY, Trigger::Command);
        let mut state: serde_json::Map<_, _> = serde_json::from_slice(&sign.rotation.state).unwrap();
        state.remove("trigger").unwrap();
        sign.rotation.state = serde_json::to_vec(&state).unwrap();
        assert_eq!(look(&sign, end - DAY, NO_POD).step == Step::Stay, stays, "{days_left}");
    }
}

#[test]
fn a_root_is_published_as_retired_only_by_the_command_even_if_that_comes_after_the_rotation() {
    let (before, now) = (own(), unix_now() + 2 * TTL);
    let (ended, _) = written(look(&signing(&before, unix_now(), Trigger::Command), now, NO_POD));
    let (retired, _) = written(look(&command(&ended, "retire"), now, NO_POD));
    let restored = Snapshot { rotation: retired.rotation.clone(), ..before.clone() };
    let key = before.lineage().unwrap().root().key_digest();
    assert_eq!([&ended, &retired, &restored].map(|it| wanted_copy(it).retired_roots), [None, Some(key), None]);
}
