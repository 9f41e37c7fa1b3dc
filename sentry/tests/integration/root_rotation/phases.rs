//! When a rotation begins, goes on and ends, and whom workloads can verify in each phase.

use super::*;

#[test]
fn workloads_with_the_old_or_the_new_anchor_verify_each_other_in_every_phase() {
    let olds = [
        generate_ca(&sentry_id(), lifetimes(), unix_now()).unwrap(),
        Ca::new(&rcgen::PKCS_ED25519).stored(),
        Ca::new(&rcgen::PKCS_ECDSA_P256_SHA256).stored(),
        Ca::new(&rcgen::PKCS_ECDSA_P384_SHA384).stored(),
        Ca::new(&rcgen::PKCS_RSA_SHA256).stored(),
        Ca::with_intermediate().stored(),
    ];
    for stored in olds {
        let now = unix_now();
        let before = snapshot(&stored);
        let old_leaf = issue(&load(&before, now), now);
        let asked = look(&command(&before, "start"), now, PodCount::Known(0));
        assert_eq!(asked.step, Step::Begin(Trigger::Command));

        let announce = announced(&before, now);
        assert_eq!(certificates(&announce.anchors).len(), 2);
        let announced_leaf = issue(&load(&announce, now), now);
        for anchors in [&before.anchors, &announce.anchors] {
            assert!(verifies(anchors, &old_leaf, now) && verifies(anchors, &announced_leaf, now));
        }
        assert_eq!(look(&announce, now + SETTLE - 1, PodCount::Known(1)).step, Step::Stay);

        let now = now + SETTLE;
        let (sign, change) = written(look(&announce, now, PodCount::Known(1)));
        assert_eq!((change, &sign.anchors), (Change::Signing, &announce.anchors));
        assert!(sign.rotation.next_key.is_empty());
        let [old_type, new_type] = [&before, &sign].map(|snapshot| load(snapshot, now).key().public().key_type());
        assert_eq!(new_type, old_type);
        let new_leaf = issue(&load(&sign, now), now);
        let new_root = support::certificates(&sign.anchors).remove(0);
        let new_only = sentry::core::keys::pem_block("CERTIFICATE", new_root).into_bytes();
        assert!(verifies(&before.anchors, &new_leaf, now), "old anchor and new leaf");
        assert!(verifies(&sign.anchors, &new_leaf, now) && verifies(&new_only, &new_leaf, now));
        assert!(verifies(&sign.anchors, &old_leaf, now));
        assert!(!verifies(&new_only, &old_leaf, now), "the old root must stay until the last old leaf has ended");

        let leaves_end = now + TTL + SETTLE;
        assert_eq!(look(&sign, leaves_end, PodCount::Known(0)).step, Step::Stay);
        assert_eq!(look(&sign, leaves_end + 1, PodCount::Known(1)).step, Step::Stay);
        assert_eq!(look(&sign, leaves_end + 1, PodCount::Unknown).step, Step::Stay);
        let (retired, change) = written(look(&sign, leaves_end + 1, PodCount::Known(0)));
        assert_eq!(change, Change::Retired { left: PodCount::Known(0), forced: false });
        assert_eq!(retired.anchors, new_only);
        let last_leaf = issue(&load(&retired, leaves_end + 1), leaves_end + 1);
        assert_eq!(last_leaf.chain.len(), 2, "leaf and issuer, as with a new CA");
        assert!(verifies(&new_only, &last_leaf, leaves_end + 1) && verifies(&sign.anchors, &last_leaf, leaves_end + 1));
        assert_eq!(look(&retired, leaves_end + 2, PodCount::Known(0)).step, Step::Stay);
    }
}

/// For some pods only the time is known at which they read the anchors. The new root had reached all of them only when
/// the phase `sign` began.
#[test]
fn anchors_read_before_the_phase_sign_may_lack_the_new_root() {
    let before = snapshot(&Ca::new(&rcgen::PKCS_ED25519).stored());
    let announce = announced(&before, unix_now());
    let new = CertificateId::all_of(&announce.anchors)[0];
    let root = look(&announce, unix_now(), PodCount::Known(0)).root;
    assert_eq!(root, Some(NewRoot { id: new, published: None }));
    let signs_since = unix_now() + SETTLE + 7;
    let (sign, _) = written(look(&announce, signs_since, PodCount::Known(1)));
    let root = look(&sign, signs_since + DAY, PodCount::Known(1)).root;
    assert_eq!(root, Some(NewRoot { id: new, published: Some(signs_since) }));
}

#[test]
fn only_a_ca_that_sentry_created_is_replaced_before_its_end() {
    let own = snapshot(&generate_ca(&sentry_id(), lifetimes(), unix_now()).unwrap());
    let end = load(&own, unix_now()).chain_not_after();
    assert_eq!(look(&own, end - 90 * DAY - 1, PodCount::Known(0)).step, Step::Stay);
    assert_eq!(look(&own, end - 90 * DAY, PodCount::Known(0)).step, Step::Begin(Trigger::Expiry));
    let never = Settings { before: 0, ..SETTINGS };
    let bundle = load(&own, end);
    let view = View { settings: never, ..view(&own, &bundle, end) };
    assert_eq!(plan(view, |_| PodCount::Known(0)).step, Step::Stay);

    let from_helm = Snapshot { managed_by_others: true, ..own.clone() };
    let blocked = look(&from_helm, end - 90 * DAY, PodCount::Known(0));
    assert_eq!((blocked.step, blocked.blocked), (Step::Stay, Some(Blocked::UserCa)));

    let users = snapshot(&Ca::new(&rcgen::PKCS_ED25519).stored());
    let end = load(&users, unix_now()).chain_not_after();
    let theirs = load(&users, unix_now());
    let near_end = |days| View { bundle: &theirs, now: end - days * DAY, ..view }.near_end_of_users_ca();
    assert_eq!([near_end(31), near_end(30), view.near_end_of_users_ca()], [None, Some(end), None]);
    let blocked = look(&users, end - DAY, PodCount::Known(0));
    assert_eq!((blocked.step, blocked.blocked), (Step::Stay, Some(Blocked::UserCa)));
}

/// Otherwise a CA that lives shorter than `before` would be replaced again and again.
#[test]
fn a_short_lived_ca_is_replaced_when_a_third_of_its_life_is_left() {
    let now = unix_now();
    let at = |seconds| time::OffsetDateTime::from_unix_timestamp(now + seconds).unwrap();
    let ca = Ca::with(&rcgen::PKCS_ED25519, |which, params| {
        (params.not_before, params.not_after) = (at(-DAY), at(29 * DAY));
        if which == 1 {
            params.distinguished_name = support::authority(CLUSTER_SENTRY).distinguished_name;
        }
    });
    let own = snapshot(&ca.stored());
    assert_eq!(look(&own, now + 19 * DAY - 1, PodCount::Known(0)).step, Step::Stay);
    assert_eq!(look(&own, now + 19 * DAY, PodCount::Known(0)).step, Step::Begin(Trigger::Expiry));
}

#[test]
fn the_new_issuer_signs_before_the_old_ca_ends_however_late_the_rotation_began() {
    let before = snapshot(&generate_ca(&sentry_id(), lifetimes(), unix_now()).unwrap());
    let end = load(&before, unix_now()).chain_not_after();
    let announce = announced(&before, end - SETTLE - 60);
    assert_eq!(look(&announce, end - SETTLE - 1, PodCount::Known(0)).step, Step::Stay);
    let (sign, change) = written(look(&announce, end - SETTLE, PodCount::Known(0)));
    assert_eq!(change, Change::Signing);
    assert!(verifies(&announce.anchors, &issue(&load(&sign, end), end), end + DAY));
}

#[test]
fn a_path_length_below_two_blocks_a_rotation() {
    let with_length = |length: u8| {
        let ca = Ca::with(&rcgen::PKCS_ED25519, |which, params| {
            if which == 1 {
                params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Constrained(length));
            }
        });
        snapshot(&ca.stored())
    };
    for length in [0, 1] {
        let tight = with_length(length);
        let (left, change) = written(look(&command(&tight, "start"), unix_now(), PodCount::Known(0)));
        assert!(matches!(change, Change::Refused(_)), "{change:?}");
        assert_eq!(left, tight, "the command is removed, the bundle unchanged");
        let near_end = look(&tight, load(&tight, unix_now()).chain_not_after() - DAY, PodCount::Known(0));
        assert_eq!((near_end.step, near_end.blocked), (Step::Stay, Some(Blocked::PathLength)));
        // The reason: the old anchor does not lead to the new issuer.
        let sign = written(look(&announced(&tight, unix_now()), unix_now() + SETTLE, PodCount::Known(0))).0;
        assert!(!verifies(&tight.anchors, &issue(&load(&sign, unix_now()), unix_now()), unix_now()));
    }
    let wide = with_length(2);
    let plan = look(&command(&wide, "start"), unix_now(), PodCount::Known(0));
    assert_eq!(plan.step, Step::Begin(Trigger::Command));
    let sign = written(look(&announced(&wide, unix_now()), unix_now() + SETTLE, PodCount::Known(0))).0;
    assert!(verifies(&wide.anchors, &issue(&load(&sign, unix_now()), unix_now()), unix_now()));
}

#[test]
fn pods_with_only_the_old_root_keep_it_until_its_end_or_a_command() {
    let now = unix_now();
    let before = snapshot(&generate_ca(&sentry_id(), lifetimes(), unix_now()).unwrap());
    let end = load(&before, now).chain_not_after();
    let (sign, _) = written(look(&announced(&before, now), now + SETTLE, PodCount::Known(3)));
    for left in [PodCount::Known(3), PodCount::Unknown] {
        let early = look(&sign, end - 15 * DAY, left);
        assert_eq!((&early.step, early.breaks_at), (&Step::Stay, None));
        let warned = look(&sign, end - 14 * DAY, left);
        assert_eq!((&warned.step, warned.breaks_at), (&Step::Stay, Some(end)));
        assert_eq!(look(&sign, end, left).step, Step::Stay);
        let (_, change) = written(look(&sign, end + 1, left));
        assert_eq!(change, Change::Retired { left, forced: true });
        let (_, change) = written(look(&command(&sign, "retire"), now + SETTLE, left));
        assert_eq!(change, Change::Retired { left, forced: true });
    }
}

#[test]
fn the_end_of_the_old_root_is_published_only_while_the_new_issuer_signs() {
    let now = unix_now();
    let before = snapshot(&generate_ca(&sentry_id(), lifetimes(), now).unwrap());
    let announce = announced(&before, now);
    let (sign, _) = written(look(&announce, now + SETTLE, PodCount::Known(1)));
    let (retired, _) = written(look(&command(&sign, "retire"), now + SETTLE, PodCount::Known(0)));
    let end = sentry::core::issuance::validity::date(load(&before, now).chain_not_after());
    let published = [&before, &announce, &sign, &retired].map(|snapshot| wanted_copy(snapshot).old_root_end);
    assert_eq!(published, [None, None, Some(end), None]);
}

#[test]
fn other_anchors_survive_a_rotation() {
    let now = unix_now();
    let other = Ca::new(&rcgen::PKCS_ED25519);
    let mut stored = generate_ca(&sentry_id(), lifetimes(), unix_now()).unwrap();
    stored.anchors.extend_from_slice(other.root_pem.as_bytes());
    let (sign, _) = written(look(&announced(&snapshot(&stored), now), now + SETTLE, PodCount::Known(0)));
    let (retired, _) = written(look(&sign, now + 2 * SETTLE + TTL + 1, PodCount::Known(0)));
    let kept = CertificateId::all_of(&retired.anchors);
    assert_eq!(kept.len(), 2);
    assert!(kept.contains(&CertificateId::all_of(other.root_pem.as_bytes())[0]));
}

#[test]
fn a_bundle_of_another_writer_ends_the_rotation_and_stays() {
    let now = unix_now();
    let before = snapshot(&generate_ca(&sentry_id(), lifetimes(), unix_now()).unwrap());
    let users = Ca::new(&rcgen::PKCS_ECDSA_P256_SHA256).stored();
    let announce = announced(&before, now);
    let (sign, _) = written(look(&announce, now + SETTLE, PodCount::Known(0)));
    for rotating in [announce.clone(), sign] {
        let overwritten = Snapshot { rotation: rotating.rotation.clone(), ..snapshot(&users) };
        let (next, change) = written(look(&overwritten, now + SETTLE, PodCount::Known(0)));
        assert_eq!((change, next), (Change::Abandoned, snapshot(&users)));
        let mut spoiled = rotating.clone();
        spoiled.rotation.state = b"{".to_vec();
        let (next, change) = written(look(&spoiled, now + SETTLE, PodCount::Known(0)));
        assert_eq!((change, &next.chain, &next.key), (Change::Abandoned, &rotating.chain, &rotating.key));
    }
    let mut lost = announce;
    lost.rotation.next_key.clear();
    let (next, change) = written(look(&lost, now + SETTLE, PodCount::Known(0)));
    assert_eq!((change, &next.key), (Change::Abandoned, &before.key), "the old issuer still signs");
}

#[test]
fn a_command_that_does_not_fit_the_phase_is_refused_and_removed() {
    let now = unix_now();
    let before = snapshot(&generate_ca(&sentry_id(), lifetimes(), unix_now()).unwrap());
    let announce = announced(&before, now);
    let (sign, _) = written(look(&announce, now + SETTLE, PodCount::Known(0)));
    let rows: [(&Snapshot, &[&str]); 3] = [
        (&before, &["cancel", "retire", "x"]),
        (&announce, &["start", "retire", "x"]),
        (&sign, &["start", "cancel", "x"]),
    ];
    for (phase, commands) in rows {
        for text in commands {
            let (next, change) = written(look(&command(phase, text), now, PodCount::Known(0)));
            assert!(matches!(change, Change::Refused(_)), "{text}: {change:?}");
            assert_eq!(&next, phase);
        }
    }
    let (cancelled, change) = written(look(&command(&announce, "cancel"), now, PodCount::Known(0)));
    assert_eq!((change, cancelled), (Change::Cancelled, before));
}
