//! Describes how upstream's Go types serialize each resource: which fields exist, their order, and what Go writes for
//! an unset one. The operator encodes resources from this, because sidecars must get exactly that JSON
//! (docs/compatibility/operator.md#byte-for-byte).
//!
//! The descriptions are constants, so using them needs neither the schemas nor heap memory.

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
    /// Like `Raw`, but if the sibling field `secretKeyRef` names a Secret, the value comes from there.
    Secret,
    /// A duration, which is written in Go's canonical form, such as `1h0m0s`.
    Duration,
    /// A list whose items have this type.
    List(&'static GoType),
    /// A map from strings to this type. It is written with sorted keys.
    Map(&'static GoType),
    /// A struct, whose fields are written in this order.
    Struct(&'static [Field]),
}

/// A field of a struct.
#[derive(Debug)]
pub struct Field {
    /// The field's name in JSON.
    pub key: &'static str,
    /// The field's type in Go.
    pub go_type: GoType,
    /// What Go writes if the field is absent or `null` in the resource.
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
    /// Go writes the zero value of the field's type, such as `""` or `false`.
    Zero,
    /// Go writes `null`. The field is a pointer, slice or map without `omitempty`.
    Null,
    /// Go omits the field, but keeps an explicit zero value. The field is a pointer with `omitempty`.
    Omit,
    /// Go omits the field, even if it has an explicit zero value. The field is a value, slice or map with `omitempty`.
    OmitZero,
}

/// The top-level Go type of one version of a resource.
#[derive(Debug)]
pub struct Root {
    /// The kind, such as `Component`.
    pub kind: &'static str,
    /// The version without the group, such as `v1alpha1`.
    pub version: &'static str,
    /// The group and version, such as `dapr.io/v1alpha1`.
    pub api_version: &'static str,
    /// The resource name in the API server's URLs, such as `components`.
    pub plural: &'static str,
    /// The fields after `kind`, `apiVersion` and [`METADATA`].
    pub fields: &'static [Field],
}

/// A Rust type that corresponds to a Go type.
pub trait GoValue {
    /// The corresponding Go type.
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
