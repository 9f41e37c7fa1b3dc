//! The JSON of an object, with slots for the values of the Secrets that it refers to.
//!
//! Each stored version of an object is encoded once, into a [`Template`]. *Rendering* fills the slots with the current
//! values, and gives the bytes that all sidecars share.

use std::fmt;
use std::sync::Arc;

use base64::Engine as _;
use bytes::Bytes;

use super::go_json;

/// Largest gRPC message that sidecars accept, in bytes. It is the default of gRPC clients.
pub const MESSAGE_LIMIT: usize = 4 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecretEncoding {
    /// Standard base64 with padding. Used for Components, HTTPEndpoints and MCPServers.
    Base64,
    /// The value as plain text. Used for Configurations.
    Plain,
}

/// What happens if the Secret exists and lacks the key
/// (docs/compatibility/operator.md#how-references-are-resolved).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AbsentKey {
    /// The `value` that the manifest has beside the reference is kept.
    KeepsValue,
    /// The value becomes `null`.
    MakesNull,
    /// The object cannot be served. That also holds if the value is missing for any other reason, or no key is named.
    Refuses,
}

/// A position in the JSON at which the value of one key of a Secret is filled in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Slot {
    pub secret: String,
    /// The key in the Secret, as the manifest gives it. If it is empty, the Secret's name is used as the key.
    pub key: String,
    /// The `name` of the metadata item or header that has the reference, for error messages.
    pub pair: String,
    pub encoding: SecretEncoding,
    pub absent_key: AbsentKey,
    /// JSON text to write before a resolved value: the field's key if Go omits the field while it is unset, or else
    /// nothing.
    pub before: &'static str,
    /// JSON text to write after a resolved value: a comma if `before` has the key, or else nothing.
    pub after: &'static str,
    /// JSON text to write for the whole slot if it stays unresolved.
    pub unresolved: Vec<u8>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Text(Bytes),
    Slot(Box<Slot>),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Template {
    parts: Vec<Part>,
    /// The byte offset in the first part at which the metadata ends and the body begins.
    body_from: usize,
}

/// Why a reference to a Secret has no value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Absence {
    /// The Secret does not exist.
    Secret,
    /// The Secret exists, but lacks the key.
    Key,
    /// The API server has not answered in time.
    Late,
    /// The operator may not read the Secret. Contains the reason.
    Refused(Arc<str>),
    /// The reference names something that cannot be the name of a Secret.
    Name,
    /// With this value, the object would exceed [`MESSAGE_LIMIT`].
    TooLarge,
}

/// A reference to a Secret that has no current value, and the reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingValue {
    /// The Secret's name as the manifest gives it, which may be invalid.
    pub secret: String,
    pub key: String,
    pub absence: Absence,
}

impl fmt::Display for MissingValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { secret, key, absence } = self;
        match absence {
            Absence::Secret => write!(f, "Secret {secret:?} not found"),
            Absence::Key => write!(f, "key {key:?} not found in Secret {secret:?}"),
            Absence::Late => write!(f, "Secret {secret:?} could not be read from the API server yet"),
            Absence::Refused(reason) => write!(f, "Secret {secret:?} may not be read: {reason}"),
            Absence::Name => write!(
                f,
                "secretKeyRef.name is {secret:?} where the name of a Secret is allowed \
                 (lower case letters, digits, '-' and '.')"
            ),
            Absence::TooLarge => write!(f, "Secret {secret:?} makes the resource too large for sidecars (over 4 MiB)"),
        }
    }
}

/// What is known of one key of a Secret. `Debug` shows no values.
#[derive(Clone, PartialEq, Eq)]
pub enum Lookup<'a> {
    Value {
        value: &'a [u8],
        /// Set if this is only the last known value, because the key or the Secret is gone or may no longer be read.
        vanished: Option<Absence>,
    },
    /// No value is known, not even an earlier one.
    Absent(Absence),
    /// The Secret was not fetched yet.
    Unknown,
}

impl fmt::Debug for Lookup<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Value { vanished, .. } => f.debug_tuple("Value").field(vanished).finish(),
            Self::Absent(absence) => f.debug_tuple("Absent").field(absence).finish(),
            Self::Unknown => f.write_str("Unknown"),
        }
    }
}

#[derive(Clone, PartialEq, Eq)]
pub enum Rendered {
    /// Every slot has a value or does not need one. The `MissingValue` reports a slot that was filled with a last known
    /// value, because the current one is gone or unreadable, or a slot whose key does not exist.
    Whole(Bytes, Option<MissingValue>),
    /// A Secret was not fetched yet.
    Waiting,
    /// Some slots are unresolved, for example because their Secret is missing, unreadable or too large. The
    /// `MissingValue` reports the first of them.
    Partial(Bytes, MissingValue),
    /// The object cannot be served. The string is the error message for the sidecar.
    Refused(String, MissingValue),
}

impl fmt::Debug for Rendered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Whole(_, missing_value) => f.debug_tuple("Whole").field(missing_value).finish(),
            Self::Waiting => f.write_str("Waiting"),
            Self::Partial(_, missing_value) => f.debug_tuple("Partial").field(missing_value).finish(),
            Self::Refused(reason, _) => f.debug_tuple("Refused").field(reason).finish(),
        }
    }
}

/// The result of filling one slot.
enum Filled {
    Resolved(Option<MissingValue>),
    Unresolved(MissingValue),
    Waiting,
    Refused(String, MissingValue),
}

impl Template {
    /// The Secret's name and the key for each slot. The same pair may occur several times.
    pub fn references(&self) -> impl Iterator<Item = (&str, &str)> {
        self.parts.iter().filter_map(|part| match part {
            Part::Slot(slot) => Some((slot.secret.as_str(), slot.key())),
            Part::Text(_) => None,
        })
    }

    /// Whether both templates are equal apart from their metadata, which ends at [`Draft::begin_body`].
    pub fn has_same_body(&self, other: &Self) -> bool {
        fn body(template: &Template) -> Option<(&[u8], &[Part])> {
            match template.parts.split_first()? {
                (Part::Text(text), rest) => Some((&text[template.body_from..], rest)),
                (Part::Slot(_), _) => None,
            }
        }
        body(self) == body(other)
    }

    /// Fills the slots. `lookup` gives the value for a Secret's name and key. A template without slots returns its own
    /// buffer, without copying.
    pub fn render<'a>(&self, lookup: impl Fn(&str, &str) -> Lookup<'a>) -> Rendered {
        if let [Part::Text(text)] = self.parts.as_slice() {
            return Rendered::Whole(text.clone(), None);
        }
        let mut out = Vec::new();
        let (mut unresolved, mut tolerated) = (None, None);
        for part in &self.parts {
            let slot = match part {
                Part::Text(text) => {
                    out.extend_from_slice(text);
                    continue;
                }
                Part::Slot(slot) => slot,
            };
            match slot.fill(lookup(&slot.secret, slot.key()), &mut out) {
                Filled::Resolved(missing_value) => tolerated = tolerated.or(missing_value),
                Filled::Unresolved(missing_value) => unresolved = unresolved.or(Some(missing_value)),
                Filled::Waiting => return Rendered::Waiting,
                Filled::Refused(reason, missing_value) => return Rendered::Refused(reason, missing_value),
            }
        }
        match unresolved {
            None => Rendered::Whole(out.into_boxed_slice().into(), tolerated),
            Some(missing_value) => Rendered::Partial(out.into_boxed_slice().into(), missing_value),
        }
    }

    /// The object's JSON without the value of any Secret filled in.
    pub fn unresolved(&self) -> Bytes {
        if let [Part::Text(text)] = self.parts.as_slice() {
            return text.clone();
        }
        let mut out = Vec::new();
        for part in &self.parts {
            match part {
                Part::Text(text) => out.extend_from_slice(text),
                Part::Slot(slot) => out.extend_from_slice(&slot.unresolved),
            }
        }
        out.into()
    }
}

impl Slot {
    /// The key to look up in the Secret. If the manifest names none, the Secret's name is the key.
    fn key(&self) -> &str {
        if self.key.is_empty() { &self.secret } else { &self.key }
    }

    fn missing_value(&self, absence: Absence) -> MissingValue {
        MissingValue { secret: self.secret.clone(), key: self.key().to_owned(), absence }
    }

    fn fill(&self, lookup: Lookup<'_>, out: &mut Vec<u8>) -> Filled {
        if self.absent_key == AbsentKey::Refuses && self.key.is_empty() {
            let reason = format!("secret key is required for header {}", self.pair);
            return Filled::Refused(reason, self.missing_value(Absence::Key));
        }
        match lookup {
            Lookup::Unknown => Filled::Waiting,
            Lookup::Absent(absence) => self.fill_without_value(absence, out),
            // The size is checked at each slot, because one object can refer to the same Secret thirty thousand times.
            Lookup::Value { value, .. } if out.len() + value.len() > MESSAGE_LIMIT => {
                self.fill_without_value(Absence::TooLarge, out)
            }
            Lookup::Value { value, vanished } => {
                out.extend_from_slice(self.before.as_bytes());
                match self.encoding {
                    SecretEncoding::Plain => go_json::push_json_bytes(value, out),
                    SecretEncoding::Base64 => {
                        let text = base64::engine::general_purpose::STANDARD.encode(value);
                        go_json::push_json_string(&text, out);
                    }
                }
                out.extend_from_slice(self.after.as_bytes());
                Filled::Resolved(vanished.map(|absence| self.missing_value(absence)))
            }
        }
    }

    fn fill_without_value(&self, absence: Absence, out: &mut Vec<u8>) -> Filled {
        let missing_value = self.missing_value(absence);
        match (self.absent_key, &missing_value.absence) {
            (AbsentKey::Refuses, Absence::Key) => Filled::Refused(
                format!("key {} not found in secret {}", missing_value.key, missing_value.secret),
                missing_value,
            ),
            (AbsentKey::Refuses, Absence::Secret) => {
                let Self { secret, pair, .. } = self;
                let reason = format!("failed to get secret {secret} for header {pair}: Secret \"{secret}\" not found");
                Filled::Refused(reason, missing_value)
            }
            (AbsentKey::Refuses, _) => {
                let reason = format!("failed to get secret {} for header {}: {missing_value}", self.secret, self.pair);
                Filled::Refused(reason, missing_value)
            }
            (AbsentKey::MakesNull, Absence::Key) => {
                out.extend_from_slice(self.before.as_bytes());
                out.extend_from_slice(b"null");
                out.extend_from_slice(self.after.as_bytes());
                Filled::Resolved(Some(missing_value))
            }
            (AbsentKey::KeepsValue, Absence::Key) => {
                out.extend_from_slice(&self.unresolved);
                Filled::Resolved(Some(missing_value))
            }
            (AbsentKey::MakesNull | AbsentKey::KeepsValue, _) => {
                out.extend_from_slice(&self.unresolved);
                Filled::Unresolved(missing_value)
            }
        }
    }
}

/// A template that is being written.
#[derive(Debug, Default)]
pub struct Draft {
    parts: Vec<Part>,
    text: Vec<u8>,
    body_from: usize,
}

/// A position in a [`Draft`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mark {
    parts: usize,
    text: usize,
}

impl Draft {
    /// The buffer to which the caller appends JSON text.
    pub fn text(&mut self) -> &mut Vec<u8> {
        &mut self.text
    }

    /// Marks the end of the metadata. Must be called before the first slot is added.
    pub fn begin_body(&mut self) {
        debug_assert!(self.parts.is_empty(), "metadata has no slot");
        self.body_from = self.text.len();
    }

    pub fn slot(&mut self, slot: Slot) {
        self.parts.push(Part::Text(std::mem::take(&mut self.text).into_boxed_slice().into()));
        self.parts.push(Part::Slot(Box::new(slot)));
    }

    pub fn mark(&self) -> Mark {
        Mark { parts: self.parts.len(), text: self.text.len() }
    }

    /// The text written since `mark`; `None` if that includes a slot.
    pub fn since(&self, mark: Mark) -> Option<&[u8]> {
        (self.parts.len() == mark.parts).then(|| &self.text[mark.text..])
    }

    /// Removes the text written since `mark`, which must not include a slot.
    pub fn rewind(&mut self, mark: Mark) {
        debug_assert_eq!(self.parts.len(), mark.parts, "a slot is never taken back");
        self.text.truncate(mark.text);
    }

    pub fn finish(mut self) -> Template {
        self.parts.push(Part::Text(self.text.into_boxed_slice().into()));
        self.parts.shrink_to_fit();
        Template { parts: self.parts, body_from: self.body_from }
    }
}

#[cfg(test)]
mod tests;
