//! `KV.RangeStream`: its responses together must be the response of `Range`.

use crate::support::{Server, put_command, range_request, start};
use driftless_etcd_api::{DefragmentRequest, RangeRequest, RangeResponse, SortOrder, SortTarget};
use prost::Message as _;
use tonic::Code;

/// The responses to a request.
async fn parts(
    server: &Server,
    request: &RangeRequest,
) -> Result<Vec<RangeResponse>, tonic::Status> {
    let mut stream = server.kv().range_stream(request.clone()).await?.into_inner();
    let mut parts = Vec::new();
    while let Some(part) = stream.message().await? {
        parts.push(part.range_response.unwrap());
    }
    Ok(parts)
}

#[tokio::test]
async fn the_merged_responses_are_the_range() {
    let server = start().await;
    let value = "v".repeat(1000);
    let puts = (0..2_000).map(|n| put_command(&format!("k{n:04}"), &value));
    server.backend.apply_now(&puts.collect::<Vec<_>>());
    server.put("k0000", &"large".repeat(200_000)).await;
    server.delete("k1000", "k1100").await;
    let revision = server.put("other", "").await;
    let all = range_request("k", "l");
    for request in [
        all.clone(),
        RangeRequest { revision: 2_001, ..all.clone() },
        RangeRequest { limit: 700, ..all.clone() },
        RangeRequest { limit: 700, revision: revision - 1, ..all.clone() },
        RangeRequest { limit: 1_900, ..all.clone() },
        RangeRequest { keys_only: true, serializable: true, ..all.clone() },
        RangeRequest { count_only: true, ..all.clone() },
        RangeRequest { sort_order: SortOrder::Ascend as i32, limit: 3, ..all.clone() },
        RangeRequest { sort_target: SortTarget::Mod as i32, keys_only: true, ..all.clone() },
        RangeRequest { sort_target: SortTarget::Value as i32, limit: 3, ..all.clone() },
        range_request("k0001", ""),
        range_request("x", "y"),
    ] {
        let expected = server.kv().range(request.clone()).await.unwrap().into_inner();
        let parts = parts(&server, &request).await.unwrap();
        let (last, others) = parts.split_last().unwrap();
        assert!(last.header.is_some(), "{request:?}");
        for part in others {
            assert!(part.header.is_none() && part.count == 0 && !part.more && !part.kvs.is_empty());
            // The last value may exceed the size of a part.
            assert!(part.encoded_len() - part.kvs.last().unwrap().encoded_len() < 80_000);
        }
        // A list of fields is merged by appending, so this is what clients do.
        let merged: Vec<u8> = parts.iter().flat_map(prost::Message::encode_to_vec).collect();
        assert_eq!(RangeResponse::decode(&merged[..]).unwrap(), expected, "{request:?}");
        if expected.kvs.len() > 500 && !request.keys_only {
            assert!(parts.len() > 5, "{} parts", parts.len());
        }
    }
}

#[tokio::test]
async fn writes_during_a_stream_are_not_in_it() {
    let server = start().await;
    let value = "v".repeat(10_000);
    let puts = (0..2_000).map(|n| put_command(&format!("k{n:04}"), &value));
    server.backend.apply_now(&puts.collect::<Vec<_>>());
    let request = range_request("k", "l");
    let expected = server.kv().range(request.clone()).await.unwrap().into_inner();
    // The client reads nothing, so the server can send only the beginning.
    let mut stream = server.kv().range_stream(request).await.unwrap().into_inner();
    let first = stream.message().await.unwrap().unwrap().range_response.unwrap();
    server.delete("k1", "l").await;
    server.put("k1", "new").await;
    let mut kvs = first.kvs;
    let mut header = None;
    while let Some(part) = stream.message().await.unwrap() {
        let part = part.range_response.unwrap();
        kvs.extend(part.kvs);
        header = part.header;
    }
    assert_eq!((kvs, header), (expected.kvs, expected.header));
}

#[tokio::test]
async fn a_compaction_does_not_end_a_slow_stream() {
    let server = start().await;
    let value = "v".repeat(10_000);
    let puts = (0..2_000).map(|n| put_command(&format!("k{n:04}"), &value));
    server.backend.apply_now(&puts.collect::<Vec<_>>());
    let mut stream = server.kv().range_stream(range_request("k", "l")).await.unwrap().into_inner();
    let mut keys = stream.message().await.unwrap().unwrap().range_response.unwrap().kvs.len();
    server.delete("k", "l").await;
    server.compact(server.put("k", "").await).await;
    server.maintenance().defragment(DefragmentRequest {}).await.unwrap();
    while let Some(part) = stream.message().await.unwrap() {
        keys += part.range_response.unwrap().kvs.len();
    }
    assert_eq!(keys, 2_000);
}

#[tokio::test]
async fn requests_that_need_all_keys_at_once_are_refused() {
    let server = start().await;
    let all = range_request("k", "l");
    for (request, code, text) in [
        (range_request("", "l"), Code::InvalidArgument, "etcdserver: key is not provided"),
        (
            RangeRequest { revision: 9, ..all.clone() },
            Code::OutOfRange,
            "etcdserver: mvcc: required revision is a future revision",
        ),
        (
            RangeRequest { sort_order: SortOrder::Descend as i32, ..all.clone() },
            Code::Unimplemented,
            "RangeStream does not support custom sort orders",
        ),
        (
            RangeRequest { sort_target: SortTarget::Mod as i32, sort_order: 1, ..all.clone() },
            Code::Unimplemented,
            "RangeStream does not support custom sort orders",
        ),
        (
            RangeRequest { min_mod_revision: 1, ..all.clone() },
            Code::Unimplemented,
            "RangeStream does not support revision filters",
        ),
    ] {
        let error = parts(&server, &request).await.unwrap_err();
        assert_eq!((error.code(), error.message()), (code, text));
    }
}
