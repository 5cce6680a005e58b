//! The members of the cluster as clients see them, and the role of this one.

use super::LocalMember;
use crate::backend::Backend;
use bytes::Bytes;
use driftless::{MemberKind, NodeId};
use driftless_etcd_api as pb;
use std::sync::atomic::Ordering;

impl<B: Backend> LocalMember<B> {
    /// The members as clients see them, with the attributes that they have published.
    pub(crate) fn members(&self) -> Vec<pb::Member> {
        let reader = self.backend().reader();
        let (published, learners) = (reader.members(), reader.declared_learners());
        let current = self.backend().members().members;
        if current.is_empty() {
            // A new member that has not received any entries yet.
            return self.identity().members.clone();
        }

        let status = self.backend().status();
        let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
        let member = |(id, member): (NodeId, driftless::Member)| {
            let id = id.0;
            let known = self.identity().members.iter().find(|known| known.id == id);
            let mut listed = known.cloned().unwrap_or_default();
            listed.id = id;
            if let Some(address) = &member.address {
                listed.peer_urls = urls_of(address);
            }
            listed.is_learner = member.kind == MemberKind::Learner && learners.contains(&id);
            listed.role = match member.kind {
                MemberKind::Voter if id == status.node_id.0 && status.has_lost_vote => {
                    pb::MemberRole::Learner
                }
                MemberKind::Voter => pb::MemberRole::Voter,
                MemberKind::Learner => pb::MemberRole::Learner,
                MemberKind::Witness => pb::MemberRole::Witness,
            } as i32;
            if let Some(attributes) = published.iter().find(|attributes| attributes.id == id) {
                listed.name = text(&attributes.name);
                listed.client_urls = attributes.client_urls.iter().map(text).collect();
            }
            listed
        };
        current.into_iter().map(member).collect()
    }

    /// Whether this member is currently a learner, including a future voter.
    pub(crate) fn learns(&self) -> bool {
        let own = NodeId(self.identity().member_id);
        let members = self.backend().members().members;
        members.get(&own).is_some_and(|member| member.kind == MemberKind::Learner)
    }

    pub(crate) fn update_role(&self) {
        let own = self.identity().member_id;
        let is_learner =
            self.learns() && self.backend().reader().declared_learners().contains(&own);
        self.is_learner.store(is_learner, Ordering::Relaxed);
        let is_witness = self.backend().status().is_witness;
        self.is_witness.store(is_witness, Ordering::Relaxed);
    }
}

/// The URLs of an address, which may have the library's form `host:port`.
pub(crate) fn urls_of(address: &str) -> Vec<String> {
    let url = |part: &str| {
        if part.contains("://") { part.to_owned() } else { format!("http://{part}") }
    };
    address.split(',').map(str::trim).filter(|part| !part.is_empty()).map(url).collect()
}
