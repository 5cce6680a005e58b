//! `KV.RangeStream`, which etcd has since 3.7: both servers must send the same content, however they
//! divide it.

use super::calls::{Call, Member, normalize_header, op, put, range};
use super::{Pair, assert_same};
use etcd_client::proto::{PbRangeRequest, PbRangeResponse, PbTxnOpRequest, PbTxnRequest};
use tonic::{Code, Streaming};
use tonic_prost::prost::Message;

#[derive(Clone, PartialEq, Message)]
#[prost(prost_path = "tonic_prost::prost")]
struct RangeStreamResponse {
    #[prost(message, optional, tag = "1")]
    range_response: Option<PbRangeResponse>,
}

/// The merged responses.
pub(super) async fn stream(
    member: &Member,
    request: PbRangeRequest,
) -> Result<PbRangeResponse, (Code, String)> {
    let error = |status: tonic::Status| (status.code(), status.message().to_owned());
    let mut responses: Streaming<RangeStreamResponse> =
        member.stream("/etcdserverpb.KV/RangeStream", request).await?;
    // Encoded messages are merged by writing them one after the other.
    let mut merged = Vec::new();
    while let Some(response) = responses.message().await.map_err(error)? {
        merged.extend(response.range_response.expect("a part").encode_to_vec());
    }
    let mut merged = PbRangeResponse::decode(&merged[..]).expect("valid messages");
    normalize_header(merged.header.as_mut());
    Ok(merged)
}

#[tokio::test]
async fn streamed_ranges_have_the_same_content_as_in_etcd() {
    let Some(pair) = Pair::start_since((3, 7)).await else { return };
    for batch in 0..8_usize {
        let put = |n| put(&format!("k{:04}", batch * 100 + n), &"v".repeat(n * 40));
        let success = (0..100).map(|n| op(PbTxnOpRequest::RequestPut(put(n)))).collect();
        pair.check(&Call::Txn(PbTxnRequest { success, ..PbTxnRequest::default() }), &"keys").await;
    }
    let all = range("k", "l");
    for request in [
        all.clone(),
        PbRangeRequest { limit: 5, ..all.clone() },
        PbRangeRequest { limit: 333, ..all.clone() },
        PbRangeRequest { limit: 800, ..all.clone() },
        PbRangeRequest { revision: 5, keys_only: true, ..all.clone() },
        PbRangeRequest { revision: 5, limit: 333, ..all.clone() },
        PbRangeRequest { count_only: true, ..all.clone() },
        PbRangeRequest { revision: 99, ..all.clone() },
        PbRangeRequest { sort_order: 1, ..all.clone() },
        PbRangeRequest { sort_order: 2, ..all.clone() },
        PbRangeRequest { sort_target: 3, ..range("k0001", "k0005") },
        PbRangeRequest { min_mod_revision: 3, ..all.clone() },
        range("k0001", ""),
        range("x", "y"),
        range("", "y"),
    ] {
        let ours = stream(&pair.driftless, request.clone()).await;
        let theirs = stream(&pair.etcd, request.clone()).await;
        assert_same(&ours, &theirs, &request);
    }
}
