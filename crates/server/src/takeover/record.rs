//! What a member stores about its takeover, in `member/origin`.

use super::agreement::Origin;
use driftless_api as pb;
use driftless_etcd_files::schema::Member;
use serde::{Deserialize, Serialize};

/// The origin of the cluster, and what the member needs to know of etcd when its files are gone.
#[derive(Serialize, Deserialize)]
pub(crate) struct Record {
    #[serde(flatten)]
    pub(super) origin: Origin,
    #[serde(default)]
    pub(super) members: Vec<Member>,
    /// `driftless hand-back` reads it too.
    #[serde(default)]
    pub(crate) cluster_version: Option<String>,
}

impl Record {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }

    pub(super) fn text(&self) -> String {
        serde_json::to_string(self).expect("it has only text and numbers")
    }

    /// The member that has created the state.
    pub(crate) fn donor(&self) -> u64 {
        self.origin.donor
    }

    /// The members of etcd.
    pub(crate) fn members(&self) -> impl Iterator<Item = pb::Member> {
        self.members.iter().map(|member| pb::Member {
            id: member.id,
            name: member.name.clone(),
            peer_urls: member.peer_urls.clone(),
            client_urls: member.client_urls.clone(),
            is_learner: member.is_learner,
            ..pb::Member::default()
        })
    }

    /// The log line of a member that has no state yet.
    pub(crate) fn reason_to_wait(&self) -> String {
        let donor = self.members.iter().find(|member| member.id == self.donor());
        format!(
            "the cluster is taken over: this member receives the state, which {} has created. If \
             that member is lost before it has sent the state, see {}",
            donor.map_or_else(|| format!("{:x}", self.donor()), super::pages::name),
            super::pages::MANUAL
        )
    }
}
