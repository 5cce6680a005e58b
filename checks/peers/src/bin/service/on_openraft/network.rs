//! openraft's messages on persistent connections, with pipelined appends.

use super::{Raft, Types, decode, encode, machine::Snapshot};
use crate::wire::{self, Connection};
use futures_util::{Stream, StreamExt, future};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendResult, VoteRequest,
    VoteResponse,
};
use openraft::type_config::alias::{SnapshotMetaOf, VoteOf};
use openraft::{BasicNode, RaftNetworkFactory, RaftNetworkV2};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::io;

/// As in openraft's `Raft::stream_append`.
const APPENDS_IN_FLIGHT_MAX: usize = 64;

type Reply<T> = Result<T, RPCError<Types>>;

#[derive(Serialize, Deserialize)]
enum Request {
    Append(AppendEntriesRequest<Types>),
    Vote(VoteRequest<Types>),
    Snapshot(VoteOf<Types>, SnapshotMetaOf<Types>, Vec<u8>),
}

pub async fn listen(address: &str, raft: Raft) -> io::Result<()> {
    wire::listen(address, move |request| answer(raft.clone(), request)).await
}

async fn answer(raft: Raft, request: Vec<u8>) -> io::Result<Vec<u8>> {
    match decode(&request)? {
        Request::Append(rpc) => {
            let result = raft.append_entries(rpc).await.map_err(io::Error::other)?;
            encode::<StreamAppendResult<Types>>(&result.map_err(Into::into))
        }
        Request::Vote(rpc) => encode(&raft.vote(rpc).await.map_err(io::Error::other)?),
        Request::Snapshot(vote, meta, snapshot) => {
            let installed = raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await;
            encode(&installed.map_err(io::Error::other)?)
        }
    }
}

pub struct Network;

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, _: u64, node: &BasicNode) -> Peer {
        Peer(Connection::new(vec![node.addr.clone()]))
    }
}

pub struct Peer(Connection);

impl Peer {
    fn call<T: DeserializeOwned>(&self, request: Request) -> BoxFuture<'static, Reply<T>> {
        let reply = encode(&request).map(|request| self.0.call(request));
        let reply = async { decode(&reply?.await.map_err(io::Error::other)?) };
        Box::pin(async { reply.await.map_err(|error| Unreachable::new(&error).into()) })
    }

    fn append(
        &self,
        rpc: AppendEntriesRequest<Types>,
    ) -> BoxFuture<'static, Reply<AppendResult<Types>>> {
        let reply = self.call::<StreamAppendResult<Types>>(Request::Append(rpc));
        Box::pin(async { Ok(reply.await?.map_err(Into::into)) })
    }
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = Vec<u8>;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Reply<AppendResult<Types>> {
        self.append(rpc).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Reply<BoxStream<'s, Reply<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        let replies = input.map(|rpc| self.append(rpc));
        Box::pin(future::ok(replies.buffered(APPENDS_IN_FLIGHT_MAX).boxed()))
    }

    async fn vote(&mut self, rpc: VoteRequest<Types>, _: RPCOption) -> Reply<VoteResponse<Types>> {
        self.call(Request::Vote(rpc)).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        tokio::select! {
            reply = self.call(Request::Snapshot(vote, snapshot.meta, snapshot.snapshot)) => Ok(reply?),
            closed = cancel => Err(closed.into()),
        }
    }
}
