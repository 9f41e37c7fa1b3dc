//! Short forms in v2alpha1 Subscriptions: the API server accepts them, sidecars get the full form, and contradictions
//! are refused. A change through v1alpha1 loses nothing that only v2alpha1 has.

use anyhow::{Context, Result, ensure};
use cluster::access::{Access, Answer};
use e2e::trial::Sidecar;
use quickstart::applications::NAMESPACE;
use serde_json::{Value, json};

e2e::tests! {
    OWN_NAMESPACE.short() => [
        sidecars_get_the_short_form_as_a_rule,
        a_sidecar_outside_the_scopes_has_no_subscription,
        both_forms_of_the_route_are_accepted_if_they_agree,
        contradicting_routes_are_refused_with_the_names_of_both_fields,
        contradicting_scopes_are_refused,
        rules_survive_a_change_through_v1alpha1_and_the_annotation_is_not_stored,
        a_subscription_that_v1alpha1_cannot_express_is_listed_but_cannot_be_changed_there,
    ],
}

const COLLECTION: &str = "/apis/dapr.io/v2alpha1/namespaces/fuse/subscriptions";
const COLLECTION_V1: &str = "/apis/dapr.io/v1alpha1/namespaces/fuse/subscriptions";
/// Annotation that preserves the v2alpha1 form in v1alpha1.
const FORM: &str = "dapr.io/v2alpha1-form";

async fn create(access: &Access, spec: Value, scopes: Option<Value>) -> Result<Answer> {
    let mut object = json!({
        "apiVersion": "dapr.io/v2alpha1", "kind": "Subscription",
        "metadata": { "name": "tried-in-a-dry-run", "namespace": NAMESPACE }, "spec": spec,
    });
    if let Some(scopes) = scopes {
        object["scopes"] = scopes;
    }
    access.raw("POST", &format!("{COLLECTION}?dryRun=All&fieldValidation=Strict"), &[], Some(&object)).await
}

async fn subscriptions_of(access: &Access, app: &str) -> Result<Value> {
    let pod = access.pod_names(NAMESPACE, app).await?.pop().with_context(|| format!("{app} has no pod"))?;
    Ok(Sidecar::new(access, NAMESPACE, &pod).metadata().await?["subscriptions"].clone())
}

async fn sidecars_get_the_short_form_as_a_rule() -> Result<()> {
    let access = Access::running().await?;
    let seen = subscriptions_of(&access, "order-processor").await?;
    let orders = seen.as_array().into_iter().flatten().find(|s| s["topic"] == "orders");
    let orders = orders.with_context(|| format!("order-processor's sidecar has no subscription to orders: {seen}"))?;
    assert_eq!(orders["pubsubname"], "pubsub");
    assert_eq!(orders["rules"][0]["path"], "/api/orders/handle");
    Ok(())
}

async fn a_sidecar_outside_the_scopes_has_no_subscription() -> Result<()> {
    let access = Access::running().await?;
    let seen = subscriptions_of(&access, "payment-service").await?;
    ensure!(seen.as_array().is_none_or(Vec::is_empty), "payment-service's sidecar subscribes: {seen}");
    Ok(())
}

async fn both_forms_of_the_route_are_accepted_if_they_agree() -> Result<()> {
    let access = Access::running().await?;
    let spec = json!({ "pubsubname": "pubsub", "topic": "t", "route": "/a", "routes": { "default": "/a" } });
    let answer = create(&access, spec, None).await?;
    ensure!(answer.status == 201, "refused with {}: {}", answer.status, answer.body);
    Ok(())
}

async fn contradicting_routes_are_refused_with_the_names_of_both_fields() -> Result<()> {
    let access = Access::running().await?;
    let spec = json!({ "pubsubname": "pubsub", "topic": "t", "route": "/a", "routes": { "default": "/b" } });
    let answer = create(&access, spec, None).await?;
    assert_eq!(answer.status, 422, "{}", answer.body);
    ensure!(answer.body.contains("route") && answer.body.contains("routes.default"), "unclear: {}", answer.body);
    Ok(())
}

async fn contradicting_scopes_are_refused() -> Result<()> {
    let access = Access::running().await?;
    let spec = json!({ "pubsubname": "pubsub", "topic": "t", "route": "/a", "scopes": ["one"] });
    let answer = create(&access, spec, Some(json!(["two"]))).await?;
    assert_eq!(answer.status, 422, "{}", answer.body);
    ensure!(answer.body.contains("scopes"), "unclear: {}", answer.body);
    Ok(())
}

/// A stored Subscription that applies to no sidecar.
struct Stored<'a> {
    access: &'a Access,
    name: &'static str,
}

impl<'a> Stored<'a> {
    async fn create(access: &'a Access, name: &'static str, routes: &Value) -> Result<Self> {
        let stored = Self { access, name };
        stored.delete().await?;
        let object = json!({
            "apiVersion": "dapr.io/v2alpha1", "kind": "Subscription",
            "metadata": { "name": name, "namespace": NAMESPACE }, "scopes": ["nobody"],
            "spec": { "pubsubname": "pubsub", "topic": "t", "routes": routes },
        });
        let answer = access.raw("POST", COLLECTION, &[], Some(&object)).await?;
        ensure!(answer.status == 201, "not created: {}", answer.body);
        Ok(stored)
    }

    async fn get(&self, collection: &str) -> Result<Value> {
        let answer = self.access.raw("GET", &format!("{collection}/{}", self.name), &[], None).await?;
        ensure!(answer.status == 200, "{} of {collection}: {}", answer.status, answer.body);
        Ok(serde_json::from_str(&answer.body)?)
    }

    /// Tries again if the operator has written the status meanwhile.
    async fn write(&self, object: &Value) -> Result<Answer> {
        let mut object = object.clone();
        loop {
            let answer = self.access.raw("PUT", &format!("{COLLECTION_V1}/{}", self.name), &[], Some(&object)).await?;
            let current = self.get(COLLECTION).await?["metadata"]["resourceVersion"].take();
            if answer.status != 409 || object["metadata"]["resourceVersion"] == current {
                return Ok(answer);
            }
            object["metadata"]["resourceVersion"] = current;
        }
    }

    async fn delete(&self) -> Result<()> {
        let answer = self.access.raw("DELETE", &format!("{COLLECTION}/{}", self.name), &[], None).await?;
        ensure!(matches!(answer.status, 200 | 404), "not deleted: {}", answer.body);
        Ok(())
    }
}

async fn rules_survive_a_change_through_v1alpha1_and_the_annotation_is_not_stored() -> Result<()> {
    let access = Access::running().await?;
    let rules = json!([{ "match": "event.type == \"a\"", "path": "/a" }, { "match": "", "path": "/b" }]);
    let stored = Stored::create(&access, "keeps-its-rules", &json!({ "rules": rules, "default": "/d" })).await?;
    let mut v1 = stored.get(COLLECTION_V1).await?;
    assert_eq!(v1["spec"]["route"], "/d");
    ensure!(v1["metadata"]["annotations"][FORM].is_string(), "no annotation: {v1}");
    v1["spec"]["topic"] = json!("changed");
    v1["spec"]["route"] = json!("/changed");
    let answer = stored.write(&v1).await?;
    ensure!(answer.status == 200, "refused with {}: {}", answer.status, answer.body);
    let v2 = stored.get(COLLECTION).await?;
    assert_eq!(v2["spec"]["routes"], json!({ "rules": rules, "default": "/changed" }));
    assert_eq!(v2["spec"]["topic"], "changed");
    assert_eq!(v2["metadata"]["annotations"].get(FORM), None, "{v2}");
    stored.delete().await
}

async fn a_subscription_that_v1alpha1_cannot_express_is_listed_but_cannot_be_changed_there() -> Result<()> {
    let access = Access::running().await?;
    let rules: Vec<_> = (0..300).map(|n| json!({ "match": "x".repeat(1000), "path": format!("/{n}") })).collect();
    let stored = Stored::create(&access, "has-too-many-rules", &json!({ "rules": rules, "default": "/d" })).await?;
    let list = access.raw("GET", COLLECTION_V1, &[], None).await?;
    ensure!(list.status == 200, "{}: {}", list.status, list.body);
    let mut v1 = stored.get(COLLECTION_V1).await?;
    assert_eq!(v1["metadata"]["annotations"][FORM], "not carried");
    v1["spec"]["topic"] = json!("changed");
    let answer = stored.write(&v1).await?;
    ensure!(answer.status != 200 && answer.body.contains("change it as dapr.io/v2alpha1"), "{}", answer.body);
    assert_eq!(stored.get(COLLECTION).await?["spec"]["routes"]["rules"], json!(rules));
    stored.delete().await
}
