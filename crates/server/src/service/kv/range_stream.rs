//! `KV.RangeStream`: a range in parts, so that it needs little memory however large it is.

use super::{Kv, check_response_size};
use crate::backend::Backend;
use crate::convert;
use crate::grpc::encode;
use crate::service::admission::ConnectionId;
use crate::service::budget::Holder;
use crate::service::call::{Call, Requests, Responses, load, only_request};
use crate::status::{Code, Status};
use driftless_api as pb;
use driftless_kv::Reader;
use driftless_kv::internal::range_while;
use driftless_kv::{KeyValue, RangePart, RangeParts, SortOrder};
use std::sync::Arc;

/// The approximate size of a response. Smaller ones cost more for each key, larger ones more memory for
/// each slow client.
const PART_BYTES: usize = 64 << 10;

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
        responses: Responses,
        (connection, holder): (ConnectionId, &Arc<Holder>),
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
            let _turn = holder.waiting_reads.lock().await;
            let (member, store) = (Arc::clone(&self.member), store.clone());
            let read = move |is_wanted: &dyn Fn() -> bool| {
                let whole = range_while(&store, &range, &mut || is_wanted())?;
                Some(whole.map_err(Status::from).and_then(|whole| {
                    let header = member.header(whole.revision);
                    let frame = framed(convert::range_response(whole, header));
                    check_response_size(frame.len()).map(|()| frame)
                }))
            };
            let frame = loop {
                holder.wait_for_room(usize::MAX).await;
                let frame = self.read_off_thread(true, connection, call, read.clone()).await?;
                // Other connections may have taken the room meanwhile.
                if holder.has_room(frame.len()) {
                    break frame;
                }
            };
            let _ = responses.send(holder.hold(frame)).await;
            return Ok(());
        }
        let mut parts = store.range_parts(&range, PART_BYTES);
        loop {
            holder.wait_for_room(usize::MAX).await;
            let (response, is_last) = match load(parts.next_part_unloaded()?).await? {
                RangePart::Keys(kvs) if kvs.is_empty() => {
                    tokio::task::yield_now().await;
                    continue;
                }
                RangePart::Keys(kvs) => (keys(kvs), false),
                RangePart::End(end) => {
                    let header = self.member.header(end.revision);
                    (convert::range_response(end, header), true)
                }
            };
            if responses.send(holder.hold(framed(response))).await.is_err() || is_last {
                return Ok(());
            }
            // The next part may be ready at once, but others have their turn.
            tokio::task::yield_now().await;
        }
    }
}

fn framed(response: pb::RangeResponse) -> bytes::Bytes {
    encode(&pb::RangeStreamResponse { range_response: Some(response) })
}

fn keys(kvs: Vec<KeyValue>) -> pb::RangeResponse {
    let kvs = kvs.into_iter().map(convert::key_value).collect();
    pb::RangeResponse { kvs, ..pb::RangeResponse::default() }
}
