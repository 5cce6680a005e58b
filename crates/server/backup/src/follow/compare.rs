//! Compares all keys of two clusters at one revision: their values, revisions, versions and leases.

use super::source::read;
use crate::copy_error::CopyError;
use bytes::Bytes;
use driftless_etcd_api as pb;
use driftless_etcd_api::client::KvClient;
use driftless_etcd_client::Cluster;

/// The number of keys in the first response, and in the largest one.
const LIMIT_FIRST: usize = 100;
const LIMIT_MAX: usize = 10_000;
/// The approximate size of a response.
const RESPONSE_BYTES: usize = 2 << 20;

/// Returns the number of keys. `None` if the revision was compacted meanwhile.
pub(super) async fn compare(
    source: &Cluster,
    target: &Cluster,
    revision: i64,
) -> Result<Option<u64>, CopyError> {
    let (mut key, mut limit, mut keys) = (Bytes::from_static(b"\0"), LIMIT_FIRST, 0);
    loop {
        let request = pb::RangeRequest {
            key,
            range_end: "\0".into(),
            revision,
            limit: limit as i64,
            ..Default::default()
        };
        let ranges = (range(source, &request).await?, range(target, &request).await?);
        let (Some(expected), Some(found)) = ranges else { return Ok(None) };
        if expected != found {
            return Err(different(&expected, &found, revision));
        }
        keys += expected.len() as u64;
        let Some(last) = expected.last().filter(|_| expected.len() == limit) else {
            return Ok(Some(keys));
        };
        key = [&last.key[..], b"\0"].concat().into();
        let bytes: usize = expected.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
        limit = (limit * RESPONSE_BYTES / bytes.max(1)).clamp(1, LIMIT_MAX);
    }
}

async fn range(
    cluster: &Cluster,
    request: &pb::RangeRequest,
) -> Result<Option<Vec<pb::KeyValue>>, CopyError> {
    let answer = read(cluster, async |channel| {
        let mut client = KvClient::new(channel).max_decoding_message_size(usize::MAX);
        match client.range(cluster.request(request.clone())).await {
            Ok(response) => Ok(Some(response.into_inner().kvs)),
            Err(status) if status.message() == driftless_etcd_api::error_texts::COMPACTED => {
                Ok(None)
            }
            Err(status) => Err(status),
        }
    });
    answer.await
}

fn different(expected: &[pb::KeyValue], found: &[pb::KeyValue], revision: i64) -> CopyError {
    let position = expected.iter().zip(found).position(|(one, other)| one != other);
    let position = position.unwrap_or(expected.len().min(found.len()));
    let key = match (expected.get(position), found.get(position)) {
        (Some(one), Some(other)) => (&one.key).min(&other.key),
        (Some(only), None) | (None, Some(only)) => &only.key,
        (None, None) => unreachable!("the lists are different"),
    };
    CopyError::Different { revision, key: key.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_different_key_is_named() {
        let kv = |key: &'static str, version| pb::KeyValue {
            key: key.into(),
            version,
            ..Default::default()
        };
        let all = [kv("a", 1), kv("b", 1), kv("c", 1)];
        for (found, key) in [
            (vec![kv("a", 1), kv("b", 2), kv("c", 1)], "key is b\n"),
            (vec![kv("a", 1), kv("c", 1)], "key is b\n"),
            (vec![kv("a", 1), kv("b", 1)], "key is c\n"),
            (vec![], "key is a\n"),
        ] {
            let text = different(&all, &found, 7).to_string();
            assert!(text.contains(key) && text.contains("revision 7"), "{text}");
        }
    }
}
