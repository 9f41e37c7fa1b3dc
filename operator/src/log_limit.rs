//! The limit for log lines that tenants cause.

use std::hash::Hash;
use std::time::Duration;

use runtime::log_limiter::LogLimiter;

/// At most 10 lines in a minute for each `K`, which is a namespace.
pub fn limited_log<K: Eq + Hash>() -> LogLimiter<K> {
    LogLimiter::new(10, Duration::from_mins(1))
}
