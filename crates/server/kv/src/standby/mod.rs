//! A standby cluster: it has the same revisions as another cluster, its *source*, until clients switch
//! to it.
//!
//! The source is a running etcd. A client (`driftless follow`) first copies a snapshot of it, and then
//! each later revision, with [`StandbyCommand`]s. They contain the numbers of the source, so that keys,
//! revisions, versions and leases are equal.
//!
//! # Rules
//!
//! - Only the changes of the source are accepted. All other writes are refused, because they would use
//!   revisions of the source. Compaction is accepted, since it changes no key.
//! - The lease clock stands still, and no lease ends by itself. The source decides that, and its
//!   deletions arrive like all others.
//! - A change has a [`StandbyPosition`], the one after which it comes. At another position it has no
//!   effect, so that it can be repeated after a lost reply.
//! - After the snapshot, each revision must be the next one, and each change must fit to the previous
//!   version of its key. Otherwise the stores differ, and the change is refused.

mod command;

pub use command::{SourceLease, StandbyChanges, StandbyCommand, StandbyPosition, StandbyStatus};

pub(crate) use command::KINDS;

use crate::encoding::{DecodeError, Decoder, Encoder};
use crate::key_value::Event;
use command::{decode_event, encode_event};

/// The state of a standby cluster, in addition to the keys.
#[derive(Clone, Debug, Default)]
pub(crate) struct StandbyState {
    /// The ID of the source cluster.
    pub(crate) source: u64,
    /// Whether a part of the snapshot is missing.
    pub(crate) is_loading: bool,
    /// The first changes of a revision whose others are missing. Readers do not see them.
    pub(crate) pending: Vec<Event>,
}

impl StandbyState {
    pub(crate) fn encode(&self, out: &mut Encoder) {
        out.u64(self.source);
        out.u8(u8::from(self.is_loading));
        out.count(self.pending.len());
        self.pending.iter().for_each(|event| encode_event(out, event));
    }

    pub(crate) fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            source: input.u64()?,
            is_loading: input.bool()?,
            pending: input.list(decode_event)?,
        })
    }
}
