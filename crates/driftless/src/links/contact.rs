//! Measures the contact with each peer for operators: when it was last heard from, and why it cannot be
//! reached. No decision depends on it.

use driftless_node::codec::frame::HelloRefusal;
use parking_lot::Mutex;
use std::io;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

/// A refusal is forgotten after this time, unless it is repeated. It covers two probes.
const REFUSAL_LASTS: Duration = Duration::from_secs(12);

/// The contact with a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerContact {
    /// When the peer last sent something, other than in a handshake.
    pub heard_at: Option<Instant>,
    /// When the peer last answered a probe.
    pub probed_at: Option<Instant>,
    /// How the last link or attempt to connect ended.
    pub failure: Option<DialFailure>,
    /// Whether a process accepted the last connection before it failed, for example because of a
    /// certificate or because it belongs to another cluster.
    pub is_rejected: bool,
    /// Whether a member of another cluster has answered at its address, and still listens there.
    pub is_in_other_cluster: bool,
    /// When this member last stopped reaching it, or first failed to.
    pub lost_at: Option<Instant>,
    /// The last refusal of a connection with it, and its time.
    refused: Option<(LinkRefusal, Instant)>,
}

impl PeerContact {
    /// Why new connections with the peer are refused. An earlier connection may still be open.
    pub fn refusal(&self) -> Option<LinkRefusal> {
        self.refused.filter(|(_, at)| at.elapsed() < REFUSAL_LASTS).map(|(refusal, _)| refusal)
    }
}

/// Why one of two members refuses the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkRefusal {
    /// The TLS handshake fails.
    Tls,
    /// The peer uses TLS, but its address does not say so.
    PeerExpectsTls,
    /// This member refuses the peer.
    OfPeer(HelloRefusal),
    /// The peer refuses this member.
    ByPeer(HelloRefusal),
}

/// Why a peer cannot be reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DialFailure {
    /// Nothing listens at its address.
    Refused,
    /// The peer's machine accepts the connection, but its process does not answer or read.
    Silent,
    /// Anything else.
    Other,
}

/// The error of a TLS handshake that has timed out.
#[derive(Debug, thiserror::Error)]
#[error("it does not answer the TLS handshake")]
pub(super) struct NoHandshake;

impl DialFailure {
    pub(super) fn of(error: &io::Error) -> Self {
        if error.kind() == io::ErrorKind::ConnectionRefused {
            Self::Refused
        } else if error
            .get_ref()
            .is_some_and(<dyn std::error::Error + Send + Sync>::is::<NoHandshake>)
        {
            Self::Silent
        } else {
            Self::Other
        }
    }
}

/// Whether an attempt to connect has failed in the TLS handshake.
pub(super) fn is_rejection(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionReset, InvalidData, UnexpectedEof};
    matches!(error.kind(), InvalidData | UnexpectedEof | ConnectionReset)
}

/// A [`PeerContact`] that is being updated, and the traffic with that peer.
#[derive(Debug, Default)]
pub(crate) struct ContactMeter {
    contact: Mutex<PeerContact>,
    pub(crate) bytes_out: AtomicU64,
    pub(crate) bytes_in: AtomicU64,
}

impl ContactMeter {
    pub(super) fn failed(&self, failure: DialFailure, is_rejected: bool) {
        let mut contact = self.contact.lock();
        contact.is_rejected = is_rejected;
        contact.is_in_other_cluster &= failure != DialFailure::Refused;
        contact.refused.take_if(|_| failure == DialFailure::Refused);
        contact.failure = Some(failure);
        contact.lost_at.get_or_insert_with(Instant::now);
    }

    pub(crate) fn set_in_other_cluster(&self, is_in_other_cluster: bool) {
        self.contact.lock().is_in_other_cluster = is_in_other_cluster;
    }

    pub(crate) fn set_refusal(&self, refusal: Option<LinkRefusal>) {
        self.contact.lock().refused = refusal.map(|refusal| (refusal, Instant::now()));
    }

    pub(crate) fn lost(&self) {
        self.contact.lock().lost_at = Some(Instant::now());
    }

    pub(super) fn heard(&self) {
        self.contact.lock().heard_at = Some(Instant::now());
    }

    pub(crate) fn probed(&self) {
        let mut contact = self.contact.lock();
        contact.probed_at = Some(Instant::now());
        contact.refused = None;
    }

    pub(crate) fn read(&self) -> PeerContact {
        *self.contact.lock()
    }
}
