//! Identifies the client that sent a request, so that a service can authorize it.

use crate::{Peer, SpiffeId};

/// What a server knows about the identity of a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Caller {
    /// The server runs without mTLS, so the client may claim any identity.
    Unauthenticated,
    /// The server requires mTLS, but the client has no certificate with a Dapr identity.
    Nameless,
    /// The client's certificate has this identity.
    Named(SpiffeId),
}

impl Caller {
    /// Identifies the client of a connection. `mtls` says whether the server requires client certificates.
    pub fn of(peer: Option<&Peer>, mtls: bool) -> Self {
        if !mtls {
            return Self::Unauthenticated;
        }
        peer.and_then(|peer| peer.id().ok()).map_or(Self::Nameless, Self::Named)
    }
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr, SocketAddr};

    use super::*;

    const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 1);

    fn with_certificate(id: &str) -> Peer {
        let mut params = rcgen::CertificateParams::default();
        params.subject_alt_names = vec![rcgen::SanType::URI(id.try_into().unwrap())];
        let certificate = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
        Peer::verified(ADDRESS, Some(certificate.der()))
    }

    #[test]
    fn only_a_dapr_identity_that_the_server_checked_names_a_caller() {
        let cart = with_certificate("spiffe://public/ns/shop/cart");
        let named = Caller::Named(SpiffeId::parse("spiffe://public/ns/shop/cart").unwrap());
        for (peer, mtls, caller) in [
            (Some(&cart), true, named),
            (Some(&cart), false, Caller::Unauthenticated),
            (Some(&with_certificate("spiffe://public/shop")), true, Caller::Nameless),
            (Some(&Peer::anonymous(ADDRESS)), true, Caller::Nameless),
            (None, true, Caller::Nameless),
        ] {
            assert_eq!(Caller::of(peer, mtls), caller, "{peer:?}");
        }
    }
}
