//! The certificate authority.

use jiff::{SignedDuration, Timestamp};

use super::{Facts, Verdict};
use crate::core::certificate::{RENEWAL_TIME, chain_end};
use crate::core::seen::Unseen;
use crate::core::service::{Role, Service};
use crate::core::words::when;

const OWN_CA: &str = "docs/sentry.md#bring-your-own-ca";
const ROTATION: &str = "docs/sentry.md#a-new-root-without-a-restart";
const STORE_VALID: &str = "store a valid CA in the Secret dapr-trust-bundle, for example with `kubectl dapr restore`";

fn expiry(what: &str, end: Timestamp, facts: &Facts) -> Verdict {
    let time = format!("{}, on {}", when(end, facts.now), end.strftime("%Y-%m-%d"));
    if end <= facts.now {
        return Verdict::failed(format!("the {what} expired {time}"), STORE_VALID, OWN_CA);
    }
    let message = format!("the {what} expires {time}");
    if end.duration_since(facts.now) >= RENEWAL_TIME {
        Verdict::ok(message)
    } else if facts.service(Role::Sentry).is_some_and(Service::is_ours) {
        let start = format!("kubectl annotate secret dapr-trust-bundle --namespace {}", facts.namespace);
        Verdict::warning(message, format!("renew your own CA, or: {start} dapr.io/ca-rotation=start"), ROTATION)
    } else {
        Verdict::warning(message, "dapr mtls renew-certificate --kubernetes, and restart all apps", OWN_CA)
    }
}

/// The newest root counts, because the old one stays during and after a rotation.
pub fn root(facts: &Facts) -> Verdict {
    let newest = match &facts.anchors {
        Ok(anchors) => anchors.iter().map(|anchor| anchor.not_after).max(),
        Err(Unseen::Absent) => None,
        Err(reason) => return Verdict::unknown(reason),
    };
    newest.map_or_else(
        || {
            let message = "the ConfigMap dapr-trust-bundle has no root certificate";
            Verdict::failed(message, "sentry writes it: read its log", "docs/sentry.md#objects-and-files")
        },
        |end| expiry("root", end, facts),
    )
}

/// By the Secret if the user may read it, because a sentry with an unusable issuer may not run.
pub fn issuer(facts: &Facts) -> Verdict {
    let metrics = || facts.service(Role::Sentry).into_iter().flat_map(Service::metrics).map(|(_, metrics)| metrics);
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
        (_, Some(problem)) => Verdict::failed(
            format!("sentry cannot use the stored CA ({problem}); it signs with the last valid one until it restarts"),
            STORE_VALID,
            OWN_CA,
        ),
        _ => match stored.flatten().or(reported) {
            Some(end) => expiry("issuer", end, facts),
            None => Verdict::of(&facts.issuer_chain, |_| Verdict::unknown(&"sentry does not report it")),
        },
    }
}
