//! Parses a field of a cron schedule into a set of values.

use std::num::ParseIntError;

/// Why a cron field is invalid. A field is a comma-separated list, and the text in an error is the offending item or
/// number.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FieldError {
    #[error("failed to parse int from {text}: {reason}")]
    Number { text: String, reason: ParseIntError },
    #[error("too many hyphens: {0}")]
    Hyphens(String),
    #[error("too many slashes: {0}")]
    Slashes(String),
    #[error("beginning of range ({start}) below minimum ({least}): {text}")]
    BelowMinimum { start: u64, least: u64, text: String },
    #[error("end of range ({end}) above maximum ({max}): {text}")]
    AboveMaximum { end: u64, max: u64, text: String },
    #[error("beginning of range ({start}) beyond end of range ({end}): {text}")]
    Reversed { start: u64, end: u64, text: String },
    #[error("step of range should be a positive number: {0}")]
    NoStep(String),
}

/// Valid values of a field.
pub(super) struct Range {
    pub first: u64,
    pub last: u64,
    /// Lower-case names that may be used instead of numbers, such as `jan`. The first name stands for `first`.
    pub names: &'static [&'static str],
}

impl Range {
    fn value(&self, text: &str) -> Result<u64, FieldError> {
        match (self.first..).zip(self.names).find(|(_, name)| text.eq_ignore_ascii_case(name)) {
            Some((value, _)) => Ok(value),
            None => number(text),
        }
    }
}

fn number(text: &str) -> Result<u64, FieldError> {
    text.parse().map_err(|reason| FieldError::Number { text: text.into(), reason })
}

/// The values that a field matches, as a bit set. All values are below 64.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Field {
    bits: u64,
    /// Whether the field has the wildcard `*` or `?`, without a step above 1.
    pub is_any: bool,
}

impl Field {
    /// Parses a comma-separated list of values, ranges and steps, such as `1,10-20/5`. Empty items are ignored, so a
    /// field may match nothing.
    pub fn parse(text: &str, range: &Range) -> Result<Self, FieldError> {
        let mut field = Self::default();
        for item in text.split(',').filter(|item| !item.is_empty()) {
            let item = Self::parse_item(item, range)?;
            field.bits |= item.bits;
            field.is_any |= item.is_any;
        }
        Ok(field)
    }

    fn parse_item(text: &str, range: &Range) -> Result<Self, FieldError> {
        let parts: Vec<_> = text.split('/').collect();
        let ends: Vec<_> = parts[0].split('-').collect();
        let (start, end) = match ends[..] {
            ["*" | "?", ..] => (range.first, range.last),
            [start, end] => (range.value(start)?, range.value(end)?),
            [one] => (range.value(one)?, range.value(one)?),
            _ => return Err(FieldError::Hyphens(text.into())),
        };
        let (end, step) = match parts[..] {
            [_] => (end, 1),
            // `n/step` means from `n` to the last value.
            [_, step] => (if ends.len() == 1 { range.last } else { end }, number(step)?),
            _ => return Err(FieldError::Slashes(text.into())),
        };
        let text = || text.to_owned();
        if start < range.first {
            return Err(FieldError::BelowMinimum { start, least: range.first, text: text() });
        }
        if end > range.last {
            return Err(FieldError::AboveMaximum { end, max: range.last, text: text() });
        }
        if start > end {
            return Err(FieldError::Reversed { start, end, text: text() });
        }
        if step == 0 {
            return Err(FieldError::NoStep(text()));
        }
        let values = (start..=end).step_by(usize::try_from(step).unwrap_or(usize::MAX));
        Ok(Self { bits: values.fold(0, |bits, value| bits | (1 << value)), is_any: step == 1 && is_wildcard(ends[0]) })
    }

    pub fn has(self, value: i8) -> bool {
        (self.bits >> value) & 1 == 1
    }

    /// Returns the smallest matching value that is at least `least`.
    pub fn first_from(self, least: i8) -> Option<i8> {
        (least..64).find(|value| self.has(*value))
    }
}

fn is_wildcard(text: &str) -> bool {
    matches!(text, "*" | "?")
}
