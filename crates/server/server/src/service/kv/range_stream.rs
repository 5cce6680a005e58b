//! `KV.RangeStream`: a range in parts, so that it needs little memory however large it is.

use super::Kv;
use super::range_body::Keys;
use crate::backend::Backend;
use crate::convert;
use crate::grpc::PREFIX_BYTES;
use crate::grpc::range_frame::{LENGTH_DELIMITED, Length, Sink, put_range_head, put_range_tail};
use crate::service::admission::ConnectionId;
use crate::service::budget::Kind;
use crate::service::call::{Call, Recipient, Requests, only_request};
use crate::service::reply::Reply;
use crate::status::{Code, Status};
use bytes::Bytes;
use driftless_etcd_api::field::range_stream_response::RANGE_RESPONSE;
use driftless_kv::{PinnedRange, RangeParts, Reader, SortOrder};
use std::sync::Arc;

// The texts are those of etcd. Clients then use `Range`.
const ORDERED: Status =
    Status::new(Code::Unimplemented, "RangeStream does not support custom sort orders");
const FILTERED: Status =
    Status::new(Code::Unimplemented, "RangeStream does not support revision filters");

impl<B: Backend> Kv<B> {
    /// Sends the keys in several responses. Only the last one has the other fields.
    pub(crate) async fn range_stream(
        &self,
        store: &Reader,
        requests: impl Requests,
        Recipient { responses, holder, accepts_pieces }: Recipient,
        connection: ConnectionId,
        call: Call,
    ) -> Result<(), Status> {
        let range = convert::range(only_request(requests).await?)?;
        if !RangeParts::supports(&range) && range.sort_order != SortOrder::None {
            return Err(ORDERED);
        }
        let filters = [
            range.min_mod_revision,
            range.max_mod_revision,
            range.min_create_revision,
            range.max_create_revision,
        ];
        if filters != [0; 4] {
            return Err(FILTERED);
        }
        self.prepare_read(range.serializable, range.revision, call).await?;
        self.member.metrics().count_range();
        if !RangeParts::supports(&range) {
            // A target without an order means ascending. Sorting needs all keys at once.
            let read = || async {
                let frame = self.whole_range(store, &range, connection, call).await?;
                Ok(framed(&[&frame[PREFIX_BYTES..]], 0))
            };
            let reply = Reply::of_read(&holder, read().await?, call, read).await?;
            // It also counts for streams, because their shortage ends this call if it stalls.
            let _ =
                responses.send(holder.budget.hold(Kind::Stream, reply.into_frame().await?)).await;
            return Ok(());
        }
        let mut keys = Keys::new(PinnedRange::new(store, range)?, Arc::clone(&holder.budget));
        // A part is read when there is room for it.
        while let Ok(room) = responses.reserve().await {
            let (mut part, continues_value) = (Vec::new(), keys.is_within_value());
            let missing_bytes = keys.put_part(&mut part, accepts_pieces).await?;
            let hold = |part| holder.budget.hold(Kind::Stream, part);
            if continues_value {
                room.send(hold(part.into()));
            } else if let Some(summary) = keys.summary()? {
                let (mut head, mut tail) = (Vec::new(), Vec::new());
                put_range_head(&mut head, &self.member.header(summary.revision));
                put_range_tail(&mut tail, summary.more, summary.count);
                room.send(hold(framed(&[&head, &part, &tail], 0)));
                break;
            } else if !part.is_empty() {
                room.send(hold(framed(&[&part], missing_bytes)));
            }
            // The next part may be ready at once, but others have their turn.
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}

/// The frame of a `RangeStreamResponse` whose `RangeResponse` has these `fields`, and `missing_bytes` more.
fn framed(fields: &[&[u8]], missing_bytes: usize) -> Bytes {
    let field_bytes: usize = fields.iter().map(|field| field.len()).sum();
    let (tag, inner_bytes) = (RANGE_RESPONSE << 3 | LENGTH_DELIMITED, field_bytes + missing_bytes);
    let mut length = Length(inner_bytes);
    length.head(tag, inner_bytes as u64);
    let mut frame = Vec::with_capacity(PREFIX_BYTES + length.0 - missing_bytes);
    frame.push(0);
    frame.extend_from_slice(&(length.0 as u32).to_be_bytes());
    frame.head(tag, inner_bytes as u64);
    for field in fields {
        frame.extend_from_slice(field);
    }
    frame.into()
}
