use crds::NameValuePair;
use crds::go::GoValue as _;
use crds::http_endpoint::TlsDocument;

use super::*;
use crate::core::encoding::template::{Lookup, Rendered};

fn encode(json: &str, go_type: &GoType) -> Result<String, FieldError> {
    let raw: &RawValue = serde_json::from_str(json).unwrap();
    let mut encoder = Encoder::new(None);
    encoder.value(Some(raw), go_type)?;
    let bytes = encoder.finish().unresolved();
    Ok(String::from_utf8(bytes.to_vec()).unwrap())
}

const fn field(key: &'static str, go_type: GoType, unset: Unset) -> Field {
    Field { key, go_type, unset }
}

static TEXTS: GoType = GoType::List(&GoType::Text);
static PROBE: GoType = GoType::Struct(&[
    field("z", GoType::Text, Unset::Zero),
    field("n", GoType::Bool, Unset::Null),
    field("o", GoType::Bool, Unset::Omit),
    field("e", GoType::List(&GoType::Text), Unset::OmitZero),
    field("d", GoType::Duration, Unset::Omit),
    field("m", GoType::Map(&TEXTS), Unset::OmitZero),
]);

#[test]
fn absent_and_null_fields_are_written_as_go_writes_unset_ones() {
    assert_eq!(encode("{}", &PROBE).unwrap(), r#"{"z":"","n":null}"#);
    assert_eq!(
        encode(r#"{"z":null,"n":null,"o":null,"e":null,"d":null,"m":null}"#, &PROBE).unwrap(),
        r#"{"z":"","n":null}"#
    );
}

#[test]
fn explicit_zeros_stay_only_behind_pointers() {
    assert_eq!(
        encode(r#"{"o":false,"e":[],"m":{},"d":"0"}"#, &PROBE).unwrap(),
        r#"{"z":"","n":null,"o":false,"d":"0s"}"#
    );
}

#[test]
fn unknown_keys_follow_unchanged_and_map_keys_are_sorted() {
    assert_eq!(
        encode(r#"{"c":{"k": 1.50}, "m":{"b":["<"],"a":null}, "z":"y", "Z":"other"}"#, &PROBE).unwrap(),
        r#"{"z":"y","n":null,"m":{"a":null,"b":["\u003c"]},"c":{"k":1.50}}"#
    );
}

#[test]
fn a_wrong_type_names_its_path() {
    let error = encode(r#"{"m":{"b":["x",5]}}"#, &PROBE).unwrap_err();
    assert_eq!(error.to_string(), "field m.b[1] is 5 where a string is allowed");
    let error = encode(r#"{"d":"3 days"}"#, &PROBE).unwrap_err();
    assert_eq!(error.path, "d");
}

#[test]
fn an_unreadable_optional_duration_may_be_left_out_and_nothing_else() {
    let encode = |json: &str| {
        let raw: &RawValue = serde_json::from_str(json).unwrap();
        let mut encoder = Encoder::new(None).bad_duration(BadDuration::LeftOut);
        encoder.value(Some(raw), &PROBE)?;
        Ok::<_, FieldError>(encoder.finish().unresolved())
    };
    assert_eq!(encode(r#"{"d":"3 days","z":"y"}"#).unwrap(), r#"{"z":"y","n":null}"#);
    assert_eq!(encode(r#"{"d":"3 days","z":5}"#).unwrap_err().path, "z");
}

#[test]
fn references_of_any_store_and_to_the_environment_are_noted() {
    for (pair, expected) in [
        (r#"{"name":"n","value":"v"}"#, false),
        (r#"{"name":"n","envRef":""}"#, false),
        (r#"{"name":"n","envRef":"HOME"}"#, true),
        (r#"{"name":"n","secretKeyRef":{"name":"","key":"k"}}"#, false),
        (r#"{"name":"n","secretKeyRef":{"name":"s"}}"#, true),
        (r#"{"name":"n","later":{"value":"v"}}"#, false),
        (r#"{"name":"n","later":[{"envRef":"HOME"}]}"#, true),
        (r#"{"name":"n","later":{"secretKeyRef":{"name":"s"}}}"#, true),
    ] {
        let raw: &RawValue = serde_json::from_str(pair).unwrap();
        let mut encoder = Encoder::new(None);
        encoder.value(Some(raw), &NameValuePair::GO_TYPE).unwrap();
        assert_eq!(encoder.take_references().exist, expected, "{pair}");
    }
}

#[test]
fn a_pair_keeps_the_bytes_of_its_value() {
    let pair = NameValuePair::GO_TYPE;
    assert_eq!(
        encode(r#"{"value": 1.50,"name":"n"}"#, &pair).unwrap(),
        r#"{"name":"n","value":1.50,"secretKeyRef":{"name":"","key":""}}"#
    );
    assert_eq!(
        encode(r#"{"name":"n","value":null,"envRef":"E"}"#, &pair).unwrap(),
        r#"{"name":"n","value":null,"secretKeyRef":{"name":"","key":""},"envRef":"E"}"#
    );
}

#[test]
fn a_resolved_document_gains_a_value_before_its_reference() {
    let raw: &RawValue = serde_json::from_str(r#"{"secretKeyRef":{"name":"s","key":"k"}}"#).unwrap();
    let resolve = ResolveRule { within: "", encoding: SecretEncoding::Base64, absent_key: AbsentKey::MakesNull };
    let mut encoder = Encoder::new(Some(resolve));
    encoder.value(Some(raw), &TlsDocument::GO_TYPE).unwrap();
    let template = encoder.finish();
    assert_eq!(
        template.render(|_, _| Lookup::Value { value: b"v", vanished: None }),
        Rendered::Whole(r#"{"value":"dg==","secretKeyRef":{"name":"s","key":"k"}}"#.into(), None)
    );
    assert_eq!(template.unresolved(), r#"{"secretKeyRef":{"name":"s","key":"k"}}"#);
}
