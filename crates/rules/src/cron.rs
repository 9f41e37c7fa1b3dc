//! Validates the `schedule` of a `bindings.cron` Component. The syntax is that of the scheduler's jobs, except that the
//! field for seconds is optional.

use schedule::{Schedule, ScheduleError};

/// Returns why the schedule is invalid, or `None` if it is valid. The name of a time zone is not checked.
pub fn problem(text: &str) -> Option<String> {
    let has_zone = text.starts_with("TZ=") || text.starts_with("CRON_TZ=");
    let text = if has_zone { text.split_once(char::is_whitespace).unwrap_or_default().1.trim() } else { text };
    let error = match Schedule::parse_utc(text).err()? {
        ScheduleError::FieldCount { found: 5, .. } => Schedule::parse_utc(&format!("0 {text}")).err()?,
        ScheduleError::FieldCount { found, .. } => return Some(format!("a schedule has 5 or 6 fields, not {found}")),
        error => error,
    };
    Some(format!("the schedule is invalid: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedules_are_judged_as_by_the_binding() {
        for good in
            ["@every 1h30m", "@midnight", "* * * * *", "0 30 9 * * MON-FRI", "CRON_TZ=UTC */5 1-3 * ? jan,FEB *"]
        {
            assert_eq!(problem(good), None, "{good}");
        }
        for bad in
            ["", "0 0 * * 2#2", "0 0 * * 7", "0 0 L * *", "@every 1d", "@reboot", "* * * *", "*/0 * * * *", "TZ=UTC"]
        {
            assert!(problem(bad).is_some(), "{bad}");
        }
    }
}
