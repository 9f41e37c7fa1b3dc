//! Creates, updates and deletes objects in the fake API server, both directly for tests and for the requests of
//! clients.

use http::header::CONTENT_TYPE;
use http::request::Parts;
use serde_json::{Value, json};

use super::response::{Answer, failure, status, whole};
use super::world::{Change, Key, Place, World};

impl World {
    /// Creates or replaces an object, and records the event for watches. Returns the stored object, with its UID and
    /// new resource version.
    pub(super) fn put(&mut self, key: Key, mut object: Value) -> Value {
        self.revision += 1;
        let old = self.objects.get(&key);
        let kind = if old.is_some() { "MODIFIED" } else { "ADDED" };
        let metadata = &mut object["metadata"];
        if metadata["uid"].is_null() {
            metadata["uid"] = old.map_or(json!(format!("uid-{}", self.revision)), |old| old["metadata"]["uid"].clone());
        }
        (metadata["namespace"], metadata["name"]) = (json!(key.1), json!(key.2));
        let object = self.record(&key, kind, object);
        self.objects.insert(key, object.clone());
        object
    }

    pub(super) fn delete(&mut self, key: &Key) {
        if let Some(object) = self.objects.remove(key) {
            self.revision += 1;
            self.record(key, "DELETED", object);
        }
    }

    fn record(&mut self, (plural, namespace, _): &Key, kind: &'static str, mut object: Value) -> Value {
        object["metadata"]["resourceVersion"] = json!(self.revision.to_string());
        let (plural, namespace) = (plural.clone(), namespace.clone());
        self.changes.push(Change { revision: self.revision, plural, namespace, kind, object: object.clone() });
        object
    }

    /// Handles a POST, PUT, PATCH or DELETE. Subresources are simplified: a PUT or PATCH of one applies to the whole
    /// object, and a POST to one counts as an eviction, which deletes the object.
    pub(super) fn write(&mut self, place: &Place, request: &Parts, body: &Value) -> Answer {
        let Some(name) = &place.name else { return self.create(place, body.clone()) };
        let (key, about) = (place.key(name), json!({"name": name}));
        let Some(mut object) = self.objects.get(&key).cloned() else { return status(404, "not found", &about) };
        let method = request.method.as_str();
        let expected = match method {
            "DELETE" => &body["preconditions"],
            "POST" => &body["deleteOptions"]["preconditions"],
            _ => &body["metadata"],
        };
        let differs = |field| !expected[field].is_null() && expected[field] != object["metadata"][field];
        // A PUT without a resource version is rejected too. Kubernetes allows it for some kinds, but no service may
        // rely on that.
        if differs("uid") || differs("resourceVersion") || (method == "PUT" && expected["resourceVersion"].is_null()) {
            return status(409, "the object has been modified", &about);
        }
        match method {
            "PUT" => object = body.clone(),
            "PATCH" if request.headers[CONTENT_TYPE] == "application/json-patch+json" => {
                let patch: json_patch::Patch = serde_json::from_value(body.clone()).expect("a JSON patch");
                json_patch::patch(&mut object, &patch).expect("the patch fits the object");
            }
            "PATCH" => json_patch::merge(&mut object, body),
            _ => {
                self.delete(&key);
                return whole(200, json!({"kind": "Status", "status": "Success"}).to_string());
            }
        }
        whole(200, self.put(key, object).to_string())
    }

    fn create(&mut self, place: &Place, mut object: Value) -> Answer {
        let key = place.key(object["metadata"]["name"].as_str().expect("a new object has a name"));
        if self.objects.contains_key(&key) {
            return failure(409, "AlreadyExists", "already exists", &json!({"name": key.2}));
        }
        if place.plural == "services" {
            let spec = json!({"ipFamilies": ["IPv4"], "type": "ClusterIP", "clusterIPs": ["None"]});
            json_patch::merge(&mut object, &json!({"spec": spec, "status": {"loadBalancer": {}}}));
        }
        whole(201, self.put(key, object).to_string())
    }
}
