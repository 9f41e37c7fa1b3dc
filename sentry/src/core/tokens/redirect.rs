//! Decides which redirects of a JWKS server are followed. The status codes and the max number of requests are those of
//! Go's HTTP client, but a redirect from HTTPS to HTTP is refused.

use http::uri::Scheme;
use http::{HeaderValue, StatusCode, Uri};
use iri_string::types::{UriAbsoluteStr, UriReferenceStr};

/// Max number of requests in one chain of redirects, as in Go.
const MAX_REQUESTS: usize = 10;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RedirectError {
    #[error("stopped after {MAX_REQUESTS} redirects")]
    TooMany,
    #[error("redirect to {0:?}, which is no http or https URL")]
    NoUrl(String),
    /// A redirect from HTTPS to HTTP, which would let an attacker on the network insert keys.
    #[error("redirect from https to {0}, which is not encrypted")]
    Unencrypted(Uri),
}

/// Returns the URL that a response redirects to, or `None` if it is not a redirect. `from` is the URL that was
/// requested, and `requests` is the number of requests so far, including that one.
pub fn target(
    from: &Uri,
    status: StatusCode,
    location: Option<&HeaderValue>,
    requests: usize,
) -> Result<Option<Uri>, RedirectError> {
    let (301 | 302 | 303 | 307 | 308, Some(location)) = (status.as_u16(), location) else { return Ok(None) };
    if requests >= MAX_REQUESTS {
        return Err(RedirectError::TooMany);
    }
    let target = resolve(from, location)
        .ok_or_else(|| RedirectError::NoUrl(String::from_utf8_lossy(location.as_bytes()).into_owned()))?;
    if from.scheme() == Some(&Scheme::HTTPS) && target.scheme() != Some(&Scheme::HTTPS) {
        return Err(RedirectError::Unencrypted(target));
    }
    Ok(Some(target))
}

fn resolve(from: &Uri, location: &HeaderValue) -> Option<Uri> {
    let from = from.to_string();
    let location = UriReferenceStr::new(location.to_str().ok()?).ok()?;
    let target: Uri = location.resolve_against(UriAbsoluteStr::new(&from).ok()?).to_string().parse().ok()?;
    let is_web = target.scheme() == Some(&Scheme::HTTPS) || target.scheme() == Some(&Scheme::HTTP);
    (is_web && target.host().is_some_and(|host| !host.is_empty())).then_some(target)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn follow(from: &str, location: &str) -> Result<Option<String>, RedirectError> {
        let location = HeaderValue::from_str(location).unwrap();
        let target = target(&from.parse().unwrap(), StatusCode::FOUND, Some(&location), 1)?;
        Ok(target.map(|target| target.to_string()))
    }

    #[test]
    fn a_location_is_absolute_or_relative_to_the_requested_url() {
        for (location, target) in [
            ("https://other.example/keys?v=2#part", "https://other.example/keys?v=2"),
            ("//other.example/keys", "https://other.example/keys"),
            ("/keys", "https://a.example:8443/keys"),
            ("keys", "https://a.example:8443/old/keys"),
            ("../keys", "https://a.example:8443/keys"),
            ("?v=2", "https://a.example:8443/old/set?v=2"),
        ] {
            assert_eq!(follow("https://a.example:8443/old/set?v=1", location).unwrap().as_deref(), Some(target));
        }
    }

    #[test]
    fn https_redirects_only_to_https() {
        let refused = follow("https://a.example/", "http://b.example/").unwrap_err();
        assert_eq!(refused, RedirectError::Unencrypted("http://b.example/".parse().unwrap()));
        follow("http://a.example/", "http://b.example/").unwrap().unwrap();
        follow("http://a.example/", "https://b.example/").unwrap().unwrap();
    }

    #[test]
    fn the_error_names_an_invalid_url() {
        for location in ["file:///etc/passwd", "https://", "http://[::1", "a b", "mailto:a@b"] {
            assert_eq!(follow("http://a.example/", location), Err(RedirectError::NoUrl(location.into())));
        }
    }

    #[test]
    fn only_redirects_with_a_location_are_followed_up_to_ten_requests() {
        let (from, location) = (Uri::from_static("https://a.example/"), HeaderValue::from_static("/b"));
        for status in [200, 300, 304, 305, 404] {
            let status = StatusCode::from_u16(status).unwrap();
            assert_eq!(target(&from, status, Some(&location), 1), Ok(None));
        }
        for status in [301, 302, 303, 307, 308] {
            let status = StatusCode::from_u16(status).unwrap();
            assert_eq!(target(&from, status, None, 1), Ok(None));
            assert!(target(&from, status, Some(&location), 9).unwrap().is_some());
            assert_eq!(target(&from, status, Some(&location), 10), Err(RedirectError::TooMany));
        }
    }
}
