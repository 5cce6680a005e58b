//! The replicated commands for leases, and their encoding.

use crate::encoding::{DecodeError, Decoder, Encoder};

/// The longest TTL in seconds, as in etcd.
pub const TTL_MAX: i64 = 9_000_000_000;

/// Identifies a lease. After a lease has ended, its ID can be granted again; the new lease has
/// another number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GrantId {
    /// The ID that clients use; not 0.
    pub id: i64,
    /// The number of this grant, in the order of the log.
    pub number: u64,
}

/// A change of the leases.
///
/// Programs without leases cannot decode these commands. So propose them only after the members
/// have agreed on version 1 of the store
/// ([`StateMachine::newest_version`](driftless_machine::StateMachine::newest_version)).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum LeaseCommand {
    /// Grants a lease.
    Grant {
        /// Its ID, which must not be in use.
        id: i64,
        /// Its TTL in seconds.
        ttl: i64,
    },
    /// Ends a lease and deletes its keys.
    Revoke {
        /// Its ID.
        id: i64,
    },
    /// The lessor of a new leader takes over, unless one of a later term already has.
    TakeOver {
        /// The term of the leader.
        term: u64,
    },
    /// Records when leases expire.
    Checkpoint(Checkpoint),
    /// Ends leases that were not renewed in time.
    Expire(Expire),
}

/// Advances the lease clock, and records when leases expire. It has no effect if another term has
/// taken over, or if the clock is not behind `clock_ms`, because a later checkpoint was applied
/// first.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Checkpoint {
    /// The term of the lessor.
    pub term: u64,
    /// The new value of the lease clock.
    pub clock_ms: u64,
    /// Leases, and the value of the lease clock at which each expires. `None` removes the record:
    /// the lease can be renewed without a log entry again.
    pub records: Vec<(GrantId, Option<u64>)>,
}

/// Ends leases and deletes their keys, each lease at its own revision. It has no effect if another
/// term has taken over.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Expire {
    /// The term of the lessor.
    pub term: u64,
    /// When this number of keys is deleted, the remaining leases are left for another command.
    pub keys_max: u64,
    /// The leases.
    pub leases: Vec<GrantId>,
}

// The first byte of the encoded command, from the range that is reserved for leases.
pub(crate) const GRANT: u8 = 16;
pub(crate) const REVOKE: u8 = 17;
pub(crate) const TAKE_OVER: u8 = 18;
pub(crate) const CHECKPOINT: u8 = 19;
pub(crate) const EXPIRE: u8 = 20;

impl LeaseCommand {
    /// Whether the command is accepted when the store has no space left. A new lease is not, as in
    /// etcd. The others are short, and needed to delete keys.
    pub(crate) fn frees_space(&self) -> bool {
        !matches!(self, Self::Grant { .. })
    }

    pub(crate) fn size_hint(&self) -> usize {
        match self {
            Self::Grant { .. } | Self::Revoke { .. } | Self::TakeOver { .. } => 24,
            Self::Checkpoint(checkpoint) => 24 + checkpoint.records.len() * 24,
            Self::Expire(expire) => 24 + expire.leases.len() * 16,
        }
    }

    pub(crate) fn encode(&self, out: &mut Encoder) {
        match self {
            Self::Grant { id, ttl } => {
                out.u8(GRANT);
                out.i64(*id);
                out.i64(*ttl);
            }
            Self::Revoke { id } => {
                out.u8(REVOKE);
                out.i64(*id);
            }
            Self::TakeOver { term } => {
                out.u8(TAKE_OVER);
                out.u64(*term);
            }
            Self::Checkpoint(Checkpoint { term, clock_ms, records }) => {
                out.u8(CHECKPOINT);
                out.u64(*term);
                out.u64(*clock_ms);
                out.count(records.len());
                for (grant, expiry_ms) in records {
                    grant.encode(out);
                    encode_expiry(out, *expiry_ms);
                }
            }
            Self::Expire(Expire { term, keys_max, leases }) => {
                out.u8(EXPIRE);
                out.u64(*term);
                out.u64(*keys_max);
                out.count(leases.len());
                for grant in leases {
                    grant.encode(out);
                }
            }
        }
    }

    /// Decodes the command after its kind.
    pub(crate) fn decode(kind: u8, input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(match kind {
            GRANT => Self::Grant { id: input.i64()?, ttl: input.i64()? },
            REVOKE => Self::Revoke { id: input.i64()? },
            TAKE_OVER => Self::TakeOver { term: input.u64()? },
            CHECKPOINT => Self::Checkpoint(Checkpoint {
                term: input.u64()?,
                clock_ms: input.u64()?,
                records: input
                    .list(|input| Ok((GrantId::decode(input)?, decode_expiry(input)?)))?,
            }),
            EXPIRE => Self::Expire(Expire {
                term: input.u64()?,
                keys_max: input.u64()?,
                leases: input.list(GrantId::decode)?,
            }),
            _ => return Err(input.unknown("kind of command")),
        })
    }
}

impl GrantId {
    pub(crate) fn encode(self, out: &mut Encoder) {
        out.i64(self.id);
        out.u64(self.number);
    }

    pub(crate) fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self { id: input.i64()?, number: input.u64()? })
    }
}

/// Encodes 0 for no record, otherwise the expiry plus 1.
pub(crate) fn encode_expiry(out: &mut Encoder, expiry_ms: Option<u64>) {
    out.u64(expiry_ms.map_or(0, |expiry_ms| expiry_ms.saturating_add(1)));
}

pub(crate) fn decode_expiry(input: &mut Decoder<'_>) -> Result<Option<u64>, DecodeError> {
    Ok(input.u64()?.checked_sub(1))
}
