//! The macros that declare the types of resources.
//!
//! One declaration produces a Rust type, its schema in the CRD, and its [`GoType`](crate::go::GoType), which describes
//! the JSON that sidecars expect:
//!
//! ```text
//! /// Becomes the description.
//! pub init_timeout: Option<String> = ("initTimeout", Zero),
//! ```
//!
//! A field is required unless it is an `Option`. After `=` come its JSON key and [what Go writes](crate::go::Unset) if
//! it is unset. Fields must be declared in the order of upstream's Go type, because that is their order in the JSON.

/// Declares structs with the derives for serde and schemars, and with the description of their Go type.
macro_rules! declare {
    ($($(#[$attribute:meta])* pub struct $name:ident { $($fields:tt)* })+) => {
        $($crate::declare::declare!(@struct $(#[$attribute])* $name {} $($fields)*);)+
    };
    (
        @struct $(#[$attribute:meta])* $name:ident { $($common:tt)* }
        $($(#[$field_attribute:meta])* pub $field:ident: $type:ty = ($key:literal, $unset:ident),)+
    ) => {
        #[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
        $(#[$attribute])*
        pub struct $name {
            $($common)*
            $($(#[$field_attribute])* #[serde(rename = $key)] pub $field: $type,)+
        }

        impl $name {
            const FIELDS: &[$crate::go::Field] =
                &[$($crate::go::Field::of::<$type>($key, $crate::go::Unset::$unset)),+];
        }

        impl $crate::go::GoValue for $name {
            const GO_TYPE: $crate::go::GoType = $crate::go::GoType::Struct(Self::FIELDS);
        }
    };
}

/// Declares the root type of a resource, and adds `apiVersion`, `kind` and `metadata` to it.
///
/// kube's `CustomResource` derive is not used, because it supports only `spec` and `status`, while these resources have
/// `scopes` and `auth` next to `spec`.
macro_rules! resource {
    (
        kind = $kind:literal, version = $version:literal, plural = $plural:literal;
        $(#[$attribute:meta])* pub struct $name:ident { $($fields:tt)* }
    ) => {
        $crate::declare::declare! {
            @struct $(#[$attribute])* $name {
                /// Group and version of the object.
                #[serde(default, rename = "apiVersion")]
                pub api_version: String,
                /// Kind of the object.
                #[serde(default)]
                pub kind: String,
                /// Name, namespace, annotations.
                #[serde(default)]
                #[schemars(skip)]
                pub metadata: kube::core::ObjectMeta,
            }
            $($fields)*
        }

        impl $name {
            /// The resource's kind, version, plural and fields, for the encoder of Go's JSON.
            pub const ROOT: $crate::go::Root = $crate::go::Root {
                kind: $kind,
                version: $version,
                api_version: concat!("dapr.io/", $version),
                plural: $plural,
                fields: Self::FIELDS,
            };
        }

        impl kube::Resource for $name {
            type DynamicType = ();
            type Scope = kube::core::NamespaceResourceScope;

            fn kind((): &()) -> std::borrow::Cow<'_, str> {
                $kind.into()
            }
            fn group((): &()) -> std::borrow::Cow<'_, str> {
                "dapr.io".into()
            }
            fn version((): &()) -> std::borrow::Cow<'_, str> {
                $version.into()
            }
            fn plural((): &()) -> std::borrow::Cow<'_, str> {
                $plural.into()
            }
            fn meta(&self) -> &kube::core::ObjectMeta {
                &self.metadata
            }
            fn meta_mut(&mut self) -> &mut kube::core::ObjectMeta {
                &mut self.metadata
            }
        }
    };
}

/// Declares an enum of string constants whose schema is a plain `enum`, as in upstream's CRDs. The `JsonSchema` derive
/// would generate a `oneOf` for documented variants.
macro_rules! texts {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $text:literal),+ $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
        pub enum $name {
            $($(#[$variant_doc])* #[serde(rename = $text)] $variant),+
        }

        impl $name {
            /// The serialized form of every variant.
            pub const TEXTS: &[&str] = &[$($text),+];
        }

        impl $crate::go::GoValue for $name {
            const GO_TYPE: $crate::go::GoType = $crate::go::GoType::Text;
        }

        impl schemars::JsonSchema for $name {
            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($name).into()
            }
            fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
                schemars::json_schema!({ "type": "string", "enum": Self::TEXTS })
            }
        }
    };
}

pub(crate) use declare;
pub(crate) use resource;
pub(crate) use texts;
