//! Clients with leases. Each puts a key with a lease, renews the lease for a while, and then checks
//! when the key disappears: never before the lease could expire, and in time once there are no
//! faults.

use crate::clients::{SharedState, channel_to_any, with_timeout};
use crate::error::Error;
use crate::{TIMEOUT, checks::check_deadline_of};
use bytes::Bytes;
use driftless_etcd_api as pb;
use driftless_etcd_api::client::{KvClient, LeaseClient};
use driftless_etcd_client::range_end_of_prefix;
use driftless_sim::random::Random;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::Status;
use tonic::transport::Channel;

/// The longest TTL, in seconds.
const TTL_MAX: u64 = 4;
/// How often a client looks for its key.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The prefix of the keys.
const PREFIX: &str = "lease/";

/// A lease, as its client knows it.
struct HeldLease {
    id: i64,
    ttl: Duration,
    /// It must not end before.
    until: Instant,
}

/// Uses one lease after the other until it is aborted.
pub(crate) async fn lease_client(shared: Rc<SharedState>, number: u32, mut random: Random) {
    let mut turn = number as usize;
    for lease_number in 0_u64.. {
        let key = Bytes::from(format!("{PREFIX}{number}/{lease_number}"));
        // After an error, the next lease is used. The key of this one disappears by itself.
        if let Ok(lease) = grant(&shared, &mut turn, &key, &mut random).await {
            use_lease(&shared, &mut turn, lease, &key, &mut random).await;
        }
        sleep(Duration::from_millis(random.below(200))).await;
    }
}

/// Grants a lease and puts the key with it.
async fn grant(
    shared: &SharedState,
    turn: &mut usize,
    key: &Bytes,
    random: &mut Random,
) -> Result<HeldLease, Status> {
    let channel = channel_to_any(shared, turn).await;
    let sent = Instant::now();
    let request = pb::LeaseGrantRequest { ttl: random.between(1, TTL_MAX) as i64, id: 0 };
    let mut leases = LeaseClient::new(channel.clone());
    let pb::LeaseGrantResponse { id, ttl, .. } =
        with_timeout(leases.lease_grant(request)).await?.into_inner();
    let put = pb::PutRequest { key: key.clone(), lease: id, ..Default::default() };
    with_timeout(KvClient::new(channel).put(put)).await?;
    let ttl = Duration::from_secs(ttl.unsigned_abs());
    Ok(HeldLease { id, ttl, until: sent + ttl })
}

/// Renews a lease some times, then waits until its key has disappeared.
async fn use_lease(
    shared: &SharedState,
    turn: &mut usize,
    mut lease: HeldLease,
    key: &Bytes,
    random: &mut Random,
) {
    let mut channel = channel_to_any(shared, turn).await;
    for _ in 0..random.below(6) {
        sleep(lease.ttl.mul_f64(random.below(60) as f64 / 100.0)).await;
        let sent = Instant::now();
        match with_timeout(renew(channel.clone(), lease.id)).await {
            Ok(0) => {
                let record = &mut shared.leases.borrow_mut();
                return record.ended(lease.id, lease.until, Instant::now());
            }
            Ok(_) => {
                lease.until = sent + lease.ttl;
                shared.leases.borrow_mut().renewals += 1;
            }
            Err(_) => channel = channel_to_any(shared, turn).await,
        }
    }
    loop {
        let range = pb::RangeRequest { key: key.clone(), ..Default::default() };
        match with_timeout(KvClient::new(channel.clone()).range(range)).await {
            Ok(answer) if answer.get_ref().count == 0 => {
                let record = &mut shared.leases.borrow_mut();
                return record.ended(lease.id, lease.until, Instant::now());
            }
            Ok(_) => sleep(CHECK_INTERVAL).await,
            Err(_) => channel = channel_to_any(shared, turn).await,
        }
    }
}

/// Renews a lease and returns its TTL; 0 if it has ended.
async fn renew(channel: Channel, id: i64) -> Result<i64, Status> {
    let request = tokio_stream::once(pb::LeaseKeepAliveRequest { id });
    let answer = LeaseClient::new(channel).lease_keep_alive(request).await?;
    match answer.into_inner().message().await? {
        Some(response) => Ok(response.ttl),
        None => Err(Status::unavailable("the stream ended without a response")),
    }
}

/// Checks that all leases end in time, after the clients have stopped and without faults.
pub(crate) async fn check_leases_end(shared: &SharedState) -> Result<(), Error> {
    shared.leases.borrow().check()?;
    let limit = TIMEOUT.min(Duration::from_secs(TTL_MAX + 5));
    let deadline = Instant::now() + limit;
    let mut turn = 0;
    loop {
        let request = pb::RangeRequest {
            key: Bytes::from_static(PREFIX.as_bytes()),
            range_end: range_end_of_prefix(PREFIX.as_bytes()),
            count_only: true,
            ..Default::default()
        };
        let channel = channel_to_any(shared, &mut turn).await;
        let left = with_timeout(KvClient::new(channel).range(request)).await;
        let left = left.map(|answer| answer.get_ref().count);
        if let Ok(0) = left {
            return Ok(());
        }
        check_deadline_of(limit, deadline, &format!("keys of leases did not disappear: {left:?}"))?;
        sleep(CHECK_INTERVAL).await;
    }
}
