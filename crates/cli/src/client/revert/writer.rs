//! Writes the changes of `revert` in transactions.

use super::WHAT;
use super::plan::{Change, Outcome};
use super::tally::Tally;
use crate::client::key_output::shown;
use crate::failure::Failure;
use driftless_api as pb;
use driftless_api::client::KvClient;
use driftless_client::{Cluster, Error};
use tonic::Code;

/// A transaction that fails or is refused has no effect. Its halves are then tried, until the cause is a single key.
pub(super) async fn write(
    cluster: &Cluster,
    batch: &[Change],
    tally: &mut Tally,
) -> Result<(), Failure> {
    let mut parts = vec![batch];
    while let Some(part) = parts.pop() {
        let result = send(cluster, part).await;
        let refusal = match &result {
            Err(Error::Refused { status, .. }) => Some(status.code()),
            _ => None,
        };

        match (result, part) {
            (Ok(true), _) => part.iter().for_each(|change| tally.count(change.outcome())),
            (Err(error), _) if refusal.is_none() => {
                return Err(Failure::Unreachable(format!(
                    "{error}\nIt is safe to repeat this command."
                )));
            }
            (Ok(false), [_]) => tally.count(Outcome::Conflict),
            (Err(error), [change]) => match refusal.filter(|_| change.lease() != 0) {
                Some(Code::NotFound) => tally.count(Outcome::LeaseEnded),
                Some(Code::PermissionDenied) => tally.count(Outcome::LeaseForbidden),
                _ => {
                    return Err(Failure::new(format!(
                        "{error}\nThe key is {}",
                        shown(change.key())
                    )));
                }
            },
            _ => {
                let (first, second) = part.split_at(part.len() / 2);
                parts.extend([second, first]);
            }
        }
    }
    Ok(())
}

/// Returns whether the conditions of all changes held.
async fn send(cluster: &Cluster, changes: &[Change]) -> Result<bool, Error> {
    let request = pb::TxnRequest {
        compare: changes.iter().map(Change::condition).collect(),
        success: changes.iter().map(Change::request).collect(),
        failure: Vec::new(),
    };
    let txn = async |channel| KvClient::new(channel).txn(cluster.request(request.clone())).await;

    let mut answer = cluster.write(WHAT, &txn).await;
    if matches!(&answer, Err(Error::Refused { status, .. }) if status.code() == Code::Unauthenticated)
    {
        cluster.connector().forget_login().await;
        answer = cluster.write(WHAT, &txn).await;
    }
    Ok(answer?.into_inner().succeeded)
}
