//! The route `/sidecars.json`.

use axum::body::{Body, to_bytes};
use identity::AppId;
use operator::core::api_kind::ApiKind;
use operator::core::distribution::index::{Caller, Phase};
use operator::core::distribution::secret_index::SecretState;
use operator::core::encoding::object::AppIdentity;
use serde_json::{Value, json};
use tower::ServiceExt as _;

use crate::support::{Rig, key};

pub async fn sidecars(rig: &Rig, query: &str) -> Value {
    let request = http::Request::get(format!("/sidecars.json?{query}")).body(Body::empty()).unwrap();
    let response = operator::sidecar_state::router(rig.store.clone()).oneshot(request).await.unwrap();
    let body = to_bytes(response.into_body(), 1 << 16).await.unwrap();
    serde_json::from_slice::<Value>(&body).unwrap()["sidecars"].take()
}

/// Each object as `list name` and its generation or reason.
async fn receipts(rig: &Rig) -> Vec<String> {
    let sidecar = &sidecars(rig, "namespace=fuse&app=cart").await[0];
    let items =
        ["sent", "withheld", "unknown"].map(|list| sidecar[list].as_array().unwrap().iter().map(move |it| (list, it)));
    let line = |(list, item): (&str, &Value)| {
        assert!(list != "sent" || item["at"].is_string(), "{item}");
        format!("{list} {} {}", item["name"], item.get("generation").unwrap_or(&item["reason"])).replace('"', "")
    };
    items.into_iter().flatten().map(line).collect()
}

fn apply(rig: &Rig, kind: ApiKind, name: &str, generation: u32, mut fields: Value) {
    fields["metadata"] = json!({ "name": name, "namespace": "fuse", "generation": generation, "resourceVersion": generation.to_string() });
    rig.apply(kind, &fields.to_string());
}

#[tokio::test]
async fn it_tells_what_a_sidecar_was_sent_and_why_it_lacks_the_rest() {
    let rig = Rig::synced().await;
    let password = json!([{ "name": "password", "secretKeyRef": { "name": "absent", "key": "k" } }]);
    apply(&rig, ApiKind::Component, "plain", 1, json!({ "spec": { "type": "hidden" } }));
    apply(&rig, ApiKind::Component, "secret", 1, json!({ "spec": { "metadata": password } }));
    apply(&rig, ApiKind::Component, "others", 1, json!({ "scopes": ["web"] }));
    apply(&rig, ApiKind::Configuration, "new", 1, json!({}));
    apply(&rig, ApiKind::HttpEndpoint, "url", 1, json!({}));
    apply(&rig, ApiKind::Resiliency, "unlisted", 1, json!({}));
    rig.store.observe_secrets(&key("").namespace, vec![("absent".to_owned(), SecretState::Missing)]);
    rig.pod("cart-0", "cart", "");
    rig.pod("cart-1", "cart", "new");
    let cart = Caller::new(AppIdentity { namespace: key("").namespace, app_id: AppId::parse("cart").unwrap() }, None);
    for kind in [ApiKind::Component, ApiKind::HttpEndpoint] {
        rig.store.list(kind, &cart, 1, Phase::Start).await.unwrap();
    }
    let stream = rig.store.subscribe(ApiKind::Component, cart, 1);
    apply(&rig, ApiKind::Component, "plain", 2, json!({ "spec": { "type": "hidden too" } }));
    apply(&rig, ApiKind::HttpEndpoint, "url", 2, json!({ "spec": { "baseUrl": "hidden" } }));
    let expected = [
        "sent secret 1",
        "sent url 1",
        "withheld plain Queued",
        "withheld secret SecretMissing",
        "withheld new PodsDisagree",
        "withheld url NoStream",
        "unknown unlisted null",
    ];
    assert_eq!(receipts(&rig).await, expected);
    let row = json!({
        "namespace": "fuse", "appId": "cart", "address": null, "configuration": null, "streams": ["Component"],
        "waiting": 1, "behind": 1,
    });
    assert_eq!(sidecars(&rig, "").await, json!([row]));
    assert_eq!(sidecars(&rig, "namespace=other").await, json!([]));

    std::future::poll_fn(|cx| stream.poll_next(cx)).await;
    assert_eq!(receipts(&rig).await[0], "sent plain 2");
    drop(stream);
    apply(&rig, ApiKind::Component, "plain", 3, json!({}));
    assert!(receipts(&rig).await.contains(&"unknown plain null".to_owned()), "it may have the version on trial");
}
