//! `v3electionpb.Election`. See [`queue`](super::queue) for the keys of an election.

use super::inner::Locks;
use super::inner::{by_creation, created_at, op, without_code};
use crate::grpc::{Method, encode};
use crate::service::call::{Call, Requests, Responses, only_request, wait_until_true};
use crate::status::{Code, Status};
use bytes::Bytes;
use driftless_etcd_api::{self as pb, request_op::Request};

// The texts are those of etcd, except that etcd does not detect an expired candidate.
const EXPIRED: Status = Status::new(Code::Unknown, "election: session is expired");
const NOT_LEADER: Status = Status::new(Code::Unknown, "election: not leader");
const NO_LEADER: Status = Status::new(Code::Unknown, "election: no leader");
const NO_KEY: Status = Status::new(Code::Unknown, "\"leader\" field must be provided");

const CANCELED: Status = Status::new(Code::Canceled, "context canceled");

impl Locks {
    /// Waits until the client is the leader.
    pub(crate) async fn campaign(
        &self,
        request: pb::CampaignRequest,
        call: Call,
    ) -> Result<pb::CampaignResponse, Status> {
        let pb::CampaignRequest { name, lease, value } = request;
        let owner = self
            .wait_in_queue(name.clone(), lease, value, EXPIRED, call)
            .await
            .map_err(without_code)?;
        let (key, rev, lease) = (owner.key, owner.revision, owner.lease);
        let leader = Some(pb::LeaderKey { name, key, rev, lease });
        Ok(pb::CampaignResponse { header: owner.joined, leader })
    }

    /// Changes the leader's value.
    pub(crate) async fn proclaim(
        &self,
        request: pb::ProclaimRequest,
        call: Call,
    ) -> Result<pb::ProclaimResponse, Status> {
        let leader = request.leader.ok_or(NO_KEY)?;
        let put = pb::PutRequest {
            key: leader.key.clone(),
            value: request.value,
            lease: leader.lease,
            // etcd would attach the key to a new lease.
            ignore_lease: leader.lease == 0,
            ..pb::PutRequest::default()
        };
        let response = self.as_leader(&leader, Request::RequestPut(put), call).await?;
        if !response.succeeded {
            return Err(NOT_LEADER);
        }
        Ok(pb::ProclaimResponse { header: response.header })
    }

    /// Ends a leadership. As in etcd, it is no error if it has ended before.
    pub(crate) async fn resign(
        &self,
        request: pb::ResignRequest,
        call: Call,
    ) -> Result<pb::ResignResponse, Status> {
        let leader = request.leader.ok_or(NO_KEY)?;
        let delete = pb::DeleteRangeRequest { key: leader.key.clone(), ..Default::default() };
        let response = self.as_leader(&leader, Request::RequestDeleteRange(delete), call).await?;
        Ok(pb::ResignResponse { header: response.header })
    }

    /// Executes an operation if this leadership has not ended.
    async fn as_leader(
        &self,
        leader: &pb::LeaderKey,
        request: Request,
        call: Call,
    ) -> Result<pb::TxnResponse, Status> {
        let txn = pb::TxnRequest {
            compare: vec![created_at(&leader.key, leader.rev)],
            success: vec![op(request)],
            failure: Vec::new(),
        };
        self.inner_txn(txn, call).await.map_err(without_code)
    }

    pub(crate) async fn leader(
        &self,
        request: pb::LeaderRequest,
        call: Call,
    ) -> Result<pb::LeaderResponse, Status> {
        let response =
            self.find_leader(&prefix(&request.name), call).await.map_err(without_code)?;
        if response.kv.is_none() { Err(NO_LEADER) } else { Ok(response) }
    }

    /// Sends the leader, and then each new leader and each new value.
    pub(crate) async fn observe(
        &self,
        requests: impl Requests,
        responses: Responses,
        call: Call,
    ) -> Result<(), Status> {
        let request: pb::LeaderRequest = only_request(requests).await?;
        let prefix = prefix(&request.name);
        let mut stopping = self.stopping.clone();
        tokio::select! {
            status = self.report_leaders(&prefix, &responses, call) => {
                Err(without_code(status))
            }
            () = responses.closed() => Err(CANCELED),
            () = wait_until_true(&mut stopping) => Err(Status::STOPPED),
        }
    }

    /// Returns the reason for the end of the stream.
    async fn report_leaders(&self, prefix: &[u8], responses: &Responses, call: Call) -> Status {
        loop {
            if let Err(status) = self.report_leader(prefix, responses, call).await {
                return status;
            }
        }
    }

    /// Reports a leader from its election until its key is deleted. May return earlier.
    async fn report_leader(
        &self,
        prefix: &[u8],
        responses: &Responses,
        call: Call,
    ) -> Result<(), Status> {
        let mut leader = self.find_leader(prefix, call).await?;
        let revision = |leader: &pb::LeaderResponse| leader.header.map_or(0, |h| h.revision);
        if leader.kv.is_none() {
            let pb::RangeRequest { key, range_end, .. } = by_creation(prefix, pb::SortOrder::None);
            let candidates = pb::WatchCreateRequest {
                key,
                range_end,
                start_revision: revision(&leader) + 1,
                filters: vec![pb::FilterType::Nodelete as i32],
                ..pb::WatchCreateRequest::default()
            };
            let Some(response) = self.inner_watch([candidates], call).next().await? else {
                return Ok(());
            };
            leader.kv = response.events.into_iter().next().and_then(|event| event.kv);
            // Later events in the same response are read again.
            let elected = leader.kv.as_ref().map_or(0, |kv| kv.mod_revision);
            leader.header =
                response.header.map(|header| pb::ResponseHeader { revision: elected, ..header });
        }
        let changes = pb::WatchCreateRequest {
            key: leader.kv.as_ref().map_or_else(Bytes::new, |kv| kv.key.clone()),
            start_revision: revision(&leader) + 1,
            ..pb::WatchCreateRequest::default()
        };
        responses.send(encode(&leader)).await.map_err(|_| CANCELED)?;
        let mut changes = self.inner_watch([changes], call);
        while let Some(response) = changes.next().await? {
            for event in response.events {
                if event.r#type == pb::EventType::Delete as i32 {
                    return Ok(());
                }
                let leader = pb::LeaderResponse { header: response.header, kv: event.kv };
                responses.send(encode(&leader)).await.map_err(|_| CANCELED)?;
            }
        }
        Ok(())
    }

    /// The leader, if there is one.
    async fn find_leader(&self, prefix: &[u8], call: Call) -> Result<pb::LeaderResponse, Status> {
        let oldest = by_creation(prefix, pb::SortOrder::Ascend);
        let found: pb::RangeResponse = self.inner_call(Method::Range, &oldest, call).await?;
        Ok(pb::LeaderResponse { header: found.header, kv: found.kvs.into_iter().next() })
    }
}

/// The beginning of the keys of an election.
fn prefix(name: &[u8]) -> Vec<u8> {
    [name, b"/"].concat()
}
