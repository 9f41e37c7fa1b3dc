//! Recognises the schedules that the binding `bindings.cron` accepts.

use literals::duration::GoDuration;

use crate::sidecar::finding::quoted;

const DESCRIPTORS: [&str; 7] = ["@yearly", "@annually", "@monthly", "@weekly", "@daily", "@midnight", "@hourly"];
const MONTHS: [&str; 12] = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const DAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];

struct Field {
    name: &'static str,
    first: usize,
    last: usize,
    /// Names of the values from `first` on.
    words: &'static [&'static str],
}

/// The first is optional.
const FIELDS: [Field; 6] = [
    Field { name: "second", first: 0, last: 59, words: &[] },
    Field { name: "minute", first: 0, last: 59, words: &[] },
    Field { name: "hour", first: 0, last: 23, words: &[] },
    Field { name: "day of the month", first: 1, last: 31, words: &[] },
    Field { name: "month", first: 1, last: 12, words: &MONTHS },
    Field { name: "day of the week", first: 0, last: 6, words: &DAYS },
];

/// Returns why the schedule is invalid. The name of a time zone is not checked.
pub fn problem(schedule: &str) -> Option<String> {
    let has_zone = schedule.starts_with("TZ=") || schedule.starts_with("CRON_TZ=");
    let schedule =
        if has_zone { schedule.split_once(char::is_whitespace).unwrap_or_default().1.trim() } else { schedule };
    if let Some(period) = schedule.strip_prefix("@every ") {
        return period
            .parse::<GoDuration>()
            .is_err()
            .then(|| format!("{} is not a duration in h, m or s", quoted(period)));
    }
    if schedule.starts_with('@') {
        return (!DESCRIPTORS.contains(&schedule))
            .then(|| format!("{} is not @every or one of {}", quoted(schedule), DESCRIPTORS.join(", ")));
    }
    let parts: Vec<&str> = schedule.split_whitespace().collect();
    if !matches!(parts.len(), 5 | 6) {
        return Some(format!("a schedule has 5 or 6 fields, not {}", parts.len()));
    }
    let mut fields = parts.iter().rev().zip(FIELDS.iter().rev());
    let (part, field) = fields.find(|(part, field)| !part.split(',').all(|range| field.accepts(range)))?;
    Some(format!("{} is not a {} ({} to {})", quoted(part), field.name, field.first, field.last))
}

impl Field {
    fn accepts(&self, range: &str) -> bool {
        let (values, step) = range.split_once('/').unwrap_or((range, "1"));
        let (low, high) = values.split_once('-').unwrap_or((values, values));
        let is_ordered = || self.value(low).zip(self.value(high)).is_some_and(|(low, high)| low <= high);
        range.is_empty() || step.parse::<u64>().is_ok_and(|step| step > 0) && (matches!(low, "*" | "?") || is_ordered())
    }

    fn value(&self, text: &str) -> Option<usize> {
        let named = self.words.iter().position(|word| word.eq_ignore_ascii_case(text)).map(|at| self.first + at);
        named.or(text.parse().ok()).filter(|value| (self.first..=self.last).contains(value))
    }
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
