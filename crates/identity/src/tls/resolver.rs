//! Gives rustls the service's current certificate and key (its SVID) at each handshake, so that a renewed certificate
//! is used without a restart.

use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use crate::SvidRx;

#[derive(Debug)]
pub(super) struct CurrentSvid(pub(super) SvidRx);

impl CurrentSvid {
    fn certified(&self) -> Option<Arc<CertifiedKey>> {
        self.0.borrow().as_ref().map(|svid| svid.certified())
    }
}

impl ResolvesServerCert for CurrentSvid {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.certified()
    }
}

impl ResolvesClientCert for CurrentSvid {
    fn resolve(&self, _root_hint_subjects: &[&[u8]], _schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.certified()
    }

    fn has_certs(&self) -> bool {
        self.0.borrow().is_some()
    }
}
