//! The pages with which a member that waits answers probes and `driftless status`.

use super::Takeover;
use driftless_diagnosis::{Contact, Facts, Program, Programs, StatusReport, judge};
use driftless_etcd_files::schema::Member;
use driftless_takeover::Peer;

/// The content of the pages.
#[derive(Default)]
pub(super) struct Pages {
    /// Whether the next member can be migrated.
    pub(super) is_ready: bool,
    /// `None` while etcd serves.
    pub(super) status: Option<StatusReport>,
}

impl Pages {
    /// The status and the text of a response. A member that waits is alive: a restart would not help.
    pub(super) fn respond(&self, path_and_query: &str) -> (u16, String) {
        let (path, query) = path_and_query.split_once('?').unwrap_or((path_and_query, ""));
        let is_healthy = self.is_ready || query.contains("serializable=true");
        let (status, text) = match path.split('/').nth(1) {
            Some("livez") => (200, "ok\n"),
            Some("readyz") if self.is_ready => (200, "ok\n"),
            Some("health") if is_healthy => (200, r#"{"health":"true","reason":""}"#),
            Some("health") => (503, r#"{"health":"false","reason":"RAFT NO LEADER"}"#),
            Some("status") if self.status.is_some() => {
                (200, &*serde_json::to_string(&self.status).expect("it has no maps"))
            }
            _ => (503, "this member waits to take over from etcd\n"),
        };
        (status, text.to_owned())
    }
}

impl Takeover<'_> {
    /// The page `/status`.
    pub(super) fn status(&self) -> StatusReport {
        let hex = |id: u64| format!("{id:x}");
        let program = |id: u64| match self.view.peer(id) {
            _ if id == self.id => Some(Program::Waiting),
            Some(Peer::Waiting(_)) => Some(Program::Waiting),
            Some(Peer::Etcd) => Some(Program::Etcd),
            Some(Peer::Running { .. }) => Some(Program::Driftless),
            Some(Peer::Silent) | None => None,
        };
        let programs: Programs =
            self.members.keys().filter_map(|id| Some((hex(*id), program(*id)?))).collect();
        let facts = Facts {
            is_starting: true,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            role: "follower".to_owned(),
            ..Facts::default()
        };
        let listed = |member: &Member| driftless_diagnosis::Member {
            id: hex(member.id),
            name: member.name.clone(),
            peer_urls: member.peer_urls.clone(),
            client_urls: member.client_urls.clone(),
            votes: !member.is_learner,
            contact: program(member.id).map_or(Contact::Failed, |_| Contact::Connected),
            facts: (member.id == self.id).then(|| facts.clone()),
            ..driftless_diagnosis::Member::default()
        };
        let mut members: Vec<_> = self.members.values().map(listed).collect();
        members.sort_by(|a, b| a.name.cmp(&b.name));
        let verdict = judge(&mut members, &programs);
        StatusReport { observer: hex(self.id), verdict, members, programs, ..Default::default() }
    }
}
