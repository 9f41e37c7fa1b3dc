//! HTTP errors for requests that never reach the review: the body is empty or exceeds a limit of the server, or the
//! content type is not JSON. The texts for an empty body and a wrong content type are upstream's. The rejection of a
//! pod is no HTTP error, and has status 200.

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
