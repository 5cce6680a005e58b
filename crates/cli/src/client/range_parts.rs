//! Reads the response to `get` in parts, so that a range of any size needs little memory.

use crate::failure::Failure;
use driftless_etcd_api as pb;
use driftless_etcd_api::client::KvClient;
use driftless_etcd_client::{Cluster, describe, is_unanswered};
use std::time::Duration;
use tonic::{Status, Streaming};

/// A part ends when its keys take this much memory.
const PART_BYTES: usize = 32 << 20;

type Responses = Streaming<pb::RangeStreamResponse>;

/// Consecutive keys of a range.
pub(super) struct Part {
    /// Only that of the last part has other fields than the keys.
    pub(super) response: pb::RangeResponse,
    rest: Option<Responses>,
}

impl Part {
    /// Until the first part is complete, another member can replace one that fails.
    pub(super) async fn first(
        cluster: &Cluster,
        what: &str,
        request: &pb::RangeRequest,
    ) -> Result<Self, Failure> {
        let may_be_large = !request.range_end.is_empty() && !request.count_only;
        let part = cluster.read(what, async |channel| {
            let mut client = KvClient::new(channel).max_decoding_message_size(usize::MAX);
            // A member without a majority names the remedy shortly before the deadline, and a stream has none.
            let expects_refusal = cluster.is_member_leaderless() && !request.serializable;
            if may_be_large && !expects_refusal {
                match Self::first_of_stream(cluster, &mut client, request).await {
                    // Only `Range` has other orders and filters, and works at a learner and before etcd 3.7.
                    Err(status) if !is_unanswered(&status) => {}
                    part => return part,
                }
            }
            let response = client.range(cluster.request(request.clone())).await?.into_inner();
            Ok(Self { response, rest: None })
        });
        Ok(part.await?)
    }

    pub(super) fn is_last(&self) -> bool {
        self.rest.is_none()
    }

    /// Replaces this part by the next one. Returns `false` if there is none.
    pub(super) async fn advance(&mut self, cluster: &Cluster, what: &str) -> Result<bool, Failure> {
        let Some(rest) = self.rest.take() else { return Ok(false) };
        self.response.kvs.clear();

        *self = Self::read(rest, cluster.timeout()).await.map_err(|status| {
            let kind = if is_unanswered(&status) { Failure::Unreachable } else { Failure::Failed };
            kind(format!("{what}: the output is incomplete: {}", describe(&status)))
        })?;
        Ok(true)
    }

    async fn first_of_stream(
        cluster: &Cluster,
        client: &mut KvClient,
        request: &pb::RangeRequest,
    ) -> Result<Self, Status> {
        // The stream lasts as long as the reader of the output needs.
        let call = client.range_stream(cluster.request_without_deadline(request.clone()));
        let responses = within(cluster.timeout(), call).await?.into_inner();
        Self::read(responses, cluster.timeout()).await
    }

    async fn read(mut responses: Responses, timeout: Duration) -> Result<Self, Status> {
        let mut response = pb::RangeResponse::default();
        let mut bytes = 0;
        while let Some(next) = within(timeout, responses.message()).await? {
            let mut next = next.range_response.unwrap_or_default();
            bytes += next.kvs.iter().map(memory_bytes).sum::<usize>();
            response.kvs.append(&mut next.kvs);

            if next.header.is_some() {
                response = pb::RangeResponse { kvs: response.kvs, ..next };
            } else if bytes >= PART_BYTES {
                return Ok(Self { response, rest: Some(responses) });
            }
        }

        if response.header.is_none() {
            return Err(Status::unavailable("the response has ended too early"));
        }
        Ok(Self { response, rest: None })
    }
}

fn memory_bytes(kv: &pb::KeyValue) -> usize {
    size_of_val(kv) + kv.key.len() + kv.value.len()
}

async fn within<T>(
    timeout: Duration,
    answer: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    tokio::time::timeout(timeout, answer).await.unwrap_or_else(|_| {
        Err(Status::deadline_exceeded(format!("no answer within {} s", timeout.as_secs_f64())))
    })
}
