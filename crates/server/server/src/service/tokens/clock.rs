//! The wall clock of the leader, by which all members date `simple` tokens. Their own clocks may differ.
//!
//! A member reads that clock before it issues a token, and before it refuses one. Without a reply, it keeps its
//! estimate.

use crate::backend::Backend;
use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::Instant;

/// A later reply would be too inexact.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// A request or a reply. The lower fields belong to `lease/leader_requests.rs` and `diagnosis/exchange.rs`.
#[derive(Clone, PartialEq, Message)]
struct Reading {
    /// The time of the sender, in milliseconds since 1970.
    #[prost(int64, optional, tag = "3")]
    now_ms: Option<i64>,
}

/// An estimate of the leader's wall clock.
#[derive(Default)]
pub(super) struct LeaderClock {
    /// How far the leader's clock is ahead of this member's.
    ahead_ms: Mutex<i64>,
}

impl LeaderClock {
    pub(super) fn now(&self) -> SystemTime {
        let now_ms = own_ms().saturating_add(*self.ahead_ms.lock());
        UNIX_EPOCH + Duration::from_millis(now_ms.try_into().unwrap_or(0))
    }

    pub(super) fn set_ahead_ms(&self, ahead_ms: i64) {
        *self.ahead_ms.lock() = ahead_ms;
    }

    /// Asks the leader for its time, if there is a leader.
    pub(super) async fn read(&self, backend: &impl Backend, deadline: Instant) {
        let status = backend.status();
        let Some(leader) = status.leader else { return };
        if leader == status.node_id {
            return self.set_ahead_ms(0);
        }

        let deadline = deadline.min(Instant::now() + REPLY_TIMEOUT);
        if let Ok(reply) = backend.ask_leader(own_reading(), deadline).await
            && let Some(leader_ms) = decode(reply)
        {
            self.set_ahead_ms(leader_ms.saturating_sub(own_ms()));
        }
    }
}

/// The leader's reply. `None` if the request is of another kind.
pub(crate) fn answer_with_time(request: &Bytes) -> Option<Bytes> {
    decode(request.clone()).map(|_| own_reading())
}

fn decode(message: Bytes) -> Option<i64> {
    Reading::decode(message).ok()?.now_ms
}

fn own_reading() -> Bytes {
    Reading { now_ms: Some(own_ms()) }.encode_to_vec().into()
}

fn own_ms() -> i64 {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    since_1970.as_millis().try_into().unwrap_or(i64::MAX)
}
