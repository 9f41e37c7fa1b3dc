use super::*;

fn slot(absent_key: AbsentKey, encoding: SecretEncoding) -> Slot {
    Slot {
        secret: "redis".into(),
        key: "password".into(),
        pair: "redisPassword".into(),
        encoding,
        absent_key,
        before: "",
        after: "",
        unresolved: b"\"old\"".to_vec(),
    }
}

fn template(absent_key: AbsentKey, encoding: SecretEncoding) -> Template {
    let mut draft = Draft::default();
    draft.text().extend_from_slice(b"[");
    draft.slot(slot(absent_key, encoding));
    draft.text().extend_from_slice(b"]");
    draft.finish()
}

fn value(vanished: Option<Absence>) -> Lookup<'static> {
    Lookup::Value { value: b"a<b", vanished }
}

fn missing_value(absence: Absence) -> MissingValue {
    MissingValue { secret: "redis".into(), key: "password".into(), absence }
}

#[test]
fn a_known_key_is_written_as_base64_or_as_plain_text() {
    let base64 = template(AbsentKey::KeepsValue, SecretEncoding::Base64);
    assert_eq!(base64.render(|_, _| value(None)), Rendered::Whole("[\"YTxi\"]".into(), None));
    let plain = template(AbsentKey::Refuses, SecretEncoding::Plain);
    assert_eq!(plain.render(|_, _| value(None)), Rendered::Whole("[\"a\\u003cb\"]".into(), None));
}

#[test]
fn a_vanished_value_stays_and_is_reported() {
    let rendered = template(AbsentKey::Refuses, SecretEncoding::Base64).render(|_, _| value(Some(Absence::Secret)));
    assert_eq!(rendered, Rendered::Whole("[\"YTxi\"]".into(), Some(missing_value(Absence::Secret))));
}

#[test]
fn an_absent_key_keeps_the_value_or_makes_it_null_or_refuses() {
    let render = |absent| template(absent, SecretEncoding::Base64).render(|_, _| Lookup::Absent(Absence::Key));
    let missing_value = missing_value(Absence::Key);
    assert_eq!(render(AbsentKey::KeepsValue), Rendered::Whole("[\"old\"]".into(), Some(missing_value.clone())));
    assert_eq!(render(AbsentKey::MakesNull), Rendered::Whole("[null]".into(), Some(missing_value.clone())));
    let reason = "key password not found in secret redis".into();
    assert_eq!(render(AbsentKey::Refuses), Rendered::Refused(reason, missing_value));
}

#[test]
fn a_header_without_secret_key_or_value_is_refused_by_name() {
    let template = template(AbsentKey::Refuses, SecretEncoding::Plain);
    let refusal = |absence: Absence| match template.render(|_, _| Lookup::Absent(absence.clone())) {
        Rendered::Refused(reason, _) => reason,
        other => panic!("{other:?}"),
    };
    assert_eq!(
        refusal(Absence::Secret),
        "failed to get secret redis for header redisPassword: Secret \"redis\" not found"
    );
    assert_eq!(refusal(Absence::Key), "key password not found in secret redis");
    assert!(refusal(Absence::Late).starts_with("failed to get secret redis for header redisPassword: "));
    let slot = Slot { key: String::new(), ..slot(AbsentKey::Refuses, SecretEncoding::Plain) };
    let mut draft = Draft::default();
    draft.slot(slot);
    let Rendered::Refused(reason, _) = draft.finish().render(|_, _| value(None)) else { panic!("it has no key") };
    assert_eq!(reason, "secret key is required for header redisPassword");
}

#[test]
fn a_missing_secret_leaves_its_slots_unresolved() {
    let template = template(AbsentKey::MakesNull, SecretEncoding::Base64);
    let missing = template.render(|_, _| Lookup::Absent(Absence::Secret));
    assert_eq!(missing, Rendered::Partial("[\"old\"]".into(), missing_value(Absence::Secret)));
    assert_eq!(template.render(|_, _| Lookup::Unknown), Rendered::Waiting);
    assert_eq!(template.unresolved(), "[\"old\"]");
    assert_eq!(template.references().collect::<Vec<_>>(), [("redis", "password")]);
}

#[test]
fn values_with_which_no_sidecar_could_receive_the_object_are_left_out() {
    let value = vec![b'x'; 1 << 20];
    let render = |absent: AbsentKey| {
        let mut draft = Draft::default();
        for _reference in 0..100 {
            draft.slot(slot(absent, SecretEncoding::Base64));
        }
        draft.finish().render(|_, _| Lookup::Value { value: &value, vanished: None })
    };
    let Rendered::Partial(json, missing_value) = render(AbsentKey::KeepsValue) else { panic!("all values are there") };
    assert_eq!(missing_value.absence, Absence::TooLarge);
    assert!(json.len() < 2 * MESSAGE_LIMIT, "{} bytes", json.len());
    let Rendered::Refused(reason, _) = render(AbsentKey::Refuses) else { panic!("all values are there") };
    assert!(reason.contains("too large for sidecars"), "{reason}");
}

#[test]
fn values_of_secrets_do_not_show_in_debug_output() {
    let rendered = template(AbsentKey::KeepsValue, SecretEncoding::Base64).render(|_, _| value(None));
    assert!(!format!("{rendered:?}").contains("YTxi"), "{rendered:?}");
    assert_eq!(format!("{:?}", value(None)), "Value(None)");
}

#[test]
fn bodies_are_compared_without_what_stands_before_them() {
    let write = |head: &str, body: &str| {
        let mut draft = Draft::default();
        draft.text().extend_from_slice(head.as_bytes());
        draft.begin_body();
        draft.text().extend_from_slice(body.as_bytes());
        draft.finish()
    };
    assert!(write("1", "x").has_same_body(&write("22", "x")));
    assert!(!write("1", "x").has_same_body(&write("1", "y")));
}
