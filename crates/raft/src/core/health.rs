//! Decides the health of a member from the faults that were found in its store.

use std::fmt;

/// The health of a member, ordered from best to worst. The same values classify the faults of its store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum StoreHealth {
    /// No fault is known.
    #[default]
    Sound,
    /// The member dropped an incomplete write from the end of its log, and may have acknowledged those entries.
    Torn,
    /// The volume is full. The store stays closed until there is free space.
    Full,
    /// The disk reports I/O errors, or has become read-only. That may pass, at the latest when it is mounted again.
    Unavailable,
    /// A file is corrupt, or stays unreadable on a disk that works.
    Damaged,
    /// The store lacks entries or a vote that the member has acknowledged.
    LostEntries,
    /// The other members have continued without entries that this store may have, for example as a new cluster.
    Replaced,
}

impl StoreHealth {
    /// All values, from best to worst.
    pub const ALL: [Self; 7] =
        [Self::Sound, Self::Torn, Self::Full, Self::Unavailable, Self::Damaged, Self::LostEntries, Self::Replaced];

    /// Returns the worst of `faults`. `Full` is ignored while the store is open, because it has then recovered from the
    /// lack of space.
    pub fn of(faults: impl IntoIterator<Item = Self>, is_open: bool) -> Self {
        faults.into_iter().filter(|fault| !is_open || *fault != Self::Full).max().unwrap_or_default()
    }

    /// Whether the fault may be transient, so that reopening the store can clear it without a repair.
    pub fn may_pass(self) -> bool {
        matches!(self, Self::Full | Self::Unavailable)
    }

    /// Whether the fault is permanent, so that the member needs a new store.
    pub fn needs_repair(self) -> bool {
        self >= Self::Damaged
    }

    /// Whether the store must never take part in Raft again, although its files may be readable.
    pub fn is_final(self) -> bool {
        self >= Self::LostEntries
    }

    /// Returns the name that is shown to users, sent to other members, and persisted in the store.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sound => "sound",
            Self::Torn => "torn",
            Self::Full => "full",
            Self::Unavailable => "unavailable",
            Self::Damaged => "damaged",
            Self::LostEntries => "lost_entries",
            Self::Replaced => "replaced",
        }
    }

    /// The reverse of [`StoreHealth::name`].
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|health| health.name() == name)
    }
}

/// What is wrong with a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The kind of fault, expressed as the health that results from it.
    pub health: StoreHealth,
    /// What was found and where, in words for the user.
    pub what: String,
}

impl Fault {
    /// Parses the output of `Display`, which is `health: description`.
    pub fn parse(text: &str) -> Option<Self> {
        let (name, what) = text.split_once(": ")?;
        Some(Self { health: StoreHealth::named(name)?, what: what.to_owned() })
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.health.name(), self.what)
    }
}

impl std::error::Error for Fault {}
