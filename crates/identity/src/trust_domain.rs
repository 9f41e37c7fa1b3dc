//! The trust domain of a SPIFFE ID.
//!
//! The parser follows go-spiffe, because its error texts reach users through sentry. If the text contains `:/`, it is
//! read as a SPIFFE ID whose trust domain is returned.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::NameError;
use crate::spiffe_syntax::{check_trust_domain, split};

/// A valid trust domain: lowercase letters, digits, dots, dashes and underscores; not empty.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TrustDomain(Arc<str>);

impl TrustDomain {
    /// Trust domain of workloads whose Configuration names none.
    pub const DEFAULT_WORKLOAD: &'static str = "public";

    /// Parses a trust domain such as `example.org`, or extracts it from a whole SPIFFE ID.
    pub fn parse(text: &str) -> Result<Self, NameError> {
        if text.is_empty() {
            return Err(NameError::MissingTrustDomain);
        }
        if text.contains(":/") {
            return split(text).map(|(domain, _)| Self(domain.into()));
        }
        Self::parse_bare(text)
    }

    /// Parses a trust domain alone, and rejects a whole SPIFFE ID.
    pub(crate) fn parse_bare(text: &str) -> Result<Self, NameError> {
        check_trust_domain(text)?;
        Ok(Self(text.into()))
    }

    /// Returns [`Self::DEFAULT_WORKLOAD`] as a trust domain.
    pub fn public() -> Self {
        Self(Self::DEFAULT_WORKLOAD.into())
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for TrustDomain {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, NameError> {
        Self::parse(text)
    }
}

impl TryFrom<String> for TrustDomain {
    type Error = NameError;

    fn try_from(text: String) -> Result<Self, NameError> {
        Self::parse(&text)
    }
}

impl From<TrustDomain> for String {
    fn from(name: TrustDomain) -> Self {
        name.as_str().to_owned()
    }
}

impl AsRef<str> for TrustDomain {
    fn as_ref(&self) -> &str {
        self.as_str()
    }
}

impl fmt::Display for TrustDomain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for TrustDomain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}
