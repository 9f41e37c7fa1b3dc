//! HTTP errors for requests that are not admission reviews, with the same texts as upstream's injector. A response to
//! an admission review always has status 200, even if it rejects the pod.

use axum::response::{IntoResponse, Response};
use http::StatusCode;
use webhook_server::{BodyError, text};

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BadRequest {
    /// The body is empty or unreadable.
    #[error("empty body")]
    Empty,
    /// The content type is not JSON.
    #[error("invalid Content-Type, expected `application/json`")]
    ContentType,
    /// The body exceeds a limit of the server.
    #[error(transparent)]
    Limit(BodyError),
}

impl From<BodyError> for BadRequest {
    fn from(error: BodyError) -> Self {
        if error == BodyError::Broken { Self::Empty } else { Self::Limit(error) }
    }
}

impl IntoResponse for BadRequest {
    fn into_response(self) -> Response {
        match self {
            Self::Empty => text(StatusCode::BAD_REQUEST, &self.to_string()),
            Self::ContentType => text(StatusCode::UNSUPPORTED_MEDIA_TYPE, &self.to_string()),
            Self::Limit(error) => error.into_response(),
        }
    }
}
