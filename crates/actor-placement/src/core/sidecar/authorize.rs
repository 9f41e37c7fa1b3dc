//! Checks every message of a sidecar: that its app id and namespace match its certificate (with mTLS), that it is
//! within the size limits, and that it claims no actor type that is reserved for another app.

use identity::{AppId, Caller, Namespace, may_host};

use super::bounds::{Excess, LONGEST_NAME, MAX_TYPE_BYTES, MAX_TYPES};
use super::message::Operation;
use crate::core::table::records::logged_bytes;

/// Why a message is refused. Most texts must stay as upstream has them: docs/compatibility/placement.md#fixed-texts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("failed to get client ID from context")]
    NoClientId,
    /// The message has a version but no operation. Only acknowledgements have a version, and they name their operation.
    #[error("both operation and version must be set or both must be unset")]
    VersionWithoutOperation,
    #[error("host ID and namespace must be provided")]
    Incomplete,
    #[error("provided app ID {claimed} doesn't match the one in the SPIFFE ID ({proven})")]
    ForeignAppId { claimed: String, proven: AppId },
    #[error("provided client namespace {claimed} doesn't match the one in the SPIFFE ID ({proven})")]
    ForeignNamespace { claimed: String, proven: Namespace },
    #[error("entity {entity} is not allowed for app ID {app_id} in namespace {namespace}")]
    ForeignEntity { entity: String, app_id: String, namespace: String },
    #[error("status report has too many {0}")]
    Excess(Excess),
}

/// The fields of a sidecar's message that [`authorize`] checks.
#[derive(Clone, Copy, Debug)]
pub struct Claim<'a> {
    pub name: &'a str,
    pub app_id: &'a str,
    pub namespace: &'a str,
    pub operation: Operation,
    /// Whether the message has a version.
    pub versioned: bool,
    /// The actor types that the sidecar wants to host.
    pub entities: &'a [String],
}

pub fn authorize(caller: &Caller, claim: &Claim<'_>) -> Result<(), Refusal> {
    if *caller == Caller::Nameless {
        return Err(Refusal::NoClientId);
    }
    if claim.operation == Operation::Unknown && claim.versioned {
        return Err(Refusal::VersionWithoutOperation);
    }
    if claim.app_id.is_empty() || claim.namespace.is_empty() {
        return Err(Refusal::Incomplete);
    }
    // Size is checked first, because the following refusals quote fields of the message.
    check_size(claim).map_err(Refusal::Excess)?;
    if let Caller::Named(id) = caller {
        if claim.app_id != id.app_id().as_str() {
            return Err(Refusal::ForeignAppId { claimed: claim.app_id.into(), proven: id.app_id().clone() });
        }
        if claim.namespace != id.namespace().as_str() {
            return Err(Refusal::ForeignNamespace { claimed: claim.namespace.into(), proven: id.namespace().clone() });
        }
    }
    match claim.entities.iter().find(|e| !may_host(e, claim.namespace, claim.app_id)) {
        Some(entity) => Err(Refusal::ForeignEntity {
            entity: entity.clone(),
            app_id: claim.app_id.into(),
            namespace: claim.namespace.into(),
        }),
        None => Ok(()),
    }
}

fn check_size(claim: &Claim<'_>) -> Result<(), Excess> {
    Excess::check("bytes in the host name", logged_bytes(claim.name), LONGEST_NAME)?;
    Excess::check("bytes in the app ID", logged_bytes(claim.app_id), LONGEST_NAME)?;
    Excess::check("bytes in the namespace", logged_bytes(claim.namespace), LONGEST_NAME)?;
    Excess::check("actor types", claim.entities.len(), MAX_TYPES)?;
    let lengths = || claim.entities.iter().map(|entity| logged_bytes(entity));
    Excess::check("bytes in one actor type", lengths().max().unwrap_or_default(), LONGEST_NAME)?;
    Excess::check("bytes in all actor types", lengths().sum(), MAX_TYPE_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim<'a>(app_id: &'a str, namespace: &'a str, entities: &'a [String]) -> Claim<'a> {
        Claim { name: "10.0.0.1:50002", app_id, namespace, operation: Operation::Report, versioned: false, entities }
    }

    fn named(namespace: &str, app_id: &str) -> Caller {
        Caller::Named(format!("spiffe://td/ns/{namespace}/{app_id}").parse().expect("an identity"))
    }

    #[test]
    fn without_mtls_any_app_id_and_namespace_is_accepted() {
        assert_eq!(authorize(&Caller::Unauthenticated, &claim("a", "b", &[])), Ok(()));
    }

    #[test]
    fn with_mtls_id_and_namespace_must_be_the_peers() {
        let peer = named("default", "app-1");
        assert_eq!(authorize(&peer, &claim("app-1", "default", &[])), Ok(()));
        assert_eq!(
            authorize(&peer, &claim("app-2", "default", &[])).unwrap_err().to_string(),
            "provided app ID app-2 doesn't match the one in the SPIFFE ID (app-1)"
        );
        assert_eq!(
            authorize(&peer, &claim("app-1", "other", &[])).unwrap_err().to_string(),
            "provided client namespace other doesn't match the one in the SPIFFE ID (default)"
        );
        assert_eq!(
            authorize(&peer, &claim("app-1", "", &[])).unwrap_err().to_string(),
            "host ID and namespace must be provided"
        );
    }

    #[test]
    fn a_nameless_peer_is_refused_before_anything_else_is_looked_at() {
        let mut bad = claim("", "", &[]);
        bad.operation = Operation::Unknown;
        bad.versioned = true;
        assert_eq!(authorize(&Caller::Nameless, &bad), Err(Refusal::NoClientId));
        assert_eq!(authorize(&Caller::Unauthenticated, &bad), Err(Refusal::VersionWithoutOperation));
    }

    #[test]
    fn a_report_is_refused_only_above_its_bounds() {
        let refused = |types: usize, bytes: usize| {
            let entities = vec!["x".repeat(bytes); types];
            let refusal = authorize(&Caller::Unauthenticated, &claim("app", "ns", &entities)).err();
            refusal.map(|refusal| refusal.to_string())
        };
        assert_eq!((refused(1000, 65), refused(256, 256)), (None, None));
        for ((types, bytes), text) in [
            ((1001, 1), "actor types: found 1001, at most 1000 are allowed"),
            ((1, 257), "bytes in one actor type: found 257, at most 256 are allowed"),
            ((1000, 66), "bytes in all actor types: found 66000, at most 65536 are allowed"),
        ] {
            assert_eq!(refused(types, bytes), Some(format!("status report has too many {text}")));
        }
        let long = "n".repeat(257);
        assert!(authorize(&Caller::Unauthenticated, &claim("app", &long, &[])).is_err());
    }

    #[test]
    fn no_refusal_quotes_what_is_too_long() {
        let long = "x".repeat(LONGEST_NAME + 1);
        let reserved = [format!("dapr.internal.{long}")];
        for claim in [claim(&long, "ns", &[]), claim("app", &long, &[]), claim("app", "ns", &reserved)] {
            let refusal = authorize(&named("ns", "app"), &claim).unwrap_err();
            assert!(refusal.to_string().len() < LONGEST_NAME, "{refusal}");
        }
    }

    #[test]
    fn reserved_types_belong_to_the_app_they_name() {
        for allowed in ["dapr.internal.default.app-1", "dapr.internal.default.app-1.workflow", "dapr.internalize", "x"]
        {
            let entities = ["ok".to_owned(), allowed.to_owned()];
            assert_eq!(authorize(&Caller::Unauthenticated, &claim("app-1", "default", &entities)), Ok(()), "{allowed}");
        }
        for foreign in [
            "dapr.internal",
            "dapr.internal.",
            "dapr.internal.foo.bar",
            "dapr.internal.default.",
            "dapr.internal.default.app-2",
            "dapr.internal.default.app-10",
        ] {
            let entities = ["ok".to_owned(), foreign.to_owned()];
            let refused = authorize(&named("default", "app-1"), &claim("app-1", "default", &entities)).unwrap_err();
            assert_eq!(
                refused.to_string(),
                format!("entity {foreign} is not allowed for app ID app-1 in namespace default")
            );
        }
    }

    #[test]
    fn an_app_id_with_dots_may_host_its_own_workflow_types() {
        let entities = ["dapr.internal.ns.my.app.workflow".to_owned()];
        assert_eq!(authorize(&Caller::Unauthenticated, &claim("my.app", "ns", &entities)), Ok(()));
    }
}
