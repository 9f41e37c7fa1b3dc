//! The resources as upstream's Go types have them: which fields exist, their order, and what Go writes for an unset
//! one. Sidecars must get exactly this JSON (docs/compatibility/operator.md#byte-for-byte).
//!
//! All of it is constant, so a program that reads it needs neither schemas nor memory.

use std::collections::BTreeMap;

use self::Unset::{Null, Omit, OmitZero, Zero};

/// The type of a field in Go.
#[derive(Debug)]
pub enum GoType {
    /// A string.
    Text,
    /// `true` or `false`.
    Bool,
    /// An integer.
    Int,
    /// Any JSON, unchanged.
    Raw,
    /// Like `Raw`, unless the field `secretKeyRef` beside it names a Secret with the value.
    Secret,
    /// Printed in Go's canonical form, as in `1h0m0s`.
    Duration,
    /// A list of this type.
    List(&'static GoType),
    /// Keys are strings and get sorted.
    Map(&'static GoType),
    /// Fields in this order.
    Struct(&'static [Field]),
}

/// A field of a struct.
#[derive(Debug)]
pub struct Field {
    /// Its name in JSON.
    pub key: &'static str,
    /// Its type.
    pub go_type: GoType,
    /// What is written if it is absent or `null`.
    pub unset: Unset,
}

impl Field {
    /// A field with the Go type of `T`.
    pub const fn of<T: GoValue>(key: &'static str, unset: Unset) -> Self {
        Self { key, go_type: T::GO_TYPE, unset }
    }
}

/// What Go writes for a field that is absent or `null`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unset {
    /// The zero value of its type.
    Zero,
    /// `null`: a pointer, slice or map without `omitempty`.
    Null,
    /// Nothing: a pointer with `omitempty`. An explicit zero value is kept.
    Omit,
    /// Nothing, also for an explicit zero value: a value, slice or map with `omitempty`.
    OmitZero,
}

/// One version of a resource.
#[derive(Debug)]
pub struct Root {
    /// As in `Component`.
    pub kind: &'static str,
    /// As in `v1alpha1`.
    pub version: &'static str,
    /// Group and version.
    pub api_version: &'static str,
    /// As in API paths.
    pub plural: &'static str,
    /// The fields after `kind`, `apiVersion` and [`METADATA`].
    pub fields: &'static [Field],
}

/// A Rust type that stands for a Go type.
pub trait GoValue {
    /// That type.
    const GO_TYPE: GoType;
}

impl GoValue for String {
    const GO_TYPE: GoType = GoType::Text;
}

impl GoValue for bool {
    const GO_TYPE: GoType = GoType::Bool;
}

impl GoValue for i32 {
    const GO_TYPE: GoType = GoType::Int;
}

impl GoValue for i64 {
    const GO_TYPE: GoType = GoType::Int;
}

impl<T: GoValue> GoValue for Option<T> {
    const GO_TYPE: GoType = T::GO_TYPE;
}

impl<T: GoValue> GoValue for Vec<T> {
    const GO_TYPE: GoType = GoType::List(&T::GO_TYPE);
}

impl<T: GoValue> GoValue for BTreeMap<String, T> {
    const GO_TYPE: GoType = GoType::Map(&T::GO_TYPE);
}

const OWNER: GoType = GoType::Struct(&[
    Field::of::<String>("apiVersion", Zero),
    Field::of::<String>("kind", Zero),
    Field::of::<String>("name", Zero),
    Field::of::<String>("uid", Zero),
    Field::of::<bool>("controller", Omit),
    Field::of::<bool>("blockOwnerDeletion", Omit),
]);

/// Kubernetes' `ObjectMeta`, without `managedFields`.
pub const METADATA: Field = Field {
    key: "metadata",
    go_type: GoType::Struct(&[
        Field::of::<String>("name", OmitZero),
        Field::of::<String>("generateName", OmitZero),
        Field::of::<String>("namespace", OmitZero),
        Field::of::<String>("selfLink", OmitZero),
        Field::of::<String>("uid", OmitZero),
        Field::of::<String>("resourceVersion", OmitZero),
        Field::of::<i64>("generation", OmitZero),
        Field::of::<String>("creationTimestamp", Null),
        Field::of::<String>("deletionTimestamp", Omit),
        Field::of::<i64>("deletionGracePeriodSeconds", Omit),
        Field::of::<BTreeMap<String, String>>("labels", OmitZero),
        Field::of::<BTreeMap<String, String>>("annotations", OmitZero),
        Field { key: "ownerReferences", go_type: GoType::List(&OWNER), unset: OmitZero },
        Field::of::<Vec<String>>("finalizers", OmitZero),
    ]),
    unset: Zero,
};
