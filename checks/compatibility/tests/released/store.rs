//! The key-value store as the state machine of a program.

use crate::soon;
use driftless::LocalCluster;
use driftless_kv::{
    Command, Compare, CompareResult, CompareTarget, DeleteRangeRequest, KeyValue, PutRequest,
    RangeRequest, RangeResponse, Reply, RequestOp, Response, SortOrder, SortTarget, Store,
    TxnRequest,
};

fn put(key: &str, value: &str) -> PutRequest {
    PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        lease: 0,
        prev_kv: false,
        ignore_value: false,
        ignore_lease: false,
    }
}

fn range(key: &str) -> RangeRequest {
    RangeRequest {
        key: key.to_owned().into(),
        range_end: "".into(),
        limit: 0,
        revision: 0,
        sort_order: SortOrder::None,
        sort_target: SortTarget::Key,
        serializable: false,
        keys_only: false,
        count_only: false,
        min_mod_revision: 0,
        max_mod_revision: 0,
        min_create_revision: 0,
        max_create_revision: 0,
    }
}

#[tokio::test]
async fn a_program_replicates_the_store() {
    let cluster = LocalCluster::start(1, |_| Store::new()).unwrap();
    let leader = cluster.leader().await;
    let txn = TxnRequest {
        compare: vec![Compare {
            result: CompareResult::Equal,
            target: CompareTarget::Version(0),
            key: "a".into(),
            range_end: "".into(),
        }],
        success: vec![RequestOp::Put(put("a", "1"))],
        failure: vec![RequestOp::DeleteRange(DeleteRangeRequest {
            key: "a".into(),
            range_end: "".into(),
            prev_kv: true,
        })],
    };
    let applied = leader.propose(Command::Txn(txn).encode(), soon()).await.unwrap();
    let Reply(Ok(Response::Txn(answer))) = Reply::decode(&applied.reply).unwrap() else {
        panic!("{applied:?}")
    };
    assert!(answer.succeeded);
    leader.propose(Command::Put(put("a", "2")).encode(), soon()).await.unwrap();
    leader.read_barrier(soon()).await.unwrap();
    let RangeResponse { revision, kvs, more, count } = leader.reader().range(&range("a")).unwrap();
    assert_eq!((more, count), (false, 1));
    let KeyValue { key, create_revision, mod_revision, version, value, lease } = kvs[0].clone();
    assert_eq!((&key[..], &value[..]), (&b"a"[..], &b"2"[..]));
    assert_eq!((create_revision + 1, mod_revision, version, lease), (revision, revision, 2, 0));
    cluster.stop().await;
}
