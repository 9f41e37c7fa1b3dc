//! A Kubernetes object as unparsed JSON, together with the few metadata fields that identify it.
//!
//! Decoding never fails because of the object's content, so one bad object cannot break a list or watch. The JSON keeps
//! the exact bytes that the API server sent.

use identity::Namespace;
use kube::api::ObjectMeta;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::core::api_kind::ApiKind;
use crate::core::distribution::entry::Reading;
use crate::core::distribution::index::Stored;
use crate::core::encoding::object::{self, ObjectKey};
use crate::dynamic_resource::dynamic_resource;

#[derive(Debug, Clone)]
pub struct RawObject {
    meta: ObjectMeta,
    json: Box<RawValue>,
}

#[derive(Default, Deserialize)]
struct Head {
    #[serde(default)]
    metadata: Metadata,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    name: Option<String>,
    namespace: Option<String>,
    resource_version: Option<String>,
    uid: Option<String>,
}

impl RawObject {
    pub fn json(&self) -> &str {
        self.json.get()
    }

    /// Parses the object as a Dapr resource of `kind`, for the index. Returns `None` if it has no name or no valid
    /// namespace.
    pub fn stored(&self, kind: ApiKind) -> Option<Stored> {
        let key = self.key()?;
        let reading = Reading::from(object::read(kind, self.json()));
        let uid = reading.object.as_ref().map(|object| object.uid.clone()).unwrap_or_default();
        let resource_version = self.meta.resource_version.clone().unwrap_or_default();
        Some(Stored { key, uid, resource_version, reading })
    }

    /// The object's namespace and name. Returns `None` if it has no name or no valid namespace.
    pub fn key(&self) -> Option<ObjectKey> {
        Some(ObjectKey {
            namespace: Namespace::parse(self.meta.namespace.as_deref()?).ok()?,
            name: self.meta.name.clone()?,
        })
    }
}

impl From<&informer::Object<'_>> for RawObject {
    fn from(object: &informer::Object<'_>) -> Self {
        Self {
            meta: ObjectMeta {
                name: Some(object.key.name.clone()),
                namespace: Some(object.key.namespace.clone()),
                resource_version: Some(object.version.clone()),
                ..ObjectMeta::default()
            },
            json: object.json().to_owned(),
        }
    }
}

impl<'de> Deserialize<'de> for RawObject {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = Box::<RawValue>::deserialize(deserializer)?;
        let Head { metadata } = serde_json::from_str(json.get()).unwrap_or_default();
        Ok(Self {
            meta: ObjectMeta {
                name: metadata.name,
                namespace: metadata.namespace,
                resource_version: metadata.resource_version,
                uid: metadata.uid,
                ..ObjectMeta::default()
            },
            json,
        })
    }
}

dynamic_resource!(RawObject);

#[cfg(test)]
mod tests {
    use kube::api::WatchEvent;
    use kube::core::ObjectList;

    use super::*;

    const OBJECT: &str = r#"{"metadata":{"name":"a","namespace":"n","labels":5},"spec":{"v":1.50,"t":"\u003c"}}"#;

    #[test]
    fn lists_and_watches_keep_the_bytes() {
        let list = format!(r#"{{"kind":"L","apiVersion":"v1","metadata":{{}},"items":[{OBJECT}]}}"#);
        let list: ObjectList<RawObject> = serde_json::from_str(&list).unwrap();
        assert_eq!(list.items[0].json(), OBJECT);
        let event = format!(r#"{{"type":"ADDED","object":{OBJECT}}}"#);
        let WatchEvent::Added(object) = serde_json::from_str::<WatchEvent<RawObject>>(&event).unwrap() else {
            panic!("it is an addition");
        };
        assert_eq!(object.json(), OBJECT);
        assert_eq!(object.key().unwrap().to_string(), "n/a");
    }

    #[test]
    fn an_object_with_odd_metadata_decodes_and_has_no_name() {
        let object: RawObject = serde_json::from_str(r#"{"metadata":{"name":5}}"#).unwrap();
        assert_eq!(object.key(), None);
    }
}
