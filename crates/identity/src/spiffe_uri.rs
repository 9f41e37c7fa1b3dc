//! SPIFFE IDs with any path, as certificates may have them.
//!
//! For IDs of Dapr see [`crate::SpiffeId`].

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use crate::spiffe_syntax::{SCHEME, split};
use crate::{NameError, TrustDomain};

/// A valid SPIFFE ID with any path.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SpiffeUri {
    trust_domain: TrustDomain,
    path: Arc<str>,
}

impl SpiffeUri {
    /// Reads a SPIFFE ID.
    pub fn parse(text: &str) -> Result<Self, NameError> {
        let (domain, path) = split(text)?;
        Ok(Self { trust_domain: TrustDomain::parse_bare(domain)?, path: path.into() })
    }

    /// The part between `spiffe://` and the path.
    pub fn trust_domain(&self) -> &TrustDomain {
        &self.trust_domain
    }

    /// The path after the trust domain. It is either empty or starts with a slash.
    pub fn path(&self) -> &str {
        &self.path
    }
}

impl FromStr for SpiffeUri {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, NameError> {
        Self::parse(text)
    }
}

impl fmt::Display for SpiffeUri {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}{}", self.trust_domain, self.path)
    }
}

impl fmt::Debug for SpiffeUri {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
