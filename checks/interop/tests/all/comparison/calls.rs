//! Calls as protobuf messages. This includes invalid calls, which the types of the client cannot
//! express.

use etcd_client::proto::{
    PbAlarmRequest, PbAlarmResponse, PbCompactionRequest, PbCompactionResponse, PbCompare,
    PbCompareTarget, PbDeleteRequest, PbDeleteResponse, PbHashKvRequest, PbHashKvResponse,
    PbLeaseGrantRequest, PbLeaseGrantResponse, PbLeaseLeasesRequest, PbLeaseLeasesResponse,
    PbLeaseRevokeRequest, PbLeaseRevokeResponse, PbLeaseTimeToLiveRequest,
    PbLeaseTimeToLiveResponse, PbMemberListRequest, PbMemberListResponse, PbPutRequest,
    PbPutResponse, PbRangeRequest, PbRangeResponse, PbResponseHeader, PbStatusRequest,
    PbStatusResponse, PbTargetUnion, PbTxnOpRequest, PbTxnOpResponse, PbTxnRequest, PbTxnRequestOp,
    PbTxnResponse,
};
use tonic::client::Grpc;
use tonic::codegen::tokio_stream;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Streaming};
use tonic_prost::ProstCodec;
use tonic_prost::prost::Message;

/// A call.
#[derive(Clone, Debug)]
pub(super) enum Call {
    Range(PbRangeRequest),
    Put(PbPutRequest),
    Delete(PbDeleteRequest),
    Txn(PbTxnRequest),
    Compact(PbCompactionRequest),
    /// Grants a lease with this ID and TTL.
    Grant(i64, i64),
    Revoke(i64),
    /// The remaining time of a lease, and its keys.
    TimeToLive(i64),
    Leases,
    Members,
    Status,
    HashKv(i64),
    Alarms,
    /// `grpc.health.v1.Health/Check` for a service.
    Health(String),
    /// A method that does not exist.
    Unknown(&'static str),
}

/// The result of a call.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Answer {
    Range(PbRangeResponse),
    Put(PbPutResponse),
    Delete(PbDeleteResponse),
    Txn(PbTxnResponse),
    Compact(PbCompactionResponse),
    Grant(PbLeaseGrantResponse),
    Revoke(PbLeaseRevokeResponse),
    TimeToLive(PbLeaseTimeToLiveResponse),
    Leases(PbLeaseLeasesResponse),
    Members(PbMemberListResponse),
    Status(PbStatusResponse),
    HashKv(PbHashKvResponse),
    Alarms(PbAlarmResponse),
    Health(i32),
    Refused(Code, String),
}

impl Answer {
    /// The revision in the header.
    pub(super) fn revision(&self) -> Option<i64> {
        let header = match self {
            Self::Range(answer) => &answer.header,
            Self::Put(answer) => &answer.header,
            Self::Delete(answer) => &answer.header,
            Self::Txn(answer) => &answer.header,
            Self::Compact(answer) => &answer.header,
            Self::Grant(answer) => &answer.header,
            Self::Revoke(answer) => &answer.header,
            Self::TimeToLive(answer) => &answer.header,
            Self::Leases(answer) => &answer.header,
            Self::Members(answer) => &answer.header,
            Self::Status(answer) => &answer.header,
            Self::HashKv(answer) => &answer.header,
            Self::Alarms(answer) => &answer.header,
            Self::Health(_) | Self::Refused(..) => return None,
        };
        header.as_ref().map(|header| header.revision)
    }

    /// The message of an error.
    pub(super) fn refusal(&self) -> Option<&str> {
        match self {
            Self::Refused(_, text) => Some(text),
            _ => None,
        }
    }
}

/// A connection to a member.
pub(super) struct Member {
    pub(super) url: String,
    channel: Channel,
    /// The token of the user who makes the calls.
    token: Option<MetadataValue<Ascii>>,
}

impl Member {
    pub(super) async fn connect(url: &str) -> Self {
        let channel = Endpoint::new(url.to_owned()).unwrap().connect().await.unwrap();
        Self { url: url.to_owned(), channel, token: None }
    }

    /// This connection, for calls with a token. Without a user, it is empty.
    pub(super) fn with_token(&self, token: &str) -> Self {
        let token = (!token.is_empty()).then(|| token.parse().expect("a token is ASCII"));
        Self { url: self.url.clone(), channel: self.channel.clone(), token }
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.clone());
        }
        request
    }

    /// The normalized response.
    pub(super) async fn call(&self, call: &Call) -> Answer {
        let answer = match call.clone() {
            Call::Range(request) => {
                self.unary("/etcdserverpb.KV/Range", request).await.map(Answer::Range)
            }
            Call::Put(request) => {
                self.unary("/etcdserverpb.KV/Put", request).await.map(Answer::Put)
            }
            Call::Delete(request) => {
                self.unary("/etcdserverpb.KV/DeleteRange", request).await.map(Answer::Delete)
            }
            Call::Txn(request) => {
                self.unary("/etcdserverpb.KV/Txn", request).await.map(Answer::Txn)
            }
            Call::Compact(request) => {
                self.unary("/etcdserverpb.KV/Compact", request).await.map(Answer::Compact)
            }
            Call::Grant(id, ttl) => {
                let request = PbLeaseGrantRequest { ttl, id };
                self.unary("/etcdserverpb.Lease/LeaseGrant", request).await.map(Answer::Grant)
            }
            Call::Revoke(id) => {
                let request = PbLeaseRevokeRequest { id };
                self.unary("/etcdserverpb.Lease/LeaseRevoke", request).await.map(Answer::Revoke)
            }
            Call::TimeToLive(id) => self
                .unary(
                    "/etcdserverpb.Lease/LeaseTimeToLive",
                    PbLeaseTimeToLiveRequest { id, keys: true },
                )
                .await
                .map(Answer::TimeToLive),
            Call::Leases => self
                .unary("/etcdserverpb.Lease/LeaseLeases", PbLeaseLeasesRequest {})
                .await
                .map(Answer::Leases),
            Call::Members => self
                .unary("/etcdserverpb.Cluster/MemberList", PbMemberListRequest::default())
                .await
                .map(Answer::Members),
            Call::Status => self
                .unary("/etcdserverpb.Maintenance/Status", PbStatusRequest {})
                .await
                .map(Answer::Status),
            Call::HashKv(revision) => self
                .unary("/etcdserverpb.Maintenance/HashKV", PbHashKvRequest { revision })
                .await
                .map(Answer::HashKv),
            Call::Alarms => self
                .unary("/etcdserverpb.Maintenance/Alarm", PbAlarmRequest::default())
                .await
                .map(Answer::Alarms),
            // Each message has a single field, which these types encode.
            Call::Health(service) => {
                self.unary("/grpc.health.v1.Health/Check", service).await.map(Answer::Health)
            }
            Call::Unknown(path) => self.unary(path, ()).await.map(Answer::Health),
        };
        let mut answer = answer.unwrap_or_else(|(code, text)| Answer::Refused(code, text));
        normalize(&mut answer);
        answer
    }

    pub(super) async fn unary<Q, A>(
        &self,
        path: &'static str,
        request: Q,
    ) -> Result<A, (Code, String)>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let mut grpc = Grpc::new(self.channel.clone());
        grpc.ready().await.expect("connected member");
        let path = path.parse().expect("valid path");
        let request = self.request(request);
        let answer = grpc.unary(request, path, ProstCodec::<Q, A>::default()).await;
        answer
            .map(tonic::Response::into_inner)
            .map_err(|status| (status.code(), status.message().to_owned()))
    }

    /// The responses of a streaming call with one request.
    pub(super) async fn stream<Q, A>(
        &self,
        path: &'static str,
        request: Q,
    ) -> Result<Streaming<A>, (Code, String)>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let mut grpc = Grpc::new(self.channel.clone());
        grpc.ready().await.expect("connected member");
        let path = path.parse().expect("valid path");
        let requests = self.request(tokio_stream::iter([request]));
        let answer = grpc.streaming(requests, path, ProstCodec::<Q, A>::default()).await;
        answer
            .map(tonic::Response::into_inner)
            .map_err(|status| (status.code(), status.message().to_owned()))
    }
}

fn normalize(answer: &mut Answer) {
    match answer {
        Answer::Range(answer) => {
            normalize_header(answer.header.as_mut());
        }
        Answer::Put(answer) => normalize_header(answer.header.as_mut()),
        Answer::Delete(answer) => normalize_header(answer.header.as_mut()),
        Answer::Txn(answer) => normalize_txn(answer),
        Answer::Compact(answer) => normalize_header(answer.header.as_mut()),
        Answer::Grant(answer) => normalize_header(answer.header.as_mut()),
        Answer::Revoke(answer) => normalize_header(answer.header.as_mut()),
        Answer::TimeToLive(answer) => {
            normalize_header(answer.header.as_mut());
            // The requests may arrive in different seconds.
            answer.ttl = answer.ttl.min(1);
            // etcd lists them in any order.
            answer.keys.sort_unstable();
        }
        Answer::Leases(answer) => {
            normalize_header(answer.header.as_mut());
            // etcd lists them by their expiry.
            answer.leases.sort_by_key(|lease| lease.id);
        }
        Answer::Members(answer) => {
            normalize_header(answer.header.as_mut());
            for member in &mut answer.members {
                member.id = member.id.min(1);
                let urls = member.peer_ur_ls.iter_mut().chain(&mut member.client_ur_ls);
                urls.for_each(remove_port);
            }
        }
        Answer::Status(answer) => {
            normalize_header(answer.header.as_mut());
            answer.version.clear();
            answer.leader = answer.leader.min(1);
            answer.raft_term = answer.raft_term.min(1);
            // The servers log different internal entries. See `store-in-memory` for the sizes.
            answer.raft_index = answer.raft_index.min(1);
            answer.raft_applied_index = answer.raft_applied_index.min(1);
            answer.db_size = answer.db_size.min(1);
            answer.db_size_in_use = answer.db_size_in_use.min(1);
        }
        Answer::HashKv(answer) => normalize_header(answer.header.as_mut()),
        Answer::Alarms(answer) => normalize_header(answer.header.as_mut()),
        Answer::Health(_) | Answer::Refused(..) => {}
    }
}

fn normalize_txn(answer: &mut PbTxnResponse) {
    normalize_header(answer.header.as_mut());
    for response in &mut answer.responses {
        match &mut response.response {
            Some(PbTxnOpResponse::ResponseRange(answer)) => {
                normalize_header(answer.header.as_mut());
            }
            Some(PbTxnOpResponse::ResponsePut(answer)) => normalize_header(answer.header.as_mut()),
            Some(PbTxnOpResponse::ResponseDeleteRange(answer)) => {
                normalize_header(answer.header.as_mut());
            }
            Some(PbTxnOpResponse::ResponseTxn(answer)) => normalize_txn(answer),
            None => {}
        }
    }
}

fn remove_port(url: &mut String) {
    let end = url.rfind(':').expect("a URL has a port");
    url.truncate(end);
}

/// Replaces IDs and the term by 1, unless they are 0.
pub(super) fn normalize_header(header: Option<&mut PbResponseHeader>) {
    if let Some(header) = header {
        header.cluster_id = header.cluster_id.min(1);
        header.member_id = header.member_id.min(1);
        header.raft_term = header.raft_term.min(1);
    }
}

// Short constructors for requests. All other fields have their defaults.

pub(super) fn range(key: &str, end: &str) -> PbRangeRequest {
    PbRangeRequest { key: key.into(), range_end: end.into(), ..PbRangeRequest::default() }
}

pub(super) fn put(key: &str, value: &str) -> PbPutRequest {
    PbPutRequest { key: key.into(), value: value.into(), ..PbPutRequest::default() }
}

pub(super) fn delete(key: &str, end: &str) -> PbDeleteRequest {
    PbDeleteRequest { key: key.into(), range_end: end.into(), prev_kv: false }
}

pub(super) fn compact(revision: i64) -> Call {
    Call::Compact(PbCompactionRequest { revision, physical: false })
}

pub(super) fn txn<const C: usize, const S: usize, const F: usize>(
    compare: [PbCompare; C],
    success: [PbTxnOpRequest; S],
    failure: [PbTxnOpRequest; F],
) -> PbTxnRequest {
    PbTxnRequest {
        compare: compare.into(),
        success: success.map(op).into(),
        failure: failure.map(op).into(),
    }
}

pub(super) fn op(request: PbTxnOpRequest) -> PbTxnRequestOp {
    PbTxnRequestOp { request: Some(request) }
}

pub(super) fn compare(result: i32, key: &str, end: &str, target: PbTargetUnion) -> PbCompare {
    PbCompare {
        result,
        target: match target {
            PbTargetUnion::Version(_) => PbCompareTarget::Version,
            PbTargetUnion::CreateRevision(_) => PbCompareTarget::Create,
            PbTargetUnion::ModRevision(_) => PbCompareTarget::Mod,
            PbTargetUnion::Value(_) => PbCompareTarget::Value,
            PbTargetUnion::Lease(_) => PbCompareTarget::Lease,
        } as i32,
        key: key.into(),
        range_end: end.into(),
        target_union: Some(target),
    }
}
