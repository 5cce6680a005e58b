//! The keys under which a database stores the library's part of the state (`docs/contributors/typed-format.md`).

use crate::failures::MemberError;
use bytes::Buf;

/// Writes a row, or deletes it if it has no value.
pub(crate) type Put<'a> = dyn FnMut(Key, Option<&[u8]>) -> Result<(), MemberError> + 'a;

/// The key of a row. Rows are read in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    /// The counters, the time and the addresses for clients.
    Head,
    /// The last entry, and the sidecar of the node. It is empty from a restore until the next batch.
    Position,
    Session(u64),
    /// An applied request, with its reply.
    Record(u64),
    Timer(u64, u64),
    /// The hash of the command of a record.
    Fingerprint(u64),
}

impl Key {
    pub(crate) fn encode(self) -> Vec<u8> {
        let (kind, numbers): (u8, &[u64]) = match self {
            Self::Head => (0, &[]),
            Self::Position => (1, &[]),
            Self::Session(id) => (2, &[id]),
            Self::Record(number) => (3, &[number]),
            Self::Timer(due_us, number) => (4, &[due_us, number]),
            Self::Fingerprint(number) => (5, &[number]),
        };
        [kind].into_iter().chain(numbers.iter().flat_map(|it| it.to_be_bytes())).collect()
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let kind = bytes.try_get_u8().ok()?;
        let mut number = || bytes.try_get_u64().ok();
        Some(match kind {
            0 => Self::Head,
            1 => Self::Position,
            2 => Self::Session(number()?),
            3 => Self::Record(number()?),
            4 => Self::Timer(number()?, number()?),
            5 => Self::Fingerprint(number()?),
            _ => return None,
        })
    }
}
