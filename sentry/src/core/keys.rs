//! Public and private keys.

mod private;
mod public;

pub(crate) use private::Pair;
pub use private::{PrivateKey, PrivateKeyError};
pub use public::{KeyError, KeyType, PublicKey, pem_block};
