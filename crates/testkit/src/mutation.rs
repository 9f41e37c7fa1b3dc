//! Random corruptions of a file's content, like those of a faulty disk, for property tests.

use proptest::prelude::*;
use proptest::sample::Index;

const SECTOR: usize = 512;

/// One corruption of a file. The `Index` selects the byte position, relative to the file's length.
#[derive(Clone, Debug)]
pub enum Mutation {
    /// One bit of the byte at this position is flipped. The number, from 0 to 7, selects the bit.
    Flip(Index, u8),
    /// The file is truncated at this position.
    Cut(Index),
    /// This number of 512-byte sectors is zeroed, starting with the sector that contains the position.
    Zero(Index, usize),
    /// These bytes overwrite the content at this position. The file does not grow.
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
    /// Returns a corrupted copy of `content`. By chance it can equal the original, for example if zeros are zeroed.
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
