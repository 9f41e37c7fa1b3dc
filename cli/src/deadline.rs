//! The time that a command has for its requests.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// No progress moves a deadline by more.
const MAX_EXTENSION: Duration = Duration::from_mins(10);

/// Clones share the time.
#[derive(Clone)]
pub struct Deadline {
    at: Arc<Mutex<Instant>>,
    timeout: Duration,
    /// How far it can move. `None` if it is fixed.
    latest: Option<Instant>,
    /// The one of which this is a part.
    whole: Option<Box<Self>>,
}

impl Deadline {
    /// Unless it `is_fixed`, the timeout begins anew with each page of a long list. No default fits clusters of all sizes.
    pub fn new(timeout: Duration, is_fixed: bool) -> Self {
        let at = Instant::now() + timeout;
        Self { at: Arc::new(Mutex::new(at)), timeout, latest: (!is_fixed).then_some(at + MAX_EXTENSION), whole: None }
    }

    /// Another one of the same kind.
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self::new(timeout, self.latest.is_none())
    }

    /// The same for a first step. Its progress moves this one too, so that time remains for the next step.
    pub fn part(&self, timeout: Duration) -> Self {
        Self { whole: Some(Box::new(self.clone())), ..self.with_timeout(timeout) }
    }

    pub fn at(&self) -> Instant {
        *self.at.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn renew(&self) {
        if let Some(whole) = &self.whole {
            whole.renew();
        }
        if let Some(latest) = self.latest {
            *self.at.lock().unwrap_or_else(PoisonError::into_inner) = latest.min(Instant::now() + self.timeout);
        }
    }
}
