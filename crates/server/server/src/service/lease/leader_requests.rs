//! Requests that only the leader can answer. Other members forward them
//! ([`Backend::ask_leader`]).
//!
//! Members of different versions exchange these messages, so fields are only added. To a request that
//! it does not know, the leader sends an empty reply.

use super::Leases;
use crate::backend::Backend;
use crate::service::call::Call;
use crate::status::Status;
use bytes::Bytes;
use driftless::RequestError;
use prost::Message;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The pause before a request is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Field 2 of requests and replies belongs to `diagnosis/exchange.rs`.
#[derive(Clone, PartialEq, Message)]
struct LeaderRequest {
    #[prost(message, optional, tag = "1")]
    leases: Option<LeaseQuery>,
}

#[derive(Clone, PartialEq, Message)]
struct LeaderReply {
    /// `None` if the member is not the leader, or cannot answer now.
    #[prost(message, optional, tag = "1")]
    leases: Option<LeaseTimes>,
}

/// Renews leases, or returns their remaining time.
#[derive(Clone, PartialEq, Message)]
pub(super) struct LeaseQuery {
    #[prost(int64, repeated, tag = "1")]
    pub(super) ids: Vec<i64>,
    #[prost(bool, tag = "2")]
    pub(super) renew: bool,
}

/// For each lease its TTL or the remaining time, in seconds; -1 if it does not exist.
#[derive(Clone, PartialEq, Message)]
struct LeaseTimes {
    #[prost(int64, repeated, tag = "1")]
    seconds: Vec<i64>,
}

impl<B: Backend> Leases<B> {
    /// Asks the lessor of the leader. While there is no leader, or a new one has not taken over, it
    /// tries again until the deadline.
    pub(super) async fn ask_lessor(
        &self,
        query: LeaseQuery,
        call: Call,
    ) -> Result<Vec<i64>, Status> {
        if self.member.is_standby() {
            return Err(Status::STANDBY);
        }
        let asked = query.ids.len();
        let request = LeaderRequest { leases: Some(query.clone()) }.encode_to_vec();
        let request = Bytes::from(request);
        loop {
            let status = self.member.backend().status();
            let times = if status.leader == Some(status.node_id) {
                self.query_own_lessor(&query, call.deadline).await
            } else {
                match self.member.backend().ask_leader(request.clone(), call.deadline).await {
                    Ok(reply) => LeaderReply::decode(reply)
                        .ok()
                        .and_then(|reply| reply.leases)
                        .map(|times| times.seconds),
                    Err(error @ RequestError::Stopped) => return Err(call.refusal(error)),
                    Err(_) => None,
                }
            };
            if let Some(times) = times.filter(|times| times.len() == asked) {
                return Ok(times);
            }
            if Instant::now() + RETRY_PAUSE >= call.deadline {
                let has_leader = self.member.backend().status().leader.is_some();
                let error =
                    if has_leader { RequestError::TimedOut } else { RequestError::NoLeader };
                return Err(call.refusal(error));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Answers the request of another member.
    pub(crate) async fn answer_member(&self, request: Bytes) -> Bytes {
        let mut reply = LeaderReply::default();
        if let Ok(LeaderRequest { leases: Some(query) }) = LeaderRequest::decode(request) {
            let deadline = Instant::now() + self.member.limits().request_timeout;
            let seconds = self.query_own_lessor(&query, deadline).await;
            reply.leases = seconds.map(|seconds| LeaseTimes { seconds });
        }
        reply.encode_to_vec().into()
    }
}
