//! Formats timestamps by Go's time layouts, for `--log-timestamp-format`. A layout is an example: it shows how the
//! reference time `Mon Jan 2 15:04:05 MST 2006` would be written. All times are in UTC.

use std::fmt::Write as _;

use time::UtcDateTime;

/// RFC 3339 with nanoseconds.
const DEFAULT: &str = "2006-01-02T15:04:05.999999999Z07:00";

/// The placeholders of a layout, in matching order. If one is a prefix of another, the longer one comes first.
const WORDS: [(&str, Part); 33] = [
    ("January", Part::Name(|time| time.month().to_string(), usize::MAX)),
    ("Jan", Part::Name(|time| time.month().to_string(), 3)),
    ("Monday", Part::Name(|time| time.weekday().to_string(), usize::MAX)),
    ("Mon", Part::Name(|time| time.weekday().to_string(), 3)),
    ("MST", Part::Fixed("UTC")),
    ("PM", Part::Half("AM", "PM")),
    ("pm", Part::Half("am", "pm")),
    ("2006", Part::Zeros(Field::Year, 4)),
    ("06", Part::Zeros(Field::YearOfCentury, 2)),
    ("01", Part::Zeros(Field::Month, 2)),
    ("002", Part::Zeros(Field::DayOfYear, 3)),
    ("__2", Part::Spaces(Field::DayOfYear, 3)),
    ("02", Part::Zeros(Field::Day, 2)),
    ("_2", Part::Spaces(Field::Day, 2)),
    ("15", Part::Zeros(Field::Hour, 2)),
    ("03", Part::Zeros(Field::HourOfHalf, 2)),
    ("04", Part::Zeros(Field::Minute, 2)),
    ("05", Part::Zeros(Field::Second, 2)),
    ("1", Part::Zeros(Field::Month, 1)),
    ("2", Part::Zeros(Field::Day, 1)),
    ("3", Part::Zeros(Field::HourOfHalf, 1)),
    ("4", Part::Zeros(Field::Minute, 1)),
    ("5", Part::Zeros(Field::Second, 1)),
    ("-070000", Part::Fixed("+000000")),
    ("-07:00:00", Part::Fixed("+00:00:00")),
    ("-0700", Part::Fixed("+0000")),
    ("-07:00", Part::Fixed("+00:00")),
    ("-07", Part::Fixed("+00")),
    ("Z070000", Part::Fixed("Z")),
    ("Z07:00:00", Part::Fixed("Z")),
    ("Z0700", Part::Fixed("Z")),
    ("Z07:00", Part::Fixed("Z")),
    ("Z07", Part::Fixed("Z")),
];

/// A parsed layout.
#[derive(Debug)]
pub(super) struct TimeLayout(Vec<Part>);

#[derive(Debug, Clone, Copy)]
enum Part {
    Literal(char),
    Fixed(&'static str),
    /// The name of a month or weekday, truncated to this length.
    Name(fn(UtcDateTime) -> String, usize),
    /// The texts for before and after noon, such as `AM` and `PM`.
    Half(&'static str, &'static str),
    /// A number, padded with zeros to this width.
    Zeros(Field, usize),
    /// A number, padded with spaces to this width.
    Spaces(Field, usize),
    Fraction {
        separator: char,
        digits: usize,
        trims_zeros: bool,
    },
}

#[derive(Debug, Clone, Copy)]
enum Field {
    Year,
    YearOfCentury,
    Month,
    DayOfYear,
    Day,
    Hour,
    HourOfHalf,
    Minute,
    Second,
}

impl Field {
    fn of(self, time: UtcDateTime) -> i32 {
        match self {
            Self::Year => time.year(),
            Self::YearOfCentury => time.year() % 100,
            Self::Month => u8::from(time.month()).into(),
            Self::DayOfYear => time.ordinal().into(),
            Self::Day => time.day().into(),
            Self::Hour => time.hour().into(),
            Self::HourOfHalf => ((time.hour() + 11) % 12 + 1).into(),
            Self::Minute => time.minute().into(),
            Self::Second => time.second().into(),
        }
    }
}

impl TimeLayout {
    /// Parses a layout. This cannot fail, because anything that is not a placeholder is copied literally. An empty
    /// layout means [`DEFAULT`].
    pub(super) fn new(layout: &str) -> Self {
        let mut rest = if layout.is_empty() { DEFAULT } else { layout };
        let mut parts = Vec::new();
        while let Some(first) = rest.chars().next() {
            let literal = (Part::Literal(first), &rest[first.len_utf8()..]);
            let (part, after) = word(rest).or_else(|| fraction(rest)).unwrap_or(literal);
            parts.push(part);
            rest = after;
        }
        Self(parts)
    }

    pub(super) fn format(&self, time: UtcDateTime) -> String {
        let mut text = String::new();
        for part in &self.0 {
            // Writing to a string cannot fail.
            let _ = match *part {
                Part::Literal(character) => text.write_char(character),
                Part::Fixed(fixed) => text.write_str(fixed),
                Part::Name(name, length) => name(time).chars().take(length).try_for_each(|c| text.write_char(c)),
                Part::Half(morning, evening) => text.write_str(if time.hour() < 12 { morning } else { evening }),
                Part::Zeros(field, width) => write!(text, "{:0width$}", field.of(time)),
                Part::Spaces(field, width) => write!(text, "{:width$}", field.of(time)),
                Part::Fraction { separator, digits, trims_zeros } => {
                    let nanoseconds = format!("{:09}", time.nanosecond());
                    let shown = &nanoseconds[..digits.min(9)];
                    let shown = if trims_zeros { shown.trim_end_matches('0') } else { shown };
                    if shown.is_empty() { Ok(()) } else { write!(text, "{separator}{shown}") }
                }
            };
        }
        text
    }
}

/// Parses the placeholder at the start of `layout`, and returns it with the remaining text.
fn word(layout: &str) -> Option<(Part, &str)> {
    WORDS.iter().find_map(|(word, part)| {
        let rest = layout.strip_prefix(word)?;
        let is_other_word = match *word {
            "Jan" | "Mon" => rest.starts_with(|c: char| c.is_ascii_lowercase()),
            "_2" => rest.starts_with("006"),
            _ => false,
        };
        (!is_other_word).then_some((*part, rest))
    })
}

/// A fraction of a second at the start of `layout`, such as `.000` or `,999`, and what follows it.
fn fraction(layout: &str) -> Option<(Part, &str)> {
    let separator = layout.chars().next().filter(|c| matches!(c, '.' | ','))?;
    let digit = layout[1..].chars().next().filter(|c| matches!(c, '0' | '9'))?;
    let rest = layout[1..].trim_start_matches(digit);
    let part = Part::Fraction { separator, digits: layout.len() - 1 - rest.len(), trims_zeros: digit == '9' };
    (!rest.starts_with(|c: char| c.is_ascii_digit())).then_some((part, rest))
}

#[cfg(test)]
mod tests {
    use time::macros::utc_datetime;

    use super::*;

    /// The texts are those of Go's `Time.Format`.
    #[test]
    fn layouts_are_read_as_in_go() {
        let (night, noon) = (utc_datetime!(2027-02-03 00:04:09.0120), utc_datetime!(2009-11-24 12:30:00));
        for (layout, at_night, at_noon) in [
            ("", "2027-02-03T00:04:09.012Z", "2009-11-24T12:30:00Z"),
            ("2006/01/02 15:04:05.000", "2027/02/03 00:04:09.012", "2009/11/24 12:30:00.000"),
            ("Mon Jan _2 15:04:05 MST 06", "Wed Feb  3 00:04:09 UTC 27", "Tue Nov 24 12:30:00 UTC 09"),
            ("Monday January 3:4:5PM 03pm", "Wednesday February 12:4:9AM 12am", "Tuesday November 12:30:0PM 12pm"),
            ("1/2 002 __2 _2006", "2/3 034  34 _2027", "11/24 328 328 _2009"),
            ("-07 -0700 -07:00:00 Z07 Z0700", "+00 +0000 +00:00:00 Z Z", "+00 +0000 +00:00:00 Z Z"),
            ("05,99 .0000000000 .9", "09,01 .012000000 ", "00 .000000000 "),
            ("02.01.2006 Month Janet ü", "03.02.2027 Month Janet ü", "24.11.2009 Month Janet ü"),
        ] {
            let parsed = TimeLayout::new(layout);
            assert_eq!([parsed.format(night), parsed.format(noon)], [at_night, at_noon], "{layout}");
        }
    }
}
