//! What sidecars get equals what upstream's own operator sent for the same objects.
//!
//! The recordings were made by `tests/golden/record.go` with the types, encoder and secret resolution of 1.19.0.
//! The one deliberate difference in these objects: three kinds have no `generation`. In others,
//! `managedFields` and the annotation of `kubectl apply` are left out: no sidecar reads them.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use operator::core::api_kind::ApiKind;
use operator::core::encoding::object;
use operator::core::encoding::template::{Absence, Lookup, Rendered};

fn kind(name: &str) -> ApiKind {
    let found = ApiKind::ALL.into_iter().find(|kind| kind.name() == name);
    found.expect("files are named for their kind")
}

#[test]
fn every_object_is_sent_as_upstream_sends_it() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    let secret = BTreeMap::from([
        ("key".to_owned(), b"a<b>&\xe2\x80\xa8\xff\"\\/".to_vec()),
        ("secret".to_owned(), b"own".to_vec()),
    ]);
    let mut seen = 0;
    for file in fs::read_dir(folder.join("objects")).unwrap() {
        let name = file.unwrap().file_name().into_string().unwrap();
        let stored = fs::read_to_string(folder.join("objects").join(&name)).unwrap();
        let mut recorded = fs::read_to_string(folder.join("upstream").join(&name)).unwrap();
        let kind = kind(name.split('.').next().unwrap());
        if matches!(kind, ApiKind::Component | ApiKind::McpServer | ApiKind::Subscription) {
            recorded = recorded.replace(r#""generation":3,"#, "");
        }
        let object = object::read(kind, &stored).unwrap();
        let rendered = object.template.render(|of, key| match of {
            "secret" => match secret.get(key) {
                Some(value) => Lookup::Value { value, vanished: None },
                None => Lookup::Absent(Absence::Key),
            },
            "missing-key" => Lookup::Absent(Absence::Key),
            other => panic!("{name} refers to {other}"),
        });
        let (Rendered::Whole(json, _) | Rendered::Partial(json, _)) = rendered else { panic!("{name}: {rendered:?}") };
        assert_eq!(String::from_utf8(json.to_vec()).unwrap(), recorded.trim_end(), "{name}");
        seen += 1;
    }
    assert!(seen >= 21, "only {seen} objects were compared");
}

#[test]
fn the_core_is_pure() {
    testkit::assert_core_is_pure(env!("CARGO_MANIFEST_DIR"));
}
