//! [`Renewal`]: the first command of a cluster that a restore or a recovery has created.

use crate::auth::TokenKey;
use crate::encoding::{DecodeError, Decoder, Encoder};

/// The version of the store that added the renewal.
pub const RENEWAL_VERSION: u32 = 5;

/// Separates a cluster from the history that it continues, and from other copies of that history. Each member may
/// propose a renewal, so only the first one has an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Renewal {
    /// The revision of the restored state. It is compacted once the revisions are renewed. With 0, they stay.
    pub old_revision: i64,
    /// The store continues at this revision, and compacts all earlier ones. So each watcher and cache must list again.
    pub new_revision: i64,
    /// The key for tokens in the restored state. It is replaced if it is still in use.
    pub old_key: TokenKey,
    /// A random key.
    pub new_key: TokenKey,
}

impl Renewal {
    pub(crate) fn encode(self, out: &mut Encoder) {
        out.i64(self.old_revision);
        out.i64(self.new_revision);
        self.old_key.encode(out);
        self.new_key.encode(out);
    }

    pub(crate) fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            old_revision: input.i64()?,
            new_revision: input.i64()?,
            old_key: TokenKey::decode(input)?,
            new_key: TokenKey::decode(input)?,
        })
    }
}
