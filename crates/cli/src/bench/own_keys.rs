//! The keys of one run. Their prefix is new, so the run neither overwrites nor deletes other keys.

use crate::failure::{Context as _, Failure};
use driftless_etcd_api as pb;
use driftless_etcd_api::client::KvClient;
use driftless_etcd_client::{Cluster, Error, range_end_of_prefix};

/// The prefix of all keys of benchmarks.
pub(super) const SHARED_PREFIX: &str = "bench/";

/// A larger deletion would delay the requests of other clients.
const KEYS_PER_DELETION: i64 = 10_000;

/// A prefix that no key has.
pub(super) async fn unused_prefix(cluster: &Cluster) -> Result<String, Failure> {
    loop {
        let random = getrandom::u32().context("cannot get a random number")?;
        let prefix = format!("{SHARED_PREFIX}{random:08x}/");
        if first_keys(cluster, &prefix).await?.is_empty() {
            return Ok(prefix);
        }
    }
}

/// Deletes keys until none has the prefix.
pub(super) async fn delete(cluster: &Cluster, prefix: &str) -> Result<(), Error> {
    while let Some(last) = first_keys(cluster, prefix).await?.pop() {
        let request = pb::DeleteRangeRequest {
            key: prefix.to_owned().into(),
            range_end: [&last.key[..], b"\0"].concat().into(),
            prev_kv: false,
        };
        // It may be repeated at another member, like a read.
        let deleted = cluster.read("bench", async |channel| {
            KvClient::new(channel).delete_range(cluster.request(request.clone())).await
        });
        deleted.await?;
    }
    Ok(())
}

async fn first_keys(cluster: &Cluster, prefix: &str) -> Result<Vec<pb::KeyValue>, Error> {
    let request = pb::RangeRequest {
        key: prefix.to_owned().into(),
        range_end: range_end_of_prefix(prefix.as_bytes()),
        limit: KEYS_PER_DELETION,
        keys_only: true,
        ..Default::default()
    };
    let answer = cluster.read("bench", async |channel| {
        KvClient::new(channel).range(cluster.request(request.clone())).await
    });
    Ok(answer.await?.into_inner().kvs)
}
