//! The audit log: one line for each certificate that a caller gets, and lines for refusals.
//!
//! Anybody can cause refusals, so their lines are rate-limited per client address.

use std::net::IpAddr;

use proto::sentry::v1::SignCertificateRequest;
use runtime::log_limiter::{LogLimiter, cut};

use crate::core::issuance::approval::Caller;
use crate::core::issuance::images::Images;
use crate::crypto;
use crate::issuer::Issued;
use crate::status::SignError;

#[derive(Debug, Default)]
pub struct Audit(LogLimiter<IpAddr>);

pub struct Refused<'a> {
    pub request: &'a SignCertificateRequest,
    pub validator: &'static str,
    pub error: &'a SignError,
}

impl Audit {
    pub fn issued(request: &SignCertificateRequest, validator: &'static str, caller: &Caller, certificate: &Issued) {
        tracing::info!(
            audit = "issued",
            validator,
            namespace = request.namespace,
            app_id = request.id,
            trust_domain = %caller.trust_domain,
            service_account = caller.service_account.as_deref().unwrap_or_default(),
            pod = caller.pod.as_deref().unwrap_or_default(),
            images = (caller.images == Images::TooLarge).then_some("too_large"),
            serial = hex::encode(certificate.serial),
            sha256 = hex::encode(crypto::sha256(&certificate.leaf)),
            not_after = certificate.validity.not_after,
            "certificate issued"
        );
    }

    pub fn refused(&self, address: IpAddr, Refused { request, validator, error }: Refused<'_>) {
        let Some(left_out) = self.0.next(address) else { return };
        // Names in the request are not authenticated, so they are quoted and truncated.
        tracing::info!(
            audit = "refused",
            validator,
            reason = error.reason(),
            namespace = ?cut(&request.namespace),
            app_id = ?cut(&request.id),
            error = cut(&error.to_string()),
            left_out,
            "certificate refused"
        );
    }
}
