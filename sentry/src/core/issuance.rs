//! From a request to a certificate: which identity the caller may have, and what is signed for it. Start reading at
//! `approval`.

pub mod approval;
pub mod csr;
pub mod dns_names;
pub mod identity_request;
pub mod images;
pub mod pod_identity;
pub mod profile;
pub mod refusal;
pub mod signer;
pub mod validity;
