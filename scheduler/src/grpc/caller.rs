//! Authorizes the requests of sidecars. With mTLS, the namespace and app id in a request must match the caller's
//! certificate, so an app can act only for itself.

use identity::Caller;

use crate::grpc::status::Refusal;

/// Checks that `caller` may act for the app `app_id` in `namespace`. Without mTLS, it is enough that both names are
/// given.
pub fn authorize(caller: &Caller, namespace: &str, app_id: &str) -> Result<(), Refusal> {
    match caller {
        _ if namespace.is_empty() || app_id.is_empty() => Err(Refusal::Nameless),
        Caller::Unauthenticated => Ok(()),
        Caller::Nameless => Err(Refusal::NoIdentity),
        Caller::Named(id) if id.namespace().as_str() == namespace && id.app_id().as_str() == app_id => Ok(()),
        Caller::Named(_) => Err(Refusal::ForeignIdentity),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn with_mtls_a_caller_can_act_only_for_its_own_app() {
        let named = Caller::Named("spiffe://td/ns/ns/app".parse().expect("an identity"));
        assert_eq!(authorize(&named, "ns", "app"), Ok(()));
        assert_eq!(authorize(&named, "ns", "other"), Err(Refusal::ForeignIdentity));
        assert_eq!(authorize(&named, "other", "app"), Err(Refusal::ForeignIdentity));
        assert_eq!(authorize(&Caller::Nameless, "ns", "app"), Err(Refusal::NoIdentity));
        assert_eq!(authorize(&Caller::Unauthenticated, "ns", "app"), Ok(()));
        for caller in [named, Caller::Nameless, Caller::Unauthenticated] {
            for (namespace, app_id) in [("", "app"), ("ns", "")] {
                assert_eq!(authorize(&caller, namespace, app_id), Err(Refusal::Nameless));
            }
        }
    }
}
