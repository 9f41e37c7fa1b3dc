//! Certificates and kubeconfigs of a local cluster, all signed by one CA.
//!
//! They are new for each cluster and are stored in its state folder.

use std::path::PathBuf;

use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_RSA_SHA256,
};
use time::{Duration, OffsetDateTime};

use crate::state::State;

/// Far more than the lifetime of a test cluster.
const VALIDITY: Duration = Duration::days(365);

pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: String,
}

/// A certificate and its private key in PEM.
pub struct Signed {
    pub certificate: String,
    pub key: String,
}

impl Authority {
    pub fn generate() -> Result<Self> {
        let mut params = params("dapr-e2e-ca", None, &[])?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
        let key = KeyPair::generate().context("generate the cluster CA's key")?;
        let certificate = params.self_signed(&key).context("sign the cluster CA")?.pem();
        Ok(Self { issuer: Issuer::new(params, key), certificate })
    }

    /// Returns the CA certificate in PEM.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// Signs a certificate for a server with these DNS names and IP addresses. It is also valid for a client.
    pub fn server(&self, name: &str, names: &[&str]) -> Result<Signed> {
        let mut params = params(name, None, names)?;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        self.sign(&params)
    }

    /// Signs a client certificate.
    pub fn client(&self, user: &str, group: Option<&str>) -> Result<Signed> {
        let mut params = params(user, group, &[])?;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        self.sign(&params)
    }

    fn sign(&self, params: &CertificateParams) -> Result<Signed> {
        let key = KeyPair::generate().context("generate a key")?;
        let certificate = params.signed_by(&key, &self.issuer).context("sign a certificate")?.pem();
        Ok(Signed { certificate, key: key.serialize_pem() })
    }

    /// Writes a kubeconfig for the API server at `server`.
    pub fn kubeconfig(&self, state: &State, role: &Role<'_>, server: &str) -> Result<PathBuf> {
        let client = self.client(role.user, role.group)?;
        let text = format!(
            "apiVersion: v1\nkind: Config\ncurrent-context: dapr-e2e\n\
             clusters:\n- name: dapr-e2e\n  cluster:\n    server: {server}\n    certificate-authority-data: {}\n\
             users:\n- name: {user}\n  user:\n    client-certificate-data: {}\n    client-key-data: {}\n\
             contexts:\n- name: dapr-e2e\n  context:\n    cluster: dapr-e2e\n    user: {user}\n",
            STANDARD.encode(&self.certificate),
            STANDARD.encode(&client.certificate),
            STANDARD.encode(&client.key),
            user = role.user,
        );
        state.write_secret(role.file, text)
    }
}

/// The user of a kubeconfig.
pub struct Role<'a> {
    /// Name of the file in the state folder.
    pub file: &'a str,
    pub user: &'a str,
    pub group: Option<&'a str>,
}

/// Creates a key for service account tokens. It is an RSA key, as in most clusters.
pub fn service_account_key() -> Result<String> {
    let key = KeyPair::generate_for(&PKCS_RSA_SHA256).context("generate the service account key")?;
    Ok(key.serialize_pem())
}

fn params(name: &str, group: Option<&str>, names: &[&str]) -> Result<CertificateParams> {
    let names: Vec<String> = names.iter().map(|&n| n.to_owned()).collect();
    let mut params = CertificateParams::new(names).context("parse the names for a certificate")?;
    params.distinguished_name.push(DnType::CommonName, name);
    if let Some(group) = group {
        params.distinguished_name.push(DnType::OrganizationName, group);
    }
    let now = OffsetDateTime::now_utc();
    params.not_before = now - Duration::minutes(5);
    params.not_after = now + VALIDITY;
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}
