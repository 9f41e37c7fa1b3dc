//! Reads and changes a JSON object in memory that is proportional to its bytes.
//!
//! Anybody can send a review, and a map of all keys would take thirty times the bytes of short keys. So only the members
//! that a conversion needs are kept in a map. The others stay text.

use std::collections::BTreeMap;
use std::fmt;

use serde::Deserializer as _;
use serde::de::{MapAccess, Visitor};
use serde_json::value::RawValue;

/// The members of a JSON object.
#[derive(Debug, Default)]
pub struct Members<'a> {
    wanted: BTreeMap<&'static str, &'a RawValue>,
    /// All other members as they were written, each followed by a comma.
    others: String,
    /// Bytes of their keys without quotes, and of their values.
    others_size: usize,
}

impl<'a> Members<'a> {
    /// `None` if `raw` is not an object. `keys`: the members that can be read, replaced and removed.
    pub fn read(raw: Option<&'a RawValue>, keys: &[&'static str]) -> Option<Self> {
        let text = raw.map(RawValue::get).filter(|text| text.starts_with('{'))?;
        serde_json::Deserializer::from_str(text).deserialize_map(Wanted(keys)).ok()
    }

    pub fn get(&self, key: &str) -> Option<&'a RawValue> {
        self.wanted.get(key).copied()
    }

    /// Empty if the member is not a string.
    pub fn text(&self, key: &str) -> String {
        self.get(key).and_then(|raw| serde_json::from_str(raw.get()).ok()).unwrap_or_default()
    }

    /// `None` removes the member.
    pub fn set(&mut self, key: &'static str, value: Option<&'a RawValue>) {
        match value {
            Some(value) => self.wanted.insert(key, value),
            None => self.wanted.remove(key),
        };
    }

    /// Bytes of the keys and values that were not asked for, in JSON; 0 if there are none.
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

/// A JSON string with only the escapes that JSON needs. Go's escapes would make some texts six times as long.
pub fn quoted(text: &str) -> Box<RawValue> {
    serde_json::value::to_raw_value(text).expect("a text can be written as JSON")
}

/// Reads an object, and picks the members with these keys.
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
