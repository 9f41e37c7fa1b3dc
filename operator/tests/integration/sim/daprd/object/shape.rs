//! Decodes JSON as Go does for a type.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use literals::duration::GoDuration;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

/// A Go type.
#[derive(Debug, Clone)]
pub enum Shape {
    Text,
    Bool,
    Int,
    Duration,
    /// `metav1.Time`. Its value is not kept.
    Time,
    /// `apiextensions.JSON`: any value, kept as its bytes; `null` counts as absent.
    Raw,
    Pointer(Box<Shape>),
    List(Box<Shape>),
    Map(Box<Shape>),
    Struct(Vec<(&'static str, Shape)>),
}

impl Shape {
    pub fn read(&self, json: &str, path: &str) -> Result<Value, String> {
        if json == "null" {
            return Ok(self.zero());
        }
        match self {
            Self::Text => parse(json, path).map(Value::String),
            Self::Bool => parse(json, path).map(Value::Bool),
            Self::Int => parse::<i64>(json, path).map(Value::from),
            Self::Duration => parse::<String>(json, path)?
                .parse::<GoDuration>()
                .map(|duration| duration.as_nanos().into())
                .map_err(|error| format!("{path}: {error}")),
            Self::Time => parse::<Time>(json, path).map(|_| Value::Null),
            Self::Raw => Ok(Value::String(json.to_owned())),
            Self::Pointer(inner) => inner.read(json, path),
            Self::List(inner) => parse::<Vec<Box<RawValue>>>(json, path)?
                .iter()
                .map(|item| inner.read(item.get(), &format!("{path}[]")))
                .collect(),
            Self::Map(inner) => parse::<BTreeMap<String, Box<RawValue>>>(json, path)?
                .into_iter()
                .map(|(key, item)| Ok((key, inner.read(item.get(), &format!("{path}.*"))?)))
                .collect::<Result<Map<_, _>, String>>()
                .map(Value::Object),
            Self::Struct(fields) => {
                let keys: BTreeMap<String, Box<RawValue>> = parse(json, path)?;
                fields
                    .iter()
                    .map(|(key, shape)| {
                        let item = keys.get(*key).map_or("null", |raw| raw.get());
                        Ok(((*key).to_owned(), shape.read(item, &format!("{path}.{key}"))?))
                    })
                    .collect::<Result<Map<_, _>, String>>()
                    .map(Value::Object)
            }
        }
    }

    fn zero(&self) -> Value {
        match self {
            Self::Text => "".into(),
            Self::Bool => false.into(),
            Self::Int | Self::Duration => 0.into(),
            Self::Time | Self::Raw | Self::Pointer(_) | Self::List(_) | Self::Map(_) => Value::Null,
            Self::Struct(fields) => {
                Value::Object(fields.iter().map(|(key, shape)| ((*key).to_owned(), shape.zero())).collect())
            }
        }
    }
}

pub fn parse<T: DeserializeOwned>(json: &str, path: &str) -> Result<T, String> {
    serde_json::from_str(json).map_err(|error| format!("{path}: {error}"))
}

pub fn pointer(shape: Shape) -> Shape {
    Shape::Pointer(Box::new(shape))
}

pub fn list(shape: Shape) -> Shape {
    Shape::List(Box::new(shape))
}

pub fn map(shape: Shape) -> Shape {
    Shape::Map(Box::new(shape))
}

/// A struct; each group names the keys of one type, separated by blanks.
pub fn fields<const N: usize>(groups: [(&'static str, Shape); N]) -> Shape {
    let keys = groups.into_iter().flat_map(|(names, shape)| names.split(' ').map(move |name| (name, shape.clone())));
    Shape::Struct(keys.collect())
}
