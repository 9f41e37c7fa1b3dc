//! Computes NotBefore and NotAfter of a leaf certificate.
//!
//! A leaf never outlives its issuer or root. NotBefore is backdated by the allowed clock skew, but by at most half of
//! the leaf's remaining lifetime. That keeps the midpoint between NotBefore and NotAfter in the future: a sidecar
//! renews at that midpoint, or at once if it has passed. The lifetime is shortened by a random jitter of up to 10 %, so
//! that sidecars that started together do not renew together.

use std::time::Duration;

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Min remaining validity of the issuer chain for signing a leaf, in seconds. A leaf with a shorter life could not be
/// renewed in time, and its sidecar would send requests in a loop.
pub const MIN_REMAINING_SECS: i64 = 120;
/// Max jitter, as the fraction by which a leaf's lifetime may be shortened.
const SPREAD: f64 = 0.1;
/// Longest allowed lifetime of a leaf: ten years.
const MAX_TTL: Duration = Duration::from_hours(87_600);
/// Longest allowed clock skew: one day.
const MAX_SKEW: Duration = Duration::from_hours(24);

/// Lifetime of leaves and allowed clock skew. Valid by construction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lifetimes {
    ttl: Duration,
    skew: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("spec.mtls.{field} is {found:?}, allowed is {allowed}")]
pub struct LifetimeError {
    field: &'static str,
    found: Duration,
    allowed: &'static str,
}

impl Default for Lifetimes {
    fn default() -> Self {
        Self { ttl: Duration::from_hours(24), skew: Duration::from_mins(15) }
    }
}

impl Lifetimes {
    /// Validates `workloadCertTTL` (1 s to ten years) and `allowedClockSkew` (above zero, at most a day) of the
    /// Configuration.
    pub fn try_new(ttl: Duration, skew: Duration) -> Result<Self, LifetimeError> {
        if ttl < Duration::from_secs(1) || ttl > MAX_TTL {
            return Err(LifetimeError { field: "workloadCertTTL", found: ttl, allowed: "1s to 87600h" });
        }
        if skew.is_zero() || skew > MAX_SKEW {
            return Err(LifetimeError { field: "allowedClockSkew", found: skew, allowed: "more than 0s to 24h" });
        }
        Ok(Self { ttl, skew })
    }

    /// Lifetime of a leaf, before the jitter or the issuer's expiry shortens it.
    pub fn ttl(self) -> Duration {
        self.ttl
    }

    /// Allowed clock skew.
    pub fn skew(self) -> Duration {
        self.skew
    }
}

/// Formats Unix seconds as an RFC 3339 timestamp.
pub fn date(unix: i64) -> String {
    let date = OffsetDateTime::from_unix_timestamp(unix).ok().and_then(|date| date.format(&Rfc3339).ok());
    date.unwrap_or_else(|| unix.to_string())
}

/// Validity of a certificate, in Unix seconds. Both ends are included.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    pub not_before: i64,
    pub not_after: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the issuer or its root expires in {remaining_secs}s, too soon to sign under it")]
pub struct IssuerExpiring {
    /// Seconds until the issuer chain expires; negative if it has expired.
    pub remaining_secs: i64,
}

/// Computes the validity of a leaf that is signed at `now`. `chain_not_after` is when the issuer or its root expires,
/// whichever is earlier. `random`, between 0 and 1, selects the jitter.
pub fn leaf_validity(
    lifetimes: Lifetimes,
    now: i64,
    chain_not_after: i64,
    random: f64,
) -> Result<Validity, IssuerExpiring> {
    let remaining_secs = chain_not_after - now;
    if remaining_secs < MIN_REMAINING_SECS {
        return Err(IssuerExpiring { remaining_secs });
    }
    let lifetime = secs(lifetimes.ttl).min(remaining_secs);
    #[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation)]
    let shortening = (lifetime as f64 * SPREAD * random.clamp(0.0, 1.0)) as i64;
    let lifetime = lifetime - shortening;
    Ok(Validity { not_before: now - secs(lifetimes.skew).min(lifetime / 2), not_after: now + lifetime })
}

fn secs(duration: Duration) -> i64 {
    i64::try_from(duration.as_secs()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const DAY: i64 = 24 * 3600;

    #[test]
    fn a_leaf_gets_the_whole_ttl_and_the_whole_skew_when_nothing_limits_it() {
        let validity = leaf_validity(Lifetimes::default(), 1_000_000, 1_000_000 + 365 * DAY, 0.0).unwrap();
        assert_eq!(validity.not_after, 1_000_000 + DAY);
        assert_eq!(validity.not_before, 1_000_000 - 900);
    }

    #[test]
    fn an_issuer_with_under_two_minutes_left_signs_nothing() {
        assert_eq!(leaf_validity(Lifetimes::default(), 1000, 1119, 0.0), Err(IssuerExpiring { remaining_secs: 119 }));
        assert!(leaf_validity(Lifetimes::default(), 1000, 1120, 0.0).is_ok());
        assert!(leaf_validity(Lifetimes::default(), 1000, 900, 0.0).is_err());
    }

    #[test]
    fn invalid_settings_are_refused_by_name() {
        let minute = Duration::from_mins(1);
        let field = |ttl, skew| Lifetimes::try_new(ttl, skew).unwrap_err().field;
        assert_eq!(field(Duration::ZERO, minute), "workloadCertTTL");
        assert_eq!(field(MAX_TTL + minute, minute), "workloadCertTTL");
        assert_eq!(field(minute, Duration::ZERO), "allowedClockSkew");
        assert_eq!(field(minute, MAX_SKEW + minute), "allowedClockSkew");
    }

    proptest! {
        #[test]
        fn a_leaf_never_outlives_its_issuer_and_is_renewed_in_the_future(
            ttl in 1u64..400_000_000, skew in 1u64..86_400, left in 120i64..400_000_000, spread in 0.0f64..1.0,
        ) {
            let ttl = ttl.min(MAX_TTL.as_secs());
            let lifetimes = Lifetimes::try_new(Duration::from_secs(ttl), Duration::from_secs(skew)).unwrap();
            let now = 1_700_000_000;
            let validity = leaf_validity(lifetimes, now, now + left, spread).unwrap();
            prop_assert!(validity.not_after <= now + left);
            prop_assert!(validity.not_before <= now);
            let midpoint = validity.not_before + (validity.not_after - validity.not_before) / 2;
            prop_assert!(midpoint >= now);
            let whole = (now + left).min(now + i64::try_from(ttl).unwrap()) - now;
            prop_assert!(validity.not_after - now >= whole - whole / 10 - 1);
        }
    }
}
