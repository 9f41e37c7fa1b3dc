//! Reads and edits a JSON object, using memory proportional to the object's size.
//!
//! Any pod can send a `ConversionReview`, and with short keys a map of all members would take thirty times the size of
//! the JSON. So only the members that a conversion needs are kept in a map. The others stay unparsed text.

use std::collections::BTreeMap;
use std::fmt;

use serde::Deserializer as _;
use serde::de::{MapAccess, Visitor};
use serde_json::value::RawValue;

/// The members of a JSON object.
#[derive(Debug, Default)]
pub struct Members<'a> {
    wanted: BTreeMap<&'static str, &'a RawValue>,
    /// The JSON text of all members that are not in `wanted`, each followed by a comma.
    others: String,
    /// Total bytes of the keys (without quotes) and the values in `others`.
    others_size: usize,
}

impl<'a> Members<'a> {
    /// Splits a JSON object. Only the members named in `keys` can then be read, replaced or removed. Returns `None` if
    /// `raw` is not an object.
    pub fn read(raw: Option<&'a RawValue>, keys: &[&'static str]) -> Option<Self> {
        let text = raw.map(RawValue::get).filter(|text| text.starts_with('{'))?;
        serde_json::Deserializer::from_str(text).deserialize_map(Wanted(keys)).ok()
    }

    pub fn get(&self, key: &str) -> Option<&'a RawValue> {
        self.wanted.get(key).copied()
    }

    /// The member `key` as a string. Empty if it is absent or not a string.
    pub fn text(&self, key: &str) -> String {
        self.get(key).and_then(|raw| serde_json::from_str(raw.get()).ok()).unwrap_or_default()
    }

    /// Sets the member `key`, or removes it if `value` is `None`.
    pub fn set(&mut self, key: &'static str, value: Option<&'a RawValue>) {
        match value {
            Some(value) => self.wanted.insert(key, value),
            None => self.wanted.remove(key),
        };
    }

    /// Total bytes of the keys and JSON values of the members that were not named in [`Members::read`]; 0 if there are
    /// none.
    pub fn others_size(&self) -> usize {
        self.others_size
    }

    pub fn into_json(self) -> Box<RawValue> {
        let mut json = self.others;
        json.insert(0, '{');
        for (key, value) in self.wanted {
            json.extend(["\"", key, "\":", value.get(), ","]);
        }
        if json.ends_with(',') {
            json.pop();
        }
        json.push('}');
        RawValue::from_string(json).expect("the parts are JSON, and so is their arrangement")
    }
}

/// Encodes `text` as a JSON string, with only the escapes that JSON requires. Go's escapes would make some texts six
/// times as long.
pub fn quoted(text: &str) -> Box<RawValue> {
    serde_json::value::to_raw_value(text).expect("a text can be written as JSON")
}

/// A serde visitor that reads a JSON object, and picks out the members with these keys.
struct Wanted<'k>(&'k [&'static str]);

impl<'a> Visitor<'a> for Wanted<'_> {
    type Value = Members<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'a>>(self, mut object: M) -> Result<Members<'a>, M::Error> {
        let mut members = Members::default();
        while let Some((key, value)) = object.next_entry::<&RawValue, &RawValue>()? {
            let (key, written) = (key.get(), key.get().trim_matches('"'));
            let unescaped = written.contains('\\').then(|| serde_json::from_str::<String>(key).unwrap_or_default());
            let name = unescaped.as_deref().unwrap_or(written);
            if let Some(wanted) = self.0.iter().find(|wanted| **wanted == name) {
                members.wanted.insert(wanted, value);
            } else {
                members.others.extend([key, ":", value.get(), ","]);
                members.others_size += name.len() + value.get().len();
            }
        }
        Ok(members)
    }
}
