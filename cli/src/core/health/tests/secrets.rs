//! The advice for a sidecar to which Kubernetes refuses a Secret. The log lines are those of daprd 1.18.12.

use super::*;

const FAILS: &str = r#"dapr_component_secret_count{component="kubernetes",success="false"}"#;

fn refusal(secret: &str, namespace: &str) -> String {
    format!(
        "secrets {secret:?} is forbidden: User \"system:serviceaccount:shop:till\" cannot get resource \"secrets\" in \
         API group \"\" in the namespace {namespace:?}"
    )
}

/// A pod with the ServiceAccount `till`, whose control plane is in the namespace `home`.
fn till(home: &str) -> Shop {
    Shop::new().with(|shop| {
        let spec = &mut shop.objects[0]["spec"];
        spec["serviceAccountName"] = json!("till");
        spec["containers"][0]["env"] = json!([{"name": "DAPR_CONTROLPLANE_NAMESPACE", "value": home}]);
    })
}

/// The words about an app whose sidecar has logged this error for a reference of a Component.
fn asking(home: &str, error: &str) -> String {
    till(home).logs(5, &[&format!("Error getting secret: {error}")]).is(Health::Healthy, "(SecretForbidden)")
}

#[test]
fn a_refused_reference_gets_the_commands_for_that_secret_and_the_account_of_the_pod() {
    let words = asking("dapr-system", &refusal("db", "shop"));
    for part in [
        "Kubernetes refuses the Secret db to the ServiceAccount till",
        "`kubectl create role till-reads-db --namespace shop --verb get --resource secrets --resource-name db`",
        "`kubectl create rolebinding till-reads-db --namespace shop --role till-reads-db --serviceaccount shop:till`",
    ] {
        assert!(words.contains(part), "{words}");
    }
}

#[test]
fn the_refusal_comes_before_the_failure_of_the_component_that_lacks_the_value() {
    let [db, bus] = ["db", "bus"].map(|name| format!("Error getting secret: {}", refusal(name, "shop")));
    let shop = || till("dapr-system").logs(5, &[&db, &db, &bus, REDIS, "Fatal error from runtime: process component "]);
    let words = shop().unready(90, crashing("daprd", 3)).is(Health::Down, "SecretForbidden ComponentFailed");
    assert!(words.contains("secrets --resource-name bus --resource-name db`"), "{words}");
    assert!(shop().is(Health::Healthy, "(SecretForbidden)").contains("restart"));
}

#[test]
fn failed_requests_get_a_role_for_one_secret_even_if_the_app_has_stopped_asking() {
    let (shop, works) = (|| till("dapr-system"), &FAILS.replace("false", "true"));
    for words in [
        shop().counts(2, &[FAILS], &[]).is(Health::Healthy, "(ComponentFails)"),
        shop().counts(2, &[], &[FAILS]).is(Health::Healthy, "(ComponentFails)"),
        shop().counts(2, &[], &[FAILS, works]).is(Health::Healthy, "(ComponentFails)"),
    ] {
        assert!(words.contains("--namespace shop --verb get --resource secrets --resource-name SECRET`"), "{words}");
    }
    shop().counts(2, &[works], &[FAILS]).is(Health::Healthy, "");
}

#[test]
fn no_command_grants_the_ca_another_namespace_or_a_name_that_no_secret_can_have() {
    assert!(asking("shop", &refusal("db", "shop")).contains("--resource-name db`"));
    let list = refusal("db", "shop").replace("\"db\" ", "").replace("cannot get", "cannot list");
    for (home, error) in [
        ("dapr-system", refusal("dapr-trust-bundle", "shop")),
        ("shop", refusal("dapr-trust-bundle", "shop")),
        ("shop", refusal("sh.helm.release.v1.dapr.v1", "shop")),
        ("dapr-system", refusal("db", "dapr-system")),
        ("dapr-system", refusal("db,dapr-trust-bundle", "shop")),
        ("dapr-system", refusal("db;$(id)", "shop")),
        ("dapr-system", refusal("--all", "shop")),
        ("dapr-system", list),
    ] {
        let words = asking(home, &error);
        assert!(words.contains("Kubernetes refuses") && !words.contains("kubectl create"), "{words}");
    }
}
