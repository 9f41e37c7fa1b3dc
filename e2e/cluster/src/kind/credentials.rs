//! The passwords and tokens of the backends.

use anyhow::Result;
use rand::Rng;
use rand::distr::Alphanumeric;
use serde::{Deserialize, Serialize};

use crate::state::State;

/// Passwords and tokens, random for each cluster.
#[derive(Clone, Serialize, Deserialize)]
pub struct Credentials {
    pub valkey_password: String,
    pub openbao_token: String,
    pub minio_access_key: String,
    pub minio_secret_key: String,
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Credentials(…)")
    }
}

impl Credentials {
    /// Returns the credentials in this folder, or creates them.
    pub fn of(state: &State) -> Result<Self> {
        const FILE: &str = "backends.json";
        if let Some(known) = state.load(FILE)? {
            return Ok(known);
        }
        let made = Self {
            valkey_password: random(24),
            // No dot, because OpenBao reads what follows a dot as a namespace.
            openbao_token: random(26),
            minio_access_key: random(16),
            minio_secret_key: random(32),
        };
        state.save(FILE, &made)?;
        Ok(made)
    }
}

fn random(length: usize) -> String {
    rand::rng().sample_iter(Alphanumeric).take(length).map(char::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cluster_keeps_its_own_credentials() {
        let one = tempfile::tempdir().unwrap();
        let two = tempfile::tempdir().unwrap();
        let first = Credentials::of(&State::at(one.path().into())).unwrap();
        let again = Credentials::of(&State::at(one.path().into())).unwrap();
        let other = Credentials::of(&State::at(two.path().into())).unwrap();
        assert_eq!(first.valkey_password, again.valkey_password);
        assert_ne!(first.valkey_password, other.valkey_password);
    }
}
