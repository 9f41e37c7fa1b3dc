//! Re-encodes the JSON of a stored object as upstream's Go types would marshal it.
//!
//! A [`GoType`] says which fields exist, their order, and what Go writes for an unset one. Sidecars distinguish a
//! missing list from an empty one, so the result must be exactly upstream's
//! (docs/compatibility/operator.md#byte-for-byte). Values without a fixed type keep their spelling. A value of the
//! wrong type makes only the resource that contains it unreadable. Fields that the Go type lacks come from a newer CRD,
//! and are written after the known fields, unless they differ from one of those only in case.
//!
//! The output is a [`Template`]: JSON with a slot wherever the value of a Secret is to be filled in.

use crds::go::{Field, GoType, Unset};
use literals::duration::GoDuration;
use serde_json::value::RawValue;

use super::go_json;
use super::raw_json::{self, FieldError, RawMap, present, read_map, read_text};
use super::template::{AbsentKey, Draft, SecretEncoding, Slot, Template};

/// A JSON member to omit from the output: the path of its parent, such as `.spec.tracing`, and its key.
pub type LeftOut = (&'static str, &'static str);

/// Which of an object's references to Secrets the operator resolves, and how.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ResolveRule {
    /// Only references whose path begins with this prefix are resolved, such as `.spec.endpoint.sse`.
    pub within: &'static str,
    pub encoding: SecretEncoding,
    pub absent_key: AbsentKey,
}

/// What the encoder does with an optional duration that cannot be parsed. Durations need this because the CRD's schema
/// accepts any string for them, whereas it validates all other types.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum BadDuration {
    /// Encoding fails, so the object counts as unreadable.
    #[default]
    Refused,
    /// The field is omitted.
    LeftOut,
}

/// A reference to a Secret that is to be resolved.
struct Reference {
    rule: ResolveRule,
    secret: String,
    key: String,
}

#[derive(Debug, Default)]
pub struct Encoder {
    draft: Draft,
    /// The path of the value that is being encoded, such as `.spec.metadata[0]`.
    path: String,
    resolve: Option<ResolveRule>,
    bad_duration: BadDuration,
    left_out: Vec<LeftOut>,
    references: References,
}

/// What the encoder has found out about an object's `secretKeyRef` and `envRef` fields.
#[derive(Debug, Default)]
pub struct References {
    /// Whether the object has any reference to a Secret, in whatever secret store, or to an environment variable of the
    /// sidecar. Fields of a newer CRD count too.
    pub exist: bool,
    /// The path of the first unknown field, from a newer CRD, that contains a `secretKeyRef`. The operator cannot
    /// resolve that reference. Only set for objects whose other references it does resolve.
    pub in_newer_field: Option<String>,
}

impl Encoder {
    pub fn new(resolve: Option<ResolveRule>) -> Self {
        Self { resolve, ..Self::default() }
    }

    #[must_use]
    pub fn bad_duration(self, bad_duration: BadDuration) -> Self {
        Self { bad_duration, ..self }
    }

    #[must_use]
    pub fn leave_out(mut self, members: &[LeftOut]) -> Self {
        self.left_out.extend(members);
        self
    }

    pub fn take_references(&mut self) -> References {
        std::mem::take(&mut self.references)
    }

    pub fn finish(self) -> Template {
        self.draft.finish()
    }

    /// Marks the end of the metadata in the output. Versions are compared only from here on, because sidecars ignore
    /// changes of metadata.
    pub fn begin_body(&mut self) {
        self.draft.begin_body();
    }

    /// Appends text that is already JSON.
    pub fn literal(&mut self, json: &str) {
        self.draft.text().extend_from_slice(json.as_bytes());
    }

    pub fn value(&mut self, raw: Option<&RawValue>, go_type: &GoType) -> Result<(), FieldError> {
        let Some(raw) = present(raw) else {
            return self.zero(go_type);
        };
        match go_type {
            GoType::Text => {
                let text = read_text(Some(raw), &self.path)?;
                go_json::push_json_string(&text, self.draft.text());
            }
            GoType::Bool => {
                let value: bool = self.read(raw, "true or false")?;
                self.literal(if value { "true" } else { "false" });
            }
            GoType::Int => {
                let value: i64 = self.read(raw, "an integer")?;
                self.literal(&value.to_string());
            }
            GoType::Raw | GoType::Secret => go_json::push_compact(raw.get(), self.draft.text()),
            GoType::Duration => self.duration(raw)?,
            GoType::List(item) => self.list(raw, item)?,
            GoType::Map(item) => self.map(raw, item)?,
            GoType::Struct(fields) => self.object(&self.members_of(raw)?, fields)?,
        }
        Ok(())
    }

    fn members_of<'a>(&self, raw: &'a RawValue) -> Result<RawMap<'a>, FieldError> {
        let mut members = read_map(raw, &self.path)?;
        for (_, key) in self.left_out.iter().filter(|(path, _)| *path == self.path) {
            members.remove(*key);
        }
        Ok(members)
    }

    fn object(&mut self, members: &RawMap<'_>, fields: &[Field]) -> Result<(), FieldError> {
        self.literal("{");
        self.members("", members, fields)?;
        self.literal("}");
        Ok(())
    }

    /// Writes the members of a JSON object, without braces: first the declared `fields` in their order, then the
    /// unknown members. `separator` is written before the first one.
    pub fn members(
        &mut self,
        mut separator: &'static str,
        members: &RawMap<'_>,
        fields: &[Field],
    ) -> Result<(), FieldError> {
        for field in fields {
            if matches!(field.go_type, GoType::Secret)
                && let Some(reference) = self.reference(members)?
            {
                separator = self.slot(separator, members, field, reference)?;
            } else if self.field(separator, members.get(field.key).copied(), field)? {
                separator = ",";
            }
        }
        // Members that differ from a declared field only in case are dropped. Go's decoder ignores the case of keys, so
        // they would overwrite that field in the sidecar.
        let is_unknown = |key: &str| !fields.iter().any(|field| field.key.eq_ignore_ascii_case(key));
        for (key, raw) in members.iter().filter(|(key, _)| is_unknown(key)) {
            let mentions = |word: &str| key == word || raw.get().contains(&format!("\"{word}\""));
            self.references.exist |= mentions("secretKeyRef") || mentions("envRef");
            if self.resolve.is_some() && mentions("secretKeyRef") {
                self.references.in_newer_field.get_or_insert_with(|| format!("{}.{key}", self.path).split_off(1));
            }
            self.key(separator, key);
            go_json::push_compact(raw.get(), self.draft.text());
            separator = ",";
        }
        Ok(())
    }

    fn key(&mut self, separator: &str, key: &str) {
        self.literal(separator);
        go_json::push_json_string(key, self.draft.text());
        self.literal(":");
    }

    /// Writes `separator`, then the key and value of one field, unless Go would omit the field. Returns whether it was
    /// written.
    pub fn field(&mut self, separator: &str, raw: Option<&RawValue>, field: &Field) -> Result<bool, FieldError> {
        let raw = present(raw);
        if raw.is_none() && matches!(field.unset, Unset::Omit | Unset::OmitZero) {
            return Ok(false);
        }
        let start = self.draft.mark();
        self.key(separator, field.key);
        let value = self.draft.mark();
        if raw.is_none() && field.unset == Unset::Null {
            self.literal("null");
        } else {
            let path = self.path.len();
            let written = self.within(format_args!(".{}", field.key), |encoder| encoder.value(raw, &field.go_type));
            if written.is_err() && self.may_leave_out(field) {
                self.path.truncate(path);
                self.draft.rewind(start);
                return Ok(false);
            }
            written?;
        }
        let is_zero = matches!(self.draft.since(value), Some(b"\"\"" | b"false" | b"0" | b"[]" | b"{}" | b"null"));
        if field.unset == Unset::OmitZero && is_zero {
            self.draft.rewind(start);
            return Ok(false);
        }
        Ok(true)
    }

    fn may_leave_out(&self, field: &Field) -> bool {
        self.bad_duration == BadDuration::LeftOut
            && field.unset == Unset::Omit
            && matches!(field.go_type, GoType::Duration)
    }

    /// Runs `step` with `segment` appended to the current path, which error messages name.
    fn within(
        &mut self,
        segment: std::fmt::Arguments<'_>,
        step: impl FnOnce(&mut Self) -> Result<(), FieldError>,
    ) -> Result<(), FieldError> {
        use std::fmt::Write as _;
        let length = self.path.len();
        let _ = self.path.write_fmt(segment);
        step(self)?;
        self.path.truncate(length);
        Ok(())
    }

    fn read<'a, T: serde::Deserialize<'a>>(&self, raw: &'a RawValue, expected: &'static str) -> Result<T, FieldError> {
        raw_json::read(raw, &self.path, expected)
    }

    /// Writes Go's zero value of the type.
    fn zero(&mut self, go_type: &GoType) -> Result<(), FieldError> {
        match go_type {
            GoType::Text => self.literal("\"\""),
            GoType::Bool => self.literal("false"),
            GoType::Int => self.literal("0"),
            GoType::Duration => self.literal("\"0s\""),
            GoType::Raw | GoType::Secret | GoType::List(_) | GoType::Map(_) => self.literal("null"),
            GoType::Struct(fields) => self.object(&RawMap::new(), fields)?,
        }
        Ok(())
    }

    fn duration(&mut self, raw: &RawValue) -> Result<(), FieldError> {
        const EXPECTED: &str = "a duration such as \"1h30m\"";
        let duration: GoDuration = self.read(raw, EXPECTED)?;
        go_json::push_json_string(&duration.to_string(), self.draft.text());
        Ok(())
    }

    fn list(&mut self, raw: &RawValue, item: &GoType) -> Result<(), FieldError> {
        let items: Vec<&RawValue> = self.read(raw, "a list")?;
        self.literal("[");
        for (place, raw) in items.into_iter().enumerate() {
            if place > 0 {
                self.literal(",");
            }
            self.within(format_args!("[{place}]"), |encoder| encoder.value(Some(raw), item))?;
        }
        self.literal("]");
        Ok(())
    }

    fn map(&mut self, raw: &RawValue, item: &GoType) -> Result<(), FieldError> {
        self.literal("{");
        for (place, (key, raw)) in self.members_of(raw)?.iter().enumerate() {
            self.key(if place > 0 { "," } else { "" }, key);
            self.within(format_args!(".{key}"), |encoder| encoder.value(Some(raw), item))?;
        }
        self.literal("}");
        Ok(())
    }

    /// Writes a slot for the value of a Secret in place of `field`. Returns the separator to write before the next
    /// field, which is `secretKeyRef`.
    fn slot(
        &mut self,
        separator: &str,
        members: &RawMap<'_>,
        field: &Field,
        Reference { rule, secret, key }: Reference,
    ) -> Result<&'static str, FieldError> {
        let stored = present(members.get(field.key).copied()).map(RawValue::get);
        // If Go omits the field while it is unset, its key and its comma are part of the slot, so that they can vanish
        // with the value.
        let (before, after, stored, next) = if field.unset == Unset::Omit {
            self.literal(separator);
            ("\"value\":", ",", stored, "")
        } else {
            self.key(separator, field.key);
            ("", "", stored.or(Some("null")), ",")
        };
        let mut unresolved = Vec::new();
        if let Some(stored) = stored {
            unresolved.extend_from_slice(before.as_bytes());
            go_json::push_compact(stored, &mut unresolved);
            unresolved.extend_from_slice(after.as_bytes());
        }
        let pair = read_text(members.get("name").copied(), &format!("{}.name", self.path))?;
        let ResolveRule { encoding, absent_key, .. } = rule;
        self.draft.slot(Slot { secret, key, pair, encoding, absent_key, before, after, unresolved });
        Ok(next)
    }

    /// Reads the `secretKeyRef` among `members`. Returns `None` if there is none, or if the operator does not resolve
    /// it.
    fn reference(&mut self, members: &RawMap<'_>) -> Result<Option<Reference>, FieldError> {
        self.references.exist |= present(members.get("envRef").copied()).is_some_and(|name| name.get() != "\"\"");
        let path = format!("{}.secretKeyRef", self.path);
        let Some(reference) = present(members.get("secretKeyRef").copied()) else {
            return Ok(None);
        };
        let reference = read_map(reference, &path)?;
        let name = read_text(reference.get("name").copied(), &format!("{path}.name"))?;
        let key = read_text(reference.get("key").copied(), &format!("{path}.key"))?;
        if name.is_empty() {
            return Ok(None);
        }
        self.references.exist = true;
        let rule = self.resolve.filter(|rule| self.path.starts_with(rule.within));
        Ok(rule.map(|rule| Reference { rule, secret: name, key }))
    }
}

#[cfg(test)]
mod tests;
