//! Writes the changes of `revert` in transactions.

use super::WHAT;
use super::plan::{Change, Outcome};
use super::tally::Tally;
use crate::client::key_output::shown;
use crate::failure::Failure;
use crate::output::notify;
use driftless_etcd_api as pb;
use driftless_etcd_api::client::KvClient;
use driftless_etcd_client::{Cluster, Error};
use tonic::Code;

const SHOWN_KEY_BYTES: usize = 200;

/// A transaction that fails or is refused has no effect. Its halves are then tried, until the cause is a single key.
pub(super) async fn write(
    cluster: &Cluster,
    batch: &[Change],
    tally: &mut Tally,
) -> Result<(), Failure> {
    let mut parts = vec![batch];
    while let Some(part) = parts.pop() {
        match (send(cluster, &transaction(part)).await, part) {
            (Ok(true), _) => part.iter().for_each(|change| tally.count(change.outcome())),
            (Ok(false), [_]) => tally.count(Outcome::Conflict),
            (Err(refusal @ Error::Refused { .. }), [change]) => {
                tally.count(judge_refusal(cluster, change, &refusal).await?);
            }
            (Ok(false) | Err(Error::Refused { .. }), _) => {
                let (first, second) = part.split_at(part.len() / 2);
                parts.extend([second, first]);
            }
            (Err(Error::Unconfirmed { endpoint, .. }), _) => {
                let text = format!(
                    "revert: {endpoint} did not confirm a write. Repeat the command to finish it"
                );
                return Err(Failure::Unreachable(text));
            }
            (Err(error), _) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Returns why this key is skipped, or fails if the other keys would be refused too.
async fn judge_refusal(
    cluster: &Cluster,
    change: &Change,
    refusal: &Error,
) -> Result<Outcome, Failure> {
    let Error::Refused { status, .. } = refusal else { unreachable!("the caller has matched it") };
    let key = shown(&change.key()[..change.key().len().min(SHOWN_KEY_BYTES)]);
    let has_lease = change.lease() != 0;

    match status.code() {
        Code::NotFound if has_lease => Ok(Outcome::LeaseEnded),
        Code::PermissionDenied if has_lease && may_write(cluster, change).await => {
            Ok(Outcome::LeaseForbidden)
        }
        // etcd's API names these refusals only by their texts.
        _ if status.message().contains("space exceeded") => Err(Failure::new(format!(
            "{refusal}\nFollow the advice of `driftless status`, and repeat the command. Raise the quota if \
             necessary. Do not compact before that, because a compaction removes the old keys."
        ))),
        _ if ["too large", "larger than max"]
            .iter()
            .any(|text| status.message().contains(text)) =>
        {
            notify(&format!("revert: {key} is too large for a conditional write"));
            Ok(Outcome::TooLarge)
        }
        _ => Err(Failure::new(format!("{refusal}\nThe key is {key}"))),
    }
}

/// Whether the user may write the key without a lease. The condition never holds, but the permission is checked.
async fn may_write(cluster: &Cluster, change: &Change) -> bool {
    let kv = pb::KeyValue { key: change.key().clone(), ..Default::default() };
    send(cluster, &transaction(&[Change::Put { old: kv, seen: -1 }])).await.is_ok()
}

fn transaction(changes: &[Change]) -> pb::TxnRequest {
    pb::TxnRequest {
        compare: changes.iter().map(Change::condition).collect(),
        success: changes.iter().map(Change::request).collect(),
        failure: Vec::new(),
    }
}

/// Returns whether all conditions held.
async fn send(cluster: &Cluster, request: &pb::TxnRequest) -> Result<bool, Error> {
    let txn = async |channel| KvClient::new(channel).txn(cluster.request(request.clone())).await;

    let mut answer = cluster.write(WHAT, &txn).await;
    if matches!(&answer, Err(Error::Refused { status, .. }) if status.code() == Code::Unauthenticated)
    {
        cluster.connector().forget_login().await;
        answer = cluster.write(WHAT, &txn).await;
    }
    Ok(answer?.into_inner().succeeded)
}
