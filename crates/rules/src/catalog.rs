//! The catalog of daprd's built-in component types, and of the keys that each accepts in `spec.metadata`.
//!
//! It is read from the generated file `facts/components.txt`, which has these lines:
//! - `keys GROUP KEY…` defines a named group of keys, which several types can share.
//! - `type NAME VERSION GROUP…` defines a type with the keys of these groups. Without groups, its keys are unknown.
//! - `actor-store NAME VERSION GROUP…` is the same for a type that can hold the state of actors.
//!
//! A key is written `name|alias…`, optionally followed by `:bool`, `:number` or `:duration`, by `*` if it is sensitive,
//! and by `!` if it is required. `<…>` in a name matches any text. A key can be in several groups of one type.

use std::collections::BTreeMap;
use std::sync::LazyLock;

const FACTS: &str = include_str!("../facts/components.txt");

/// Keys that daprd reads itself for every component of a category: the prefix of the type, and the keys in the syntax
/// of the catalog.
const RUNTIME_KEYS: [(&str, &str); 3] = [
    ("bindings.", "direction route"),
    ("pubsub.", "consumerID allowedTopics protectedTopics publishingScopes subscriptionScopes"),
    (
        "state.",
        "actorStateStore:bool keyPrefix primaryEncryptionKey* secondaryEncryptionKey* outboxPublishPubsub \
         outboxPublishTopic outboxPubsub outboxDiscardWhenMissingState:bool",
    ),
];

/// The versions of each component type, by the type's name. Parsed at the first use; all strings borrow from `FACTS`.
static TYPES: LazyLock<BTreeMap<&str, Vec<ComponentType>>> = LazyLock::new(|| {
    let (mut groups, mut types) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
    for line in FACTS.lines() {
        let mut words = line.splitn(3, ' ');
        let [tag, name, rest] = [(); 3].map(|()| words.next().unwrap_or_default());
        match tag {
            "keys" => drop(groups.insert(name, rest)),
            "type" | "actor-store" => {
                let mut words = rest.split(' ');
                let version = words.next().unwrap_or_default();
                let runtime = RUNTIME_KEYS.iter().filter(|(start, _)| name.starts_with(start)).map(|(_, keys)| keys);
                let mut groups: Vec<&str> = words.filter_map(|group| groups.get(group)).copied().collect();
                groups.extend(runtime.filter(|_| rest != version));
                types.entry(name).or_default().push(ComponentType { version, stores_actors: tag != "type", groups });
            }
            _ => {}
        }
    }
    types
});

/// One version of a component type, such as `v1` of `state.redis`. The versions of a type can have different keys.
pub struct ComponentType {
    pub version: &'static str,
    pub stores_actors: bool,
    /// The groups of keys, each an unparsed list that is separated by spaces.
    groups: Vec<&'static str>,
}

/// A key that a component type accepts in `spec.metadata`.
#[derive(Clone, Copy)]
pub struct Key {
    /// The name and its aliases, separated by `|`.
    names: &'static str,
    /// The type of the key's value: `bool`, `number`, `duration`, or empty for any text.
    pub value_type: &'static str,
    pub is_sensitive: bool,
    pub is_required: bool,
}

pub fn type_names() -> impl Iterator<Item = &'static str> {
    TYPES.keys().copied()
}

/// The versions of a type, or an empty slice if the type is unknown. Like daprd, this ignores case except in the
/// category, which is the part before the first dot.
pub fn versions(type_name: &str) -> &'static [ComponentType] {
    let (category, name) = type_name.split_once('.').unwrap_or_default();
    TYPES.get(format!("{category}.{}", name.to_ascii_lowercase()).as_str()).map(Vec::as_slice).unwrap_or_default()
}

/// The entry that daprd would use for a Component with this `spec.type` and `spec.version`. An empty version means
/// `v1`, and so does `v0` if the type has only one version.
pub fn find(type_name: &str, version: &str) -> Option<&'static ComponentType> {
    let versions = versions(type_name);
    let is_first = version.is_empty() || versions.len() == 1 && version.eq_ignore_ascii_case("v0");
    versions.iter().find(|known| known.version.eq_ignore_ascii_case(if is_first { "v1" } else { version }))
}

impl ComponentType {
    pub fn has_known_keys(&self) -> bool {
        !self.groups.is_empty()
    }

    pub fn keys(&self) -> impl Iterator<Item = Key> {
        self.groups.iter().flat_map(|group| group.split(' ')).map(|word| {
            let typed = word.trim_end_matches(['*', '!']);
            let (names, value_type) = typed.split_once(':').unwrap_or((typed, ""));
            let flags = &word[typed.len()..];
            Key { names, value_type, is_sensitive: flags.starts_with('*'), is_required: flags.ends_with('!') }
        })
    }
}

impl Key {
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        self.names.split('|')
    }

    /// Whether `name` is this key or one of its aliases. Components ignore the case of keys, so this does too, except
    /// for a key with a `<…>` wildcard.
    pub fn is_named(self, name: &str) -> bool {
        match self.names.split_once('<') {
            None => self.names().any(|known| known.eq_ignore_ascii_case(name)),
            Some((start, rest)) => name.starts_with(start) && name.ends_with(rest.rsplit('>').next().unwrap_or(rest)),
        }
    }
}
