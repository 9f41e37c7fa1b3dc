//! Seven ordinary mistakes are named with their fixes: by `kubectl apply`, in the status, and by one Event each.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::wait_for;
use e2e::trial::{App, Trial, with_namespace};
use serde_json::Value;

e2e::tests! {
    OWN_NAMESPACE.short() => [seven_mistakes_are_named_with_their_fixes_until_they_are_mended],
}

/// An operator that has just been replaced needs some time to lead.
const TIMEOUT: Duration = Duration::from_secs(90);
const WRONG: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/resources/mistakes/wrong.yaml");
const MENDED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/resources/mistakes/mended.yaml");
const KINDS: &str = "components.dapr.io,resiliencies.dapr.io,subscriptions.dapr.io";
/// For each mistake its resource, the reason of its Event, what is wrong, and the fix.
const MISTAKES: [[&str; 4]; 7] = [
    ["carts", "UnknownType", "\"state.reddis\"", "write \"state.redis\""],
    ["orders", "UnknownKey", "\"redisHots\"", "write \"redisHost\""],
    ["orders", "UnknownScope", "\"order-servce\"", "write \"order-service\""],
    ["orders", "SecretMissing", "Secret \"absent\"", "with the key \"password\""],
    ["new-orders", "MissingPubsub", "\"events\"", "create a Component \"events\""],
    ["calls", "BadPolicy", "\"5 seconds\"", "write \"5s\""],
    ["calls", "UndefinedPolicy", "\"few\"", "define \"few\""],
];

fn kubectl(trial: &Trial, arguments: &[&str]) -> Result<String> {
    trial.cluster.kubectl(&[&["--namespace", trial.namespace], arguments].concat())
}

/// The warnings of `kubectl apply`.
fn apply(trial: &Trial, file: &str, more: &[&str]) -> Result<String> {
    let arguments = [&["apply", "--namespace", trial.namespace, "--filename", file], more].concat();
    let ended = trial.cluster.kubectl_command(arguments).output()?;
    let warnings = String::from_utf8(ended.stderr)?;
    ensure!(ended.status.success(), "{warnings}");
    Ok(warnings)
}

fn items(trial: &Trial, kinds: &str) -> Result<Vec<Value>> {
    let mut list: Value = serde_json::from_str(&kubectl(trial, &["get", kinds, "--output=json"])?)?;
    Ok(serde_json::from_value(list["items"].take())?)
}

/// Waits until the rows of `kubectl get` begin so.
async fn shows(trial: &Trial, rows: &[&str]) -> Result<()> {
    wait_for(&format!("kubectl get shows {rows:?}"), TIMEOUT, async || {
        let table = kubectl(trial, &["get", KINDS])?.split_whitespace().collect::<Vec<_>>().join(" ");
        ensure!(rows.iter().all(|row| table.contains(row)), "{table}");
        Ok(Some(()))
    })
    .await
}

async fn warnings_name_them(trial: &Trial) -> Result<()> {
    wait_for("kubectl apply names each mistake", TIMEOUT, async || {
        let warnings = apply(trial, WRONG, &["--dry-run=server"])?;
        let is_named = |[.., wrong, fix]: &[&str; 4]| warnings.lines().any(|it| it.contains(wrong) && it.contains(fix));
        ensure!(MISTAKES.iter().all(is_named) && warnings.lines().count() == MISTAKES.len(), "{warnings}");
        Ok(Some(()))
    })
    .await
}

/// The user may create the resources, and read nothing else.
async fn warnings_tell_nothing_that_the_user_may_not_read(trial: &Trial) -> Result<()> {
    kubectl(trial, &["create", "role", "author", "--verb=get,create", "--resource", KINDS])?;
    kubectl(trial, &["create", "rolebinding", "author", "--role=author", "--user=author"])?;
    // A busy injector skips its warnings. So this can take several attempts, and none of them may tell too much.
    let mut told = String::new();
    wait_for("the author is warned about the type", TIMEOUT, async || {
        told += &apply(trial, WRONG, &["--dry-run=server", "--as=author"])?;
        Ok(told.contains("state.reddis").then_some(()))
    })
    .await?;
    ensure!(!told.contains("in namespace"), "{told}");
    Ok(())
}

async fn conditions_and_events_name_them(trial: &Trial) -> Result<()> {
    wait_for("each mistake is in a condition and has one Event", TIMEOUT, async || {
        let (resources, events) = (items(trial, KINDS)?, items(trial, "events")?);
        for [name, reason, wrong, fix] in MISTAKES {
            let names_it = |text: &Value| text.as_str().is_some_and(|text| text.contains(wrong) && text.contains(fix));
            let mut own = resources.iter().filter(|resource| resource["metadata"]["name"] == name);
            ensure!(own.any(|it| names_it(&it["status"]["conditions"][0]["message"])), "no condition has {wrong}");
            let own =
                events.iter().filter(|event| event["involvedObject"]["name"] == name && event["reason"] == reason);
            let messages: Vec<_> = own.map(|event| &event["message"]).collect();
            ensure!(matches!(messages[..], [message] if names_it(message)), "Events {reason}: {messages:?}");
        }
        Ok(Some(()))
    })
    .await
}

async fn seven_mistakes_are_named_with_their_fixes_until_they_are_mended() -> Result<()> {
    with_namespace("mistakes", async |trial| {
        // The resources are for an app without pods, because they would end its sidecars.
        trial.apply(App::new("order-service").replicas(0).deployment()).await?;
        trial.apply(App::new("web").deployment()).await?;
        warnings_name_them(trial).await?;
        warnings_tell_nothing_that_the_user_may_not_read(trial).await?;
        apply(trial, WRONG, &[])?;
        conditions_and_events_name_them(trial).await?;
        let wrong = [
            "NAME TYPE VALID SIDECARS-IN-SCOPE REASON AGE",
            "carts state.reddis False 0 UnknownType",
            "orders state.redis False 0 SecretMissing",
            "calls False 0 BadPolicy",
            "new-orders events orders False 0 MissingPubsub",
        ];
        shows(trial, &wrong).await?;

        apply(trial, MENDED, &[])?;
        let mended = [
            "carts state.in-memory True 0 Valid",
            "orders state.redis True 0 Valid",
            "events pubsub.in-memory True 1 Valid",
            "calls True 0 Valid",
            "new-orders events orders True 0 Valid",
        ];
        shows(trial, &mended).await
    })
    .await
}
