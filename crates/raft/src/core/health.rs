//! Decides the health of a member from the faults that were found in its store.

use std::fmt;

/// The health of a member, and so also the kind of a fault. Ordered from the best to the worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// No fault is known.
    #[default]
    Sound,
    /// It has dropped the end of its log, which it may have acknowledged.
    Torn,
    /// Its store is closed until the volume has space.
    Full,
    /// Its disk reports errors, which may pass.
    Unavailable,
    /// A file has wrong content, or stays unreadable on a disk that works.
    Damaged,
    /// It lacks entries or a vote that it has acknowledged.
    LostEntries,
    /// The others have gone on without entries that it may have.
    Replaced,
}

impl Health {
    /// From the best to the worst.
    pub const ALL: [Self; 7] =
        [Self::Sound, Self::Torn, Self::Full, Self::Unavailable, Self::Damaged, Self::LostEntries, Self::Replaced];

    /// The worst fault counts. A store that is still open has got over a lack of space.
    pub fn of(faults: impl IntoIterator<Item = Self>, is_open: bool) -> Self {
        faults.into_iter().filter(|fault| !is_open || *fault != Self::Full).max().unwrap_or_default()
    }

    /// Whether it may end without a repair, once the store is opened again.
    pub fn may_pass(self) -> bool {
        matches!(self, Self::Full | Self::Unavailable)
    }

    /// Whether only another store ends it.
    pub fn needs_repair(self) -> bool {
        self >= Self::Damaged
    }

    /// Whether the store must never take part in Raft again, although its files may be readable.
    pub fn is_final(self) -> bool {
        self >= Self::LostEntries
    }

    /// Its name for users, for other members, and in the store.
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

    /// The reverse of [`Health::name`].
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|health| health.name() == name)
    }
}

/// What is wrong with a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The health that follows from it.
    pub health: Health,
    /// What was found and where, in words for the user.
    pub what: String,
}

impl Fault {
    /// Reads a fault as it is displayed.
    pub fn parse(text: &str) -> Option<Self> {
        let (name, what) = text.split_once(": ")?;
        Some(Self { health: Health::named(name)?, what: what.to_owned() })
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.health.name(), self.what)
    }
}

impl std::error::Error for Fault {}
