//! Passes the answers of the other members to the protocol.

use super::peers::{self, PeerEvent};
use super::{MEMBERS_MAX, Takeover};
use driftless_etcd_files::schema::Member;
use driftless_takeover as protocol;

impl Takeover<'_> {
    pub(super) fn learn(&mut self, news: PeerEvent) {
        let (id, peer) = match news {
            PeerEvent::Reached(id, result) if id == self.id => return self.own_path = Some(result),
            PeerEvent::Reached(id, result) => {
                self.view.set_reached(id, result.is_ok());
                return self.failures.extend(result.err().map(|why| (id, why)));
            }
            PeerEvent::Compared(id, is_equal) => {
                self.compared.insert(id, true);
                if is_equal == Some(false) {
                    log::warn!(
                        "this member and {} have different keys, so one of their disks may be damaged",
                        self.name(id)
                    );
                }
                if let Some(is_equal) = is_equal {
                    self.view.set_keys_equal(id, is_equal);
                }
                return;
            }
            PeerEvent::ReachedBy { id, has_node } => {
                if self.members.contains_key(&id) {
                    self.view.set_reached_by(id);
                    // The caller has just started, so the questions need not wait for their interval.
                    if self.callers.insert((id, has_node)) {
                        self.own.send_modify(|_| ());
                    }
                }
                return;
            }
            PeerEvent::Report(report) if report.id == self.id || self.view.ignores(report.id) => {
                return;
            }
            PeerEvent::Report(report) => {
                self.learn_members(report.members);
                (report.id, protocol::Peer::Waiting(Box::new(report.report)))
            }
            PeerEvent::Running { id, offer, members, removed } => {
                let voters = members.iter().filter(|it| !it.is_learner).map(|it| it.id).collect();
                self.learn_members(members);
                self.view.set_reached(id, true);
                (id, protocol::Peer::Running { offer, voters, removed })
            }
            PeerEvent::Etcd(id, client_urls) => {
                self.members.entry(id).and_modify(|member| member.client_urls = client_urls);
                (id, protocol::Peer::Etcd)
            }
            PeerEvent::Silent(id, why) => {
                self.failures.insert(id, why);
                (id, protocol::Peer::Silent)
            }
        };
        if id == self.id {
            // Some networks do not let a machine reach its own public address.
            self.own_path.get_or_insert(Ok(()));
        } else if let Some(member) = self.members.get(&id) {
            let has_files_of_etcd =
                matches!(peer, protocol::Peer::Etcd | protocol::Peer::Waiting(_));
            if has_files_of_etcd && !self.compared.contains_key(&id) {
                self.compared.insert(id, false);
                let hashes = self.hashes.clone();
                self.tasks.spawn(hashes.follow(
                    member.clone(),
                    self.tls.clone(),
                    self.news.clone(),
                    PeerEvent::Compared,
                ));
            }
            self.view.set_peer(id, peer);
        }
    }

    /// Begins to ask the members that are new, and the own peer URL.
    pub(super) fn learn_members(&mut self, members: Vec<Member>) {
        for member in members {
            let is_excluded = self.config.force_new_cluster && member.id != self.id;
            if is_excluded
                || self.view.ignores(member.id)
                || self.members.len() >= MEMBERS_MAX
                || self.members.contains_key(&member.id)
            {
                continue;
            }
            if member.id != self.id {
                self.view.set_peer(member.id, protocol::Peer::Silent);
            }
            let (own, news) = (self.own.subscribe(), self.news.clone());
            self.tasks.spawn(peers::ask(member.clone(), self.tls.clone(), own, news));
            self.members.insert(member.id, member);
        }
    }
}
