//! The built-in components of daprd and their keys.
//!
//! `facts/components.txt` is generated and has two kinds of lines. `keys GROUP KEY…` names a group of keys, which
//! components share. `type NAME VERSION GROUP…` is a component; it starts with `actor-store` if it can hold the state
//! of actors. A key is `name|alias…`, followed by `:bool`, `:number` or `:duration`, by `*` if it is sensitive, and by
//! `!` if it is required. `<…>` in a name stands for any text. A key can be in several groups of a component. A
//! component without groups has unknown keys.

use std::collections::BTreeMap;
use std::sync::LazyLock;

const FACTS: &str = include_str!("../facts/components.txt");

/// Keys that daprd reads itself, by the start of the type.
const RUNTIME_KEYS: [(&str, &str); 3] = [
    ("bindings.", "direction route"),
    ("pubsub.", "consumerID allowedTopics protectedTopics publishingScopes subscriptionScopes"),
    (
        "state.",
        "actorStateStore:bool keyPrefix primaryEncryptionKey* secondaryEncryptionKey* outboxPublishPubsub \
         outboxPublishTopic outboxPubsub outboxDiscardWhenMissingState:bool",
    ),
];

/// By name. It is built at the first use and points into the facts.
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

/// The keys of a type differ between its versions, so each version has an entry.
pub struct ComponentType {
    pub version: &'static str,
    pub stores_actors: bool,
    groups: Vec<&'static str>,
}

#[derive(Clone, Copy)]
pub struct Key {
    /// The name and its aliases.
    names: &'static str,
    /// `bool`, `number`, `duration`, or empty for any text.
    pub value_type: &'static str,
    pub is_sensitive: bool,
    pub is_required: bool,
}

pub fn type_names() -> impl Iterator<Item = &'static str> {
    TYPES.keys().copied()
}

/// The versions of a type; empty for an unknown one. daprd ignores case, except in the category.
pub fn versions(type_name: &str) -> &'static [ComponentType] {
    let (category, name) = type_name.split_once('.').unwrap_or_default();
    TYPES.get(format!("{category}.{}", name.to_ascii_lowercase()).as_str()).map(Vec::as_slice).unwrap_or_default()
}

/// The component that daprd creates. No version, and `v0` of a type with one version, mean `v1`.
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

    /// Components ignore the case of keys.
    pub fn is_named(self, name: &str) -> bool {
        match self.names.split_once('<') {
            None => self.names().any(|known| known.eq_ignore_ascii_case(name)),
            Some((start, rest)) => name.starts_with(start) && name.ends_with(rest.rsplit('>').next().unwrap_or(rest)),
        }
    }
}
