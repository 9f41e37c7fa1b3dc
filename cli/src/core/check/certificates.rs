//! The checks of sentry's certificate authority (CA): whether its root and its issuer are usable and when they expire,
//! and whether sidecars accept its JWT signing key.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::ConfigMap;
use serde_json::Value;

use super::facts::Facts;
use super::verdict::Verdict;
use crate::core::facts::certificate::{RENEWAL_TIME, chain_end, signers_end};
use crate::core::facts::metrics::Metrics;
use crate::core::facts::role::Role;
use crate::core::facts::seen::Unseen;
use crate::core::facts::service::Service;
use crate::core::output::words::{items, span, text, when};

const OWN_CA: &str = "docs/sentry.md#bring-your-own-ca";
const ROTATION: &str = "docs/sentry.md#rotate-the-root-certificate";
const RENEWALS: &str = "docs/external-issuer.md#renewals";
/// The manual's section on CA migration.
const MOVING: &str = "docs/external-issuer.md#ca-migration";
/// The metric with the seconds for which sentry can still sign without a renewal of its issuer. Sentry exports it only
/// while its issuer comes from an external authority.
const REMAINING: &str = "dapr_sentry_issuer_remaining_seconds";
/// The metric with the seconds until an issuer from an external authority is due for renewal. It is negative once that
/// time has passed.
const RENEWAL: &str = "dapr_sentry_issuer_renewal_seconds";
/// How long after its due time a renewal counts as overdue.
const RENEWAL_GRACE: SignedDuration = SignedDuration::from_mins(1);
const STORE_VALID: &str = "store a valid CA in the Secret dapr-trust-bundle, for example with `kubectl dapr restore`";
/// The largest RSA key, in bits, that daprd 1.19.1 and later accept in a JSON Web Key Set.
const JWT_KEY_BITS: usize = 4096;

fn sentry_metrics(facts: &Facts) -> impl Iterator<Item = &Metrics> {
    facts.service(Role::Sentry).into_iter().flat_map(Service::metrics).map(|(_, metrics)| metrics)
}

/// Whether any replica of sentry has a value above zero for this metric.
fn sentry_shows(facts: &Facts, metric: &str) -> bool {
    sentry_metrics(facts).any(|metrics| metrics.sum(metric).is_some_and(|sum| sum > 0.0))
}

/// Judges a certificate of the CA by its expiry time `end`. `what` names it in the message, such as "root".
fn expiry(what: &str, end: Timestamp, facts: &Facts) -> Verdict {
    let time = format!("{}, on {}", when(end, facts.now), end.strftime("%Y-%m-%d"));
    if end <= facts.now {
        return Verdict::failed(format!("the {what} expired {time}"), STORE_VALID, OWN_CA);
    }
    let message = format!("the {what} expires {time}");
    if end.duration_since(facts.now) >= RENEWAL_TIME {
        Verdict::ok(message)
    } else if sentry_metrics(facts).any(|metrics| metrics.sum(REMAINING).is_some()) {
        Verdict::warning(message, "renew it in the external authority, or move to another root", MOVING)
    } else if sentry_shows(facts, "dapr_sentry_root_rotation_phase") {
        Verdict::warning(message, "a rotation is in progress: run kubectl dapr restart --all-namespaces", ROTATION)
    } else if facts.service(Role::Sentry).is_some_and(Service::is_ours) {
        let start = format!("kubectl annotate secret dapr-trust-bundle --namespace {}", facts.namespace);
        Verdict::warning(message, format!("renew your own CA, or: {start} dapr.io/ca-rotation=start"), ROTATION)
    } else {
        Verdict::warning(message, "dapr mtls renew-certificate --kubernetes --restart, and restart all apps", OWN_CA)
    }
}

/// Checks when the root certificate expires. The root that expires last is used, because the old root stays published
/// during and after a rotation.
pub fn root(facts: &Facts) -> Verdict {
    let newest = match &facts.anchors {
        Ok(anchors) => anchors.iter().map(|anchor| anchor.not_after).max(),
        Err(Unseen::Absent) => None,
        Err(reason) => return Verdict::unknown(reason),
    };
    newest.map_or_else(
        || {
            let message = "the ConfigMap dapr-trust-bundle has no root certificate";
            Verdict::failed(
                message,
                "sentry writes that ConfigMap, so read sentry's log",
                "docs/sentry.md#objects-and-files",
            )
        },
        |end| expiry("root", end, facts),
    )
}

/// Checks an issuer that comes from an external authority. Such an issuer may be short-lived, so what counts is whether
/// it is renewed in time, not when it expires. For any other issuer the result is `None`, unless sentry is trying to
/// switch to an external one and fails.
fn external_issuer(facts: &Facts) -> Option<Verdict> {
    let seconds = |name| {
        let least = sentry_metrics(facts).filter_map(|metrics| metrics.sum(name)).reduce(f64::min)?;
        SignedDuration::try_from_secs_f64(least).ok()
    };
    let problem = sentry_metrics(facts).flat_map(|it| it.above("dapr_sentry_issuer_problem", "reason", 0.0)).next();
    let selector = "--field-selector involvedObject.name=dapr-trust-bundle";
    let fix = format!("read why: kubectl get events --namespace {} {selector}", facts.namespace);
    let Some((left, due)) = seconds(REMAINING).zip(seconds(RENEWAL)) else {
        let end = seconds("dapr_sentry_issuer_expiry_seconds").and_then(|left| facts.now.checked_add(left).ok())?;
        let message = format!("sentry cannot move to the external root ({}); its issuer expires", problem?);
        return Some(Verdict::warning(format!("{message} {}", when(end, facts.now)), fix, MOVING));
    };
    let end = facts.now.checked_add(left).ok()?;
    let lasts = format!("the issuer is valid until {}, for {}", end.strftime("%Y-%m-%d %H:%M UTC"), span(left));
    let why = problem.map(|problem| format!(" ({problem})")).unwrap_or_default();
    let overdue = format!("the issuer's renewal is overdue by {}{why}; {lasts}", span(due.abs()));
    let chain = facts.issuer_chain.as_deref().ok().zip(facts.anchors.as_deref().ok());
    let signers_end = chain.and_then(|(chain, anchors)| signers_end(chain, anchors));
    Some(match signers_end {
        _ if left < due.abs() && due.is_negative() => Verdict::failed(overdue, fix, RENEWALS),
        _ if due < -RENEWAL_GRACE => Verdict::warning(overdue, fix, RENEWALS),
        _ if problem.is_some() => Verdict::warning(format!("sentry gets no new issuer{why}; {lasts}"), fix, RENEWALS),
        Some(end) if end.duration_since(facts.now) < RENEWAL_TIME => expiry("signer of the issuer", end, facts),
        _ => Verdict::ok(format!(
            "the external authority renews the issuer in {}; {lasts}",
            span(due.max(SignedDuration::ZERO))
        )),
    })
}

/// Checks that the issuer is usable, and when it expires. The certificate in the Secret is preferred to sentry's
/// metrics if the user may read it, because a sentry with an unusable issuer may not be running.
pub fn issuer(facts: &Facts) -> Verdict {
    let metrics = || sentry_metrics(facts);
    let stored =
        facts.issuer_chain.as_ref().ok().map(|chain| chain_end(chain, facts.anchors.as_deref().unwrap_or_default()));
    let problem = metrics().flat_map(|metrics| metrics.above("dapr_sentry_bundle_problem", "reason", 0.0)).next();
    let reported = metrics().find_map(|metrics| {
        let seconds = metrics.sum("dapr_sentry_issuercert_expiry_timestamp")?;
        Timestamp::from_duration(SignedDuration::try_from_secs_f64(seconds).ok()?).ok()
    });
    match (stored, problem) {
        (Some(Some(end)), _) if end <= facts.now => expiry("issuer", end, facts),
        (Some(None), _) => {
            Verdict::failed("the issuer's certificate in the Secret cannot be read", STORE_VALID, OWN_CA)
        }
        (_, Some("unreachable")) => Verdict::failed(
            "sentry cannot read the Secret with the CA; it signs with the last one until it restarts",
            "leave the CA as it is; sentry's log tells whether a network policy or its RBAC roles keep it from the API server",
            "docs/security.md#who-reaches-whom",
        ),
        (_, Some(problem)) => Verdict::failed(
            format!("sentry cannot use the stored CA ({problem}); it signs with the last valid one until it restarts"),
            STORE_VALID,
            OWN_CA,
        ),
        _ if sentry_shows(facts, "dapr_sentry_leaving_external_root") => Verdict::warning(
            "no external authority is configured any more, so sentry moves to a root of its own",
            "restore dapr_sentry.externalIssuer to undo that, or run kubectl dapr restart --all-namespaces",
            MOVING,
        ),
        _ => external_issuer(facts).unwrap_or_else(|| match stored.flatten().or(reported) {
            Some(end) => expiry("issuer", end, facts),
            None => Verdict::of(&facts.issuer_chain, |_| Verdict::unknown(&"sentry does not report it")),
        }),
    }
}

/// Before an installation, reports the CA that an uninstalled release has left. `None` if there is none.
pub fn leftovers(facts: &Facts) -> Option<Verdict> {
    let end = chain_end(facts.issuer_chain.as_ref().ok()?, facts.anchors.as_deref().unwrap_or_default())?;
    let fix = format!(
        "to start anew, delete that CA and the jobs: kubectl delete secret,configmap,service,pvc --namespace {} \
         --selector 'app in (dapr-sentry,dapr-placement-server,dapr-scheduler-server)'",
        facts.namespace
    );
    let (left, link) = ("an uninstalled release has left its CA", "docs/install.md#uninstall");
    Some(if end <= facts.now {
        Verdict::failed(format!("{left}, which expired {}", when(end, facts.now)), fix, link)
    } else {
        Verdict::note(&format!("{left}, which an installation with the same name and values goes on with"), &fix, link)
    })
}

/// Warns if the trust bundle's ConfigMap publishes a JWT signing key that is too large for this release's default
/// sidecar; otherwise `None`. All entries are searched for a key set, because their names are configurable.
pub fn jwt_key(config_map: &ConfigMap) -> Option<Verdict> {
    let values = config_map.data.as_ref()?.values();
    let sets: Vec<Value> = values.filter_map(|value| serde_json::from_str(value).ok()).collect();
    let keys = sets.iter().flat_map(|set| items(&set["keys"]));
    let moduli = keys.filter_map(|key| BASE64_URL_SAFE_NO_PAD.decode(text(&key["n"]).trim_end_matches('=')).ok());
    let bits = moduli.map(|modulus| 8 * modulus.iter().skip_while(|byte| **byte == 0).count()).max()?;
    let message = format!("sentry publishes a JWT key of {bits} bits, which daprd 1.19.1 and later refuse");
    let fix = format!("change to a key of at most {JWT_KEY_BITS} bits, before applications get the new sidecar");
    (bits > JWT_KEY_BITS).then(|| Verdict::warning(message, fix, "docs/sentry.md#change-the-jwt-signing-key"))
}
