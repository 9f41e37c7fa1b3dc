//! The deadline for a command's requests. Unless the user has fixed it with `--timeout`, it is renewed with each page
//! of a long list, because no default timeout fits clusters of all sizes.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// The most by which renewals can extend a deadline in total.
const MAX_EXTENSION: Duration = Duration::from_mins(10);

/// A deadline that can be renewed. Clones share it, so renewing one clone renews all.
#[derive(Clone)]
pub struct Deadline {
    at: Arc<Mutex<Instant>>,
    timeout: Duration,
    /// The latest time to which renewals can move the deadline. `None` if the deadline is fixed.
    latest: Option<Instant>,
    /// The parent deadline, if this one was made by `part`.
    whole: Option<Box<Self>>,
}

impl Deadline {
    /// Starts a deadline that is `timeout` from now. With `is_fixed`, `renew` does not move it.
    pub fn new(timeout: Duration, is_fixed: bool) -> Self {
        let at = Instant::now() + timeout;
        Self { at: Arc::new(Mutex::new(at)), timeout, latest: (!is_fixed).then_some(at + MAX_EXTENSION), whole: None }
    }

    /// Starts an independent deadline that is `timeout` from now. It is fixed if this one is.
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self::new(timeout, self.latest.is_none())
    }

    /// Starts a child deadline for one step of a command. Renewing the child also renews this deadline, so that time
    /// remains for the next step.
    pub fn part(&self, timeout: Duration) -> Self {
        Self { whole: Some(Box::new(self.clone())), ..self.with_timeout(timeout) }
    }

    pub fn at(&self) -> Instant {
        *self.at.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Restarts the timeout from now, unless the deadline is fixed. The parent deadline is renewed too.
    pub fn renew(&self) {
        if let Some(whole) = &self.whole {
            whole.renew();
        }
        if let Some(latest) = self.latest {
            *self.at.lock().unwrap_or_else(PoisonError::into_inner) = latest.min(Instant::now() + self.timeout);
        }
    }
}
