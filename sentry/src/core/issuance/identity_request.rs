//! The identity that a client requests, and the checks that all validators share.

use identity::TrustDomain;

use super::refusal::Refusal;

const MAX_APP_ID_BYTES: usize = 64;

/// The fields of a request that determine the certificate.
#[derive(Debug, Clone, Copy)]
pub struct IdentityRequest<'a> {
    pub app_id: &'a str,
    pub namespace: &'a str,
    /// The requested trust domain; empty means `public`.
    pub trust_domain: &'a str,
    pub csr: &'a [u8],
}

impl IdentityRequest<'_> {
    /// Validates the fields, and returns the requested trust domain. App id, namespace and CSR must not be empty, and
    /// the app id must have no dots and at most 64 bytes. The error lists every one of these rules that is broken.
    pub fn check(&self) -> Result<TrustDomain, Refusal> {
        let faults: Vec<&str> = [
            (self.app_id.is_empty(), "parameter app-id cannot be empty"),
            (self.app_id.contains('.'), "parameter app-id cannot contain dots"),
            (self.app_id.len() > MAX_APP_ID_BYTES, "app ID must be 64 characters or less"),
            (self.csr.is_empty(), "CSR is required"),
            (self.namespace.is_empty(), "namespace is required"),
        ]
        .into_iter()
        .filter_map(|(fault, text)| fault.then_some(text))
        .collect();
        if !faults.is_empty() {
            return Err(Refusal::InvalidRequest(faults.join("\n")));
        }
        if self.trust_domain.is_empty() {
            return Ok(TrustDomain::public());
        }
        TrustDomain::parse(self.trust_domain).map_err(|error| Refusal::TrustDomain(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REQUEST: IdentityRequest<'static> =
        IdentityRequest { app_id: "app", namespace: "ns", trust_domain: "", csr: b"csr" };

    #[test]
    fn all_violated_common_checks_are_reported_together() {
        let long = "a.".repeat(33);
        let request = IdentityRequest { app_id: &long, namespace: "", trust_domain: "ok", csr: b"" };
        assert_eq!(
            request.check().unwrap_err().to_string(),
            "invalid request: parameter app-id cannot contain dots\n\
             app ID must be 64 characters or less\nCSR is required\nnamespace is required"
        );
        let request = IdentityRequest { app_id: "", ..REQUEST };
        assert_eq!(request.check().unwrap_err().to_string(), "invalid request: parameter app-id cannot be empty");
    }

    #[test]
    fn an_app_id_of_64_bytes_is_accepted_and_one_of_65_is_not() {
        assert!(IdentityRequest { app_id: &"a".repeat(64), ..REQUEST }.check().is_ok());
        assert!(IdentityRequest { app_id: &"a".repeat(65), ..REQUEST }.check().is_err());
        assert!(IdentityRequest { app_id: &"ä".repeat(33), ..REQUEST }.check().is_err());
    }

    #[test]
    fn an_invalid_trust_domain_gives_the_bare_spiffe_error() {
        assert_eq!(
            IdentityRequest { trust_domain: "a!b", ..REQUEST }.check().unwrap_err().to_string(),
            "trust domain characters are limited to lowercase letters, numbers, dots, dashes, and underscores"
        );
    }

    #[test]
    fn the_trust_domain_is_public_when_none_is_sent() {
        assert_eq!(REQUEST.check().unwrap(), TrustDomain::public());
        assert_eq!(IdentityRequest { trust_domain: "td", ..REQUEST }.check().unwrap().as_str(), "td");
    }
}
