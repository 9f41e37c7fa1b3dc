//! The token with which a service authenticates to sentry. Its file is read again for each certificate request.

use std::io;
use std::path::{Path, PathBuf};

use proto::sentry::v1::sign_certificate_request::TokenValidator as WireValidator;

/// Mount path of the projected token with sentry as audience.
const SENTRY_TOKEN: &str = "/var/run/secrets/dapr.io/sentrytoken/token";
/// Path of the service account's default token, the fallback for pods without the projected one.
const SERVICE_ACCOUNT_TOKEN: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";

/// Which validator of sentry checks the token.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TokenValidator {
    /// Sentry uses its default validator.
    #[default]
    Unspecified,
    /// Kubernetes checks the token in a TokenReview.
    Kubernetes,
    /// Sentry verifies the token with its configured JSON Web Key Set.
    Jwks,
}

impl TokenValidator {
    pub(super) fn wire(self) -> i32 {
        match self {
            Self::Unspecified => WireValidator::Unknown.into(),
            Self::Kubernetes => WireValidator::Kubernetes.into(),
            Self::Jwks => WireValidator::Jwks.into(),
        }
    }
}

/// Where the token comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TokenSource {
    /// No token. This is for a sentry outside Kubernetes that has no validator configured.
    None,
    /// The pod's projected token for sentry, or else the default token of its service account. If neither file exists,
    /// no token is sent.
    KubernetesPod,
    /// A file that the environment variable `DAPR_SENTRY_TOKEN_FILE` names.
    File {
        /// Path of the file.
        path: PathBuf,
        /// The validator for this token.
        validator: TokenValidator,
    },
}

/// Why the token is unreadable.
#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    /// `DAPR_SENTRY_TOKEN_FILE` is set but empty.
    #[error("environment variable DAPR_SENTRY_TOKEN_FILE is set but empty; give it a file or unset it")]
    EmptyVariable,
    /// The file cannot be read.
    #[error("sentry token file {path:?} cannot be read: {source}")]
    Unreadable {
        /// Path of the file.
        path: PathBuf,
        /// Error of the file system.
        source: io::Error,
    },
    /// The file has no token.
    #[error("sentry token file {path:?} is empty")]
    Empty {
        /// Path of the file.
        path: PathBuf,
    },
}

/// Where a service runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Host {
    /// In a pod, which has the token of its service account.
    Kubernetes,
    /// Anywhere else. There is a token only if `DAPR_SENTRY_TOKEN_FILE` names one.
    Standalone,
}

impl TokenSource {
    /// Chooses the source of the token. `token_file` is the value of the environment variable `DAPR_SENTRY_TOKEN_FILE`,
    /// and takes precedence over the pod's token.
    pub fn choose(host: Host, token_file: Option<&str>) -> Result<Self, TokenError> {
        match (token_file, host) {
            (Some(""), _) => Err(TokenError::EmptyVariable),
            (Some(path), _) => Ok(Self::File {
                path: path.into(),
                validator: match host {
                    Host::Kubernetes => TokenValidator::Kubernetes,
                    Host::Standalone => TokenValidator::Jwks,
                },
            }),
            (None, Host::Kubernetes) => Ok(Self::KubernetesPod),
            (None, Host::Standalone) => Ok(Self::None),
        }
    }

    /// The current token and its validator.
    pub(super) async fn read(&self) -> Result<(String, TokenValidator), TokenError> {
        match self {
            Self::None => Ok((String::new(), TokenValidator::Unspecified)),
            Self::File { path, validator } => Ok((read_file(path).await?, *validator)),
            Self::KubernetesPod => {
                let token = read_pod(Path::new(SENTRY_TOKEN), Path::new(SERVICE_ACCOUNT_TOKEN)).await?;
                // If neither file exists, no token is sent. Sentry decides whether it needs one.
                Ok(token.map_or_else(Default::default, |token| (token, TokenValidator::Kubernetes)))
            }
        }
    }
}

/// Reads `fallback` only if `projected` does not exist. Returns `None` if both are missing.
async fn read_pod(projected: &Path, fallback: &Path) -> Result<Option<String>, TokenError> {
    for path in [projected, fallback] {
        match read_file(path).await {
            Err(TokenError::Unreadable { source, .. }) if source.kind() == io::ErrorKind::NotFound => {}
            read => return read.map(Some),
        }
    }
    Ok(None)
}

async fn read_file(path: &Path) -> Result<String, TokenError> {
    match tokio::fs::read_to_string(path).await {
        Ok(token) if token.is_empty() => Err(TokenError::Empty { path: path.into() }),
        Ok(token) => Ok(token),
        Err(source) => Err(TokenError::Unreadable { path: path.into(), source }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_service_accounts_token_is_used_only_without_a_projected_one() {
        let folder = tempfile::tempdir().unwrap();
        let (projected, fallback) = (folder.path().join("sentry"), folder.path().join("account"));
        assert_eq!(read_pod(&projected, &fallback).await.unwrap(), None);
        std::fs::write(&fallback, "account").unwrap();
        assert_eq!(read_pod(&projected, &fallback).await.unwrap().unwrap(), "account");
        std::fs::write(&projected, "").unwrap();
        let empty = read_pod(&projected, &fallback).await.unwrap_err();
        assert!(matches!(empty, TokenError::Empty { path } if path == projected));
        std::fs::write(&projected, "sentry").unwrap();
        assert_eq!(read_pod(&projected, &fallback).await.unwrap().unwrap(), "sentry");
        std::fs::remove_file(&projected).unwrap();
        std::fs::create_dir(&projected).unwrap();
        let unreadable = read_pod(&projected, &fallback).await.unwrap_err();
        assert!(matches!(unreadable, TokenError::Unreadable { path, .. } if path == projected));
    }

    #[test]
    fn the_validator_follows_where_the_component_runs() {
        let choose = |host| match TokenSource::choose(host, Some("/token")).unwrap() {
            TokenSource::File { validator, .. } => validator,
            other => panic!("{other:?}"),
        };
        assert_eq!(choose(Host::Kubernetes), TokenValidator::Kubernetes);
        assert_eq!(choose(Host::Standalone), TokenValidator::Jwks);
    }
}
