//! The response of a unary call, and its place in the [budget](super::budget).

use super::admission::until;
use super::budget::{Budget, Holder, Kind, Size, UNCOUNTED_BYTES};
use super::call::Call;
use super::kv::range_body::RangeBody;
use crate::metrics::{Phase, Waiting};
use crate::status::Status;
use bytes::Bytes;
use std::sync::Arc;

/// A framed message. Only a read is ever dropped, because clients repeat a call whose response is.
pub(crate) enum Reply {
    /// It stays until it is sent, or its connection ends.
    Kept(Bytes),
    /// The call has changed nothing. If its client stalls while this kind is full, it is dropped.
    Read(Bytes, Kind),
    /// A range that is read from the store while it is sent.
    Range(Box<RangeBody>),
}

impl Reply {
    /// The response of an executed write.
    pub(super) fn of_write(budget: &Arc<Budget>, frame: Bytes) -> Self {
        Self::Kept(budget.hold(Kind::Write(Size::of(frame.len())), frame))
    }

    /// Counts the response of a read. Its size is known only now, so if there is no room, it is dropped, and
    /// `read_again` runs when there is.
    pub(super) async fn of_read<F: Future<Output = Result<Bytes, Status>>>(
        holder: &Holder,
        frame: Bytes,
        call: Call,
        read_again: impl FnOnce() -> F,
    ) -> Result<Self, Status> {
        let bytes = frame.len();
        if bytes <= UNCOUNTED_BYTES {
            return Ok(Self::Kept(frame));
        }
        let hold = |frame: Bytes| {
            let kind = Kind::Read(Size::of(frame.len()));
            Self::Read(holder.budget.hold(kind, frame), kind)
        };
        let kind = Kind::Read(Size::of(bytes));
        if !holder.budget.is_full(kind) {
            return Ok(hold(frame));
        }
        drop(frame);
        Box::pin(async move {
            let waiting = Waiting::begin(Phase::Queue);
            let _room = until(call.client_deadline, holder.reserve(kind, bytes)).await?;
            drop(waiting);
            read_again().await.map(hold)
        })
        .await
    }

    /// The size of the frame.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Kept(frame) | Self::Read(frame, _) => frame.len(),
            Self::Range(body) => body.bytes(),
        }
    }

    /// The kind whose shortage lets the connection drop this response.
    pub(crate) fn droppable_for(&self) -> Option<Kind> {
        match self {
            Self::Read(_, kind) => Some(*kind),
            Self::Kept(_) | Self::Range(_) => None,
        }
    }

    /// The whole frame at once.
    pub(crate) async fn into_frame(self) -> Result<Bytes, Status> {
        match self {
            Self::Kept(frame) | Self::Read(frame, _) => Ok(frame),
            Self::Range(body) => Box::pin(body.into_frame()).await,
        }
    }
}
