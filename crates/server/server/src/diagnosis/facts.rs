//! Collects the facts of this member from its node, its store and its counters.

use super::window::Sample;
use super::{Diagnosis, Setup, millis, now_ms};
use crate::backend::Backend;
use crate::metrics::{Label, Load, OutOfSpace};
use driftless::internal::{DialFailure, HelloRefusal, LinkRefusal, PeerContact};
use driftless::{NodeId, PeerMetrics, Role};
use driftless_diagnosis::{
    Certificate, Contact, Disk, Facts, Link, Log, Refused, Requests, SHARES_MAX, Share, Store,
    not_compared,
};
use driftless_etcd_api::escape::readable;
use rustix::time::{ClockId, clock_gettime};
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

impl<B: Backend> Diagnosis<B> {
    pub(super) fn sample(&self, core_wait: Duration) -> Sample {
        let (backend, threshold) = (self.member.backend(), self.setup.get());
        let threshold = threshold.map_or(Duration::MAX, |setup| setup.slow_request);
        let (status, node) = (backend.status(), backend.metrics());
        Sample {
            at: Instant::now(),
            calls: self.member.metrics().call_totals(threshold),
            tallies: self.member.metrics().tallies(),
            cpu_time: clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default(),
            is_at_connection_limit: self.member.metrics().full_listeners.load(Relaxed) > 0,
            log_writes: node.commit_us.count(),
            log_write_us: node.commit_us.sum,
            last_index: status.last.index.0,
            committed: status.commit_index.0,
            revision: backend.reader().revision(),
            compact_revision: backend.reader().compact_revision(),
            core_wait,
        }
    }

    pub(super) fn own_facts(&self) -> Facts {
        let none = Setup::default();
        let setup = self.setup.get().unwrap_or(&none);
        let backend = self.member.backend();
        let (status, node) = (backend.status(), backend.metrics());
        let supported = backend.versions().supported;
        let heaviest = self.member.metrics().load.heaviest(SHARES_MAX);
        let store = self.store();
        let round_trips = self.others.lock().round_trips(status.leader);
        let followers = backend.followers().unwrap_or_default();
        let link = |(id, peer): (&NodeId, &PeerMetrics)| Link {
            stored: followers.iter().find(|it| it.id == *id).map(|it| it.match_index.0),
            ..self.link(*id, peer.contact)
        };
        let links = node.peers.iter().map(link).collect();
        let is_idle = self.is_idle();
        let window = self.window.lock();
        Facts {
            age_ms: 0,
            uptime_s: window.began.elapsed().as_secs(),
            started_ms: self.started_ms,
            is_starting: self.member.is_starting(),
            is_idle,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            supports: [supported.protocol.0.into(), supported.machine],
            refuses_writes: backend.full_disks().refuses_writes,
            role: role(status.role).to_owned(),
            term: status.term.0,
            leader: status.leader.map(hex),
            heartbeat_ms: millis(setup.heartbeat),
            zone: Some(format!("{:x}", setup.zone)),
            commit_zones: setup.commit_zones,
            log: Log {
                last_index: status.last.index.0,
                last_term: status.last.term.0,
                durable: status.durable_index.0,
                committed: status.commit_index.0,
                applied: status.applied_index.0,
                committed_before: window.committed_before(),
                last_before: window.last_before(),
            },
            links,
            round_trip_ms: round_trips.shortest.map(|time| time.as_micros() as f64 / 1e3),
            round_trips: round_trips.count,
            slow_round_trips: round_trips.slow,
            unanswered: round_trips.unanswered,
            disk: Disk {
                is_stalled: node.is_disk_stalled,
                is_full: status.low_space,
                ..window.disk()
            },
            starved_s: window.starved_s(),
            cpu_cores: Some(window.cpu_cores()),
            failing: window.failing(),
            is_at_connection_limit: window.is_at_connection_limit(),
            requests: Requests {
                clients: shares(&heaviest.clients),
                prefixes: shares(&heaviest.prefixes),
                auth_epoch: backend.reader().auth_epoch(),
                ..window.requests()
            },
            store: Store { is_compacted: setup.compacts || window.is_compacted(), ..store },
            certificates: certificates(setup),
            elections: self.member.elections(),
            failovers: self.member.failovers(),
        }
    }

    fn link(&self, to: NodeId, contact: PeerContact) -> Link {
        let connected_ms = self.member.backend().reached_for(to).map(millis);
        let is_reached = connected_ms.is_some();
        let since = |at: Option<Instant>| at.map(|at| millis(at.elapsed()));
        Link {
            to: hex(to),
            contact: match contact.failure {
                _ if is_reached => Contact::Connected,
                Some(DialFailure::Refused) => Contact::Refused,
                Some(DialFailure::Silent) => Contact::Silent,
                Some(DialFailure::Other) => Contact::Failed,
                None => Contact::Unknown,
            },
            heard_ms: since(contact.heard_at),
            probed_ms: since(contact.probed_at),
            failing_ms: since(contact.lost_at).filter(|_| !is_reached).unwrap_or(0),
            connected_ms,
            refused: contact.refusal().and_then(refused),
            stored: None,
            restarts: self.others.lock().restarts(to.0),
        }
    }

    fn store(&self) -> Store {
        // A witness has no store, and misses the results of comparisons that snapshots cover.
        if self.member.is_witness() {
            return Store::default();
        }
        let reader = self.member.backend().reader();
        let comparison = self.member.backend().watch_comparison().borrow().clone();
        let absent = comparison.absent.into_iter().map(|id| not_compared(&hex(id)));
        Store {
            bytes: reader.size().in_use_bytes,
            quota_bytes: self.member.limits().quota_bytes,
            is_over_quota: self.member.refuses_writes() == Some(OutOfSpace::Quota),
            keys: reader.key_count(),
            revisions: (reader.revision() - reader.compact_revision().max(0)).max(0) as u64,
            history_bytes: Some(reader.history_bytes()),
            has_alarm: !reader.alarms().is_empty(),
            is_compacted: false,
            differing: comparison.differing.into_iter().map(hex).chain(absent).collect(),
            is_undecided: comparison.is_undecided,
            needs_choice: comparison.needs_choice,
            has_other_history: comparison.has_other_history,
        }
    }
}

/// `None` if the refusal is transient, or if the verdict learns of it as the program at that address.
fn refused(refusal: LinkRefusal) -> Option<Refused> {
    use HelloRefusal::{Incarnation, NotAMember, NotMe, OlderDisk, Removed};
    use LinkRefusal::{ByPeer, OfPeer, PeerExpectsTls, Tls};
    match refusal {
        Tls => Some(Refused::Tls),
        PeerExpectsTls => Some(Refused::PeerExpectsTls),
        OfPeer(Incarnation) => Some(Refused::PeerHasNewDisk),
        OfPeer(OlderDisk) => Some(Refused::PeerHasOlderDisk),
        ByPeer(Incarnation) => Some(Refused::OwnDiskIsNew),
        ByPeer(OlderDisk) => Some(Refused::OwnDiskIsOlder),
        ByPeer(NotAMember | Removed) => Some(Refused::NoMember),
        ByPeer(NotMe) => Some(Refused::WrongAddress),
        OfPeer(_) | ByPeer(_) => None,
    }
}

fn hex(id: NodeId) -> String {
    format!("{:x}", id.0)
}

fn role(role: Role) -> &'static str {
    match role {
        Role::Follower => "follower",
        Role::PreCandidate => "pre-candidate",
        Role::Candidate => "candidate",
        Role::Leader => "leader",
    }
}

fn shares(loads: &[(Label, Load)]) -> Vec<Share> {
    let share = |(label, Load { requests, bytes, time_us }): &(Label, Load)| Share {
        name: readable(label.as_bytes()),
        requests: *requests,
        bytes: *bytes,
        time_us: *time_us,
    };
    loads.iter().map(share).collect()
}

fn certificates(setup: &Setup) -> Vec<Certificate> {
    let now = (now_ms() / 1000) as i64;
    let mut certificates = Vec::new();
    for (names, tls) in &setup.tls {
        certificates.extend(tls.validities().into_iter().map(|validity| Certificate {
            option: format!("--{}", names.of_file(validity.role)),
            lifetime_s: validity.end - validity.start,
            left_s: validity.end - now,
        }));
    }
    certificates
}
