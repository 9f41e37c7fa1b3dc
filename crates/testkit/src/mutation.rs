//! What a bad disk does to a file, for property tests.

use proptest::prelude::*;
use proptest::sample::Index;

const SECTOR: usize = 512;

/// A change at some place of a file.
#[derive(Clone, Debug)]
pub enum Mutation {
    /// A bit flips: in the byte at this position, the bit with this number.
    Flip(Index, u8),
    /// The file ends early.
    Cut(Index),
    /// So many sectors have zeros.
    Zero(Index, usize),
    /// Other bytes are there.
    Overwrite(Index, Vec<u8>),
}

impl Arbitrary for Mutation {
    type Parameters = ();
    type Strategy = BoxedStrategy<Self>;

    fn arbitrary_with((): ()) -> Self::Strategy {
        prop_oneof![
            (any::<Index>(), 0..8_u8).prop_map(|(at, bit)| Self::Flip(at, bit)),
            any::<Index>().prop_map(Self::Cut),
            (any::<Index>(), 1..16_usize).prop_map(|(at, sectors)| Self::Zero(at, sectors)),
            (any::<Index>(), prop::collection::vec(any::<u8>(), 1..40)).prop_map(|(at, new)| Self::Overwrite(at, new)),
        ]
        .boxed()
    }
}

impl Mutation {
    /// The changed content. It may be the same by chance.
    pub fn of(&self, content: &[u8]) -> Vec<u8> {
        let mut changed = content.to_vec();
        let (Self::Flip(at, _) | Self::Cut(at) | Self::Zero(at, _) | Self::Overwrite(at, _)) = self;
        let at = at.index(content.len());
        match self {
            Self::Flip(_, bit) => changed[at] ^= 1 << bit,
            Self::Cut(_) => changed.truncate(at),
            Self::Zero(_, sectors) => {
                changed[at - at % SECTOR..].chunks_mut(SECTOR).take(*sectors).for_each(|it| it.fill(0));
            }
            Self::Overwrite(_, new) => changed[at..].iter_mut().zip(new).for_each(|(old, new)| *old = *new),
        }
        changed
    }
}
