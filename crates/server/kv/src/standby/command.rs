//! The replicated commands of a standby cluster, and their encoding.

use crate::auth::AuthTable;
use crate::encoding::{DecodeError, Decoder, Encoder};
use crate::key_value::{Event, EventKind, decode_kv, encode_kv};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// A change of a standby cluster.
///
/// Earlier programs cannot decode these commands. So propose them only after the members have agreed
/// on version 3 of the store
/// ([`StateMachine::newest_version`](driftless_machine::StateMachine::newest_version)).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum StandbyCommand {
    /// Makes the cluster a standby. It must be empty. If it is a standby of the same source, this
    /// removes an incomplete snapshot, and otherwise has no effect.
    Begin {
        /// The ID of the source cluster.
        source: u64,
    },
    /// Adds changes of the source.
    Change(StandbyChanges),
    /// All changes of the snapshot have been added.
    EndSnapshot,
    /// Updates leases.
    Leases {
        /// Leases that exist at the source.
        existing: Vec<SourceLease>,
        /// Leases that do not exist any more. One with attached keys is kept, because their deletion
        /// is still to come.
        ended: Vec<i64>,
    },
    /// Replaces the users and roles. The key for tokens stays the same, if there is one.
    Users(Arc<AuthTable>),
    /// Ends the standby: the cluster accepts writes, and its leases can end. Without an effect if it
    /// is not at this revision, or is no standby.
    Promote {
        /// The last revision of the source.
        revision: i64,
    },
}

/// Changes of the source, in order.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct StandbyChanges {
    /// The position after which they come. They have no effect at another one.
    pub after: StandbyPosition,
    /// The changes.
    pub events: Vec<Event>,
    /// Whether the last revision is complete. If not, the next command continues it.
    pub is_complete: bool,
}

/// How much of the source a standby cluster has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StandbyPosition {
    /// The last complete revision.
    pub revision: i64,
    /// The number of changes of the next revision.
    pub events: u64,
}

/// A lease of the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SourceLease {
    /// Its ID.
    pub id: i64,
    /// Its TTL in seconds.
    pub ttl: i64,
    /// The seconds until it expires, from the end of the standby on. `None`: the whole TTL.
    pub remaining: Option<i64>,
}

/// The state of a standby cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StandbyStatus {
    /// The ID of the source cluster. `None`: this is no standby, and it accepts writes.
    pub source: Option<u64>,
    /// Whether a part of the snapshot is missing.
    pub is_loading: bool,
    /// How much it has.
    pub position: StandbyPosition,
}

/// The first byte of the encoded commands. The range is reserved for standby clusters.
pub(crate) const KINDS: RangeInclusive<u8> = 64..=71;
const BEGIN: u8 = 64;
const CHANGE: u8 = 65;
const END_SNAPSHOT: u8 = 66;
const LEASES: u8 = 67;
const USERS: u8 = 68;
const PROMOTE: u8 = 69;

impl StandbyCommand {
    /// Whether the command is accepted when the store has no space left: it stores no value.
    pub(crate) fn frees_space(&self) -> bool {
        match self {
            Self::Change(changes) => changes.events.iter().all(|it| it.kind == EventKind::Delete),
            _ => true,
        }
    }

    pub(crate) fn size_hint(&self) -> usize {
        match self {
            Self::Change(StandbyChanges { events, .. }) => {
                let bytes = events.iter().map(|it| it.kv.key.len() + it.kv.value.len() + 32);
                32 + bytes.sum::<usize>()
            }
            Self::Leases { existing, ended } => 16 + existing.len() * 24 + ended.len() * 10,
            _ => 64,
        }
    }

    pub(crate) fn encode(&self, out: &mut Encoder) {
        match self {
            Self::Begin { source } => {
                out.u8(BEGIN);
                out.u64(*source);
            }
            Self::Change(StandbyChanges { after, events, is_complete }) => {
                out.u8(CHANGE);
                after.encode(out);
                out.u8(u8::from(*is_complete));
                out.count(events.len());
                for event in events {
                    encode_event(out, event);
                }
            }
            Self::EndSnapshot => out.u8(END_SNAPSHOT),
            Self::Leases { existing, ended } => {
                out.u8(LEASES);
                out.count(existing.len());
                for SourceLease { id, ttl, remaining } in existing {
                    out.i64(*id);
                    out.i64(*ttl);
                    out.u8(u8::from(remaining.is_some()));
                    if let Some(remaining) = remaining {
                        out.i64(*remaining);
                    }
                }
                out.count(ended.len());
                for id in ended {
                    out.i64(*id);
                }
            }
            Self::Users(table) => {
                out.u8(USERS);
                table.encode(out);
            }
            Self::Promote { revision } => {
                out.u8(PROMOTE);
                out.i64(*revision);
            }
        }
    }

    /// Decodes the command after its kind.
    pub(crate) fn decode(kind: u8, input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(match kind {
            BEGIN => Self::Begin { source: input.u64()? },
            CHANGE => Self::Change(StandbyChanges {
                after: StandbyPosition::decode(input)?,
                is_complete: input.bool()?,
                events: input.list(decode_event)?,
            }),
            END_SNAPSHOT => Self::EndSnapshot,
            LEASES => Self::Leases {
                existing: input.list(|input| {
                    let (id, ttl) = (input.i64()?, input.i64()?);
                    let remaining = if input.bool()? { Some(input.i64()?) } else { None };
                    Ok(SourceLease { id, ttl, remaining })
                })?,
                ended: input.list(Decoder::i64)?,
            },
            USERS => Self::Users(Arc::new(AuthTable::decode(input)?)),
            PROMOTE => Self::Promote { revision: input.i64()? },
            _ => return Err(input.unknown("kind of command")),
        })
    }
}

impl StandbyPosition {
    fn encode(self, out: &mut Encoder) {
        out.i64(self.revision);
        out.u64(self.events);
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self { revision: input.i64()?, events: input.u64()? })
    }
}

impl StandbyStatus {
    pub(crate) fn encode(self, out: &mut Encoder) {
        out.u8(u8::from(self.source.is_some()));
        out.u64(self.source.unwrap_or(0));
        out.u8(u8::from(self.is_loading));
        self.position.encode(out);
    }

    pub(crate) fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let (is_standby, source) = (input.bool()?, input.u64()?);
        let (is_loading, position) = (input.bool()?, StandbyPosition::decode(input)?);
        Ok(Self { source: is_standby.then_some(source), is_loading, position })
    }
}

pub(super) fn encode_event(out: &mut Encoder, event: &Event) {
    out.u8(u8::from(event.kind == EventKind::Delete));
    encode_kv(out, &event.kv);
}

pub(super) fn decode_event(input: &mut Decoder<'_>) -> Result<Event, DecodeError> {
    let kind = if input.bool()? { EventKind::Delete } else { EventKind::Put };
    Ok(Event { kind, kv: decode_kv(input)? })
}
