//! What a member that waits tells the operator: in its log, to probes, and to `driftless status`.

use super::Takeover;
use super::agreement::{PeerProgram, Stage};
use driftless_diagnosis::{Contact, Facts, StatusReport, judge};
use driftless_etcd_files::schema::Member;

pub(super) const MANUAL: &str =
    "\"If the migration does not finish\" in docs/operators/migration.md";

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

pub(super) fn name(member: &Member) -> String {
    match &*member.name {
        "" => format!("{:x}", member.id),
        name => name.escape_debug().to_string(),
    }
}

impl Takeover<'_> {
    /// The page `/status`.
    pub(super) fn status(&self) -> StatusReport {
        let hex = |id: u64| format!("{id:x}");
        let facts = Facts {
            is_starting: true,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            role: "follower".to_owned(),
            waits_for: self.view.needed().map(hex),
            ..Facts::default()
        };
        let listed = |member: &Member| driftless_diagnosis::Member {
            id: hex(member.id),
            name: member.name.clone(),
            peer_urls: member.peer_urls.clone(),
            client_urls: member.client_urls.clone(),
            votes: !member.is_learner,
            contact: match self.view.members.get(&member.id) {
                Some(PeerProgram::Nothing) | None => Contact::Failed,
                Some(_) => Contact::Connected,
            },
            facts: (member.id == self.view.own).then(|| facts.clone()),
            ..driftless_diagnosis::Member::default()
        };
        let mut members: Vec<_> = self.members.values().map(listed).collect();
        members.sort_by(|a, b| a.name.cmp(&b.name));
        let verdict = judge(&mut members);
        StatusReport { observer: hex(self.view.own), verdict, members, ..StatusReport::default() }
    }

    pub(super) fn reason_to_wait(&self) -> String {
        let others = self.view.members.iter().filter(|(id, _)| **id != self.view.own);
        let others = others.map(|(id, seen)| {
            let what = match seen {
                PeerProgram::Etcd => "runs etcd".to_owned(),
                PeerProgram::Migrated(_) => "is migrated".to_owned(),
                PeerProgram::Running(_) => {
                    "runs Driftless in a cluster that is not known to continue the log of this \
                     member (after `driftless hand-back`, start etcd here. Otherwise, stop that member if \
                     it is outdated, or replace this one)"
                        .to_owned()
                }
                PeerProgram::Nothing => {
                    let why = self.silent.get(id).map(|why| format!(" ({why})"));
                    format!("does not answer{}", why.unwrap_or_default())
                }
            };
            format!("{} {what}", self.name(*id))
        });
        let others = others.collect::<Vec<_>>().join(", ");
        match self.own.borrow().standing.stage {
            Stage::Loading | Stage::Waiting => format!(
                "waiting until a majority of the members is migrated: {others}. etcd's files are \
                 unchanged, and this member can be rolled back"
            ),
            Stage::Fenced => format!(
                "waiting until a majority of the members is migrated: {others}. To run etcd here \
                 again, stop this member and run `driftless hand-back {}`",
                self.config.data_dir.display()
            ),
            Stage::Voted(member) => format!(
                "waiting for the log of {} to be taken over: {others}. If that member is lost, see \
                 {MANUAL}",
                self.name(self.view.needed().unwrap_or(member))
            ),
        }
    }

    pub(super) fn name(&self, id: u64) -> String {
        self.members.get(&id).map_or_else(|| format!("{id:x}"), name)
    }
}
