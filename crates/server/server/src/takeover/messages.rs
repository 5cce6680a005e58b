//! The line with which a member that waits names the cause and the remedy in its log.

use super::Takeover;
use crate::logger::etcd_messages;
use driftless_etcd_files::schema::Member;
use driftless_takeover::{Relation, Remedy};
use std::time::Duration;
use tokio::time::Instant;

pub(super) const MANUAL: &str =
    "\"If the migration does not finish\" in docs/operators/migration.md";

/// The remedy for a path that carries only HTTP.
pub(crate) const USE_TCP: &str = "Members of Driftless need plain TCP connections between their peer \
    URLs, in both directions: switch proxies from HTTP to TCP, and open the firewall";

/// The remedy if the migrated members cannot elect one of their logs.
pub(crate) const CATCH_UP: &str = "Stop the migrated members, run `driftless hand-back` on each, and run \
    etcd there until they have caught up. Then migrate a majority without a long break";

/// The remedy if members have different keys.
pub(crate) const REPLACE_ODD_MEMBER: &str = "Run etcd on all members, compare their hashes with `etcdctl endpoint \
    hashkv --cluster`, and replace the member that differs from the majority";

/// Logs the reason for the wait when it changes, and repeats it now and then.
pub(super) struct Messages {
    pub(super) was_ready: bool,
    /// When to compare the reason next.
    pub(super) check_at: Instant,
    /// The last line, and when it was logged.
    logged: (String, Instant),
}

impl Messages {
    const CHECK_INTERVAL: Duration = Duration::from_secs(1);
    const REMINDER_INTERVAL: Duration = Duration::from_secs(30);

    pub(super) fn new() -> Self {
        let now = Instant::now();
        Self {
            was_ready: false,
            check_at: now + Self::CHECK_INTERVAL,
            logged: (String::new(), now),
        }
    }

    /// Returns whether the reason has lasted since the previous line.
    pub(super) fn log(&mut self, reason: String, is_removed: bool) -> bool {
        let (now, is_same) = (Instant::now(), reason == self.logged.0);
        let has_lasted = is_same && now >= self.logged.1 + Self::REMINDER_INTERVAL;
        if has_lasted || !is_same {
            if is_removed {
                log::info!(label = etcd_messages::REMOVED; "{reason}");
            } else {
                log::info!("{reason}");
            }
            self.logged = (reason, now);
        }
        self.check_at = now + Self::CHECK_INTERVAL;
        has_lasted
    }
}

pub(crate) fn name(member: &Member) -> String {
    match &*member.name {
        "" => format!("{:x}", member.id),
        name => name.escape_debug().to_string(),
    }
}

impl Takeover<'_> {
    /// Whether the reason to wait is the removal of this member.
    pub(super) fn waits_as_removed(&self) -> bool {
        !matches!(self.own_path, Some(Err(_))) && matches!(self.view.remedy(), Remedy::RemovedBy(_))
    }

    pub(super) fn reason_to_wait(&self) -> String {
        let others = self.members.keys().filter(|id| **id != self.id);
        let others: Vec<_> =
            others.map(|id| format!("{} {}", self.name(*id), self.state_of(*id))).collect();
        let way_back = if self.view.is_fenced() {
            let directory = self.config.data_dir.display();
            format!(
                "To run etcd here again, stop this member and run `driftless hand-back {directory}`"
            )
        } else {
            "etcd's files are unchanged, and this member can be rolled back".to_owned()
        };
        if let Some(Err(why)) = &self.own_path {
            return format!(
                "this member cannot take over, because its own peer URL carries only HTTP ({why}). Do not \
                 migrate further members. {USE_TCP}. {way_back}"
            );
        }
        let remedy = match self.view.remedy() {
            Remedy::Migrate => {
                let others = others.join(", ");
                return format!(
                    "waiting until a majority of the members is migrated: {others}. {way_back}"
                );
            }
            Remedy::CompareKeys(id) => format!(
                "The keys of {} differ from those of this member. {REPLACE_ODD_MEMBER}. Or migrate a majority \
                 that has equal keys, which then replace the others",
                self.name(id)
            ),
            Remedy::Connect => USE_TCP.to_owned(),
            Remedy::CatchUp => {
                format!(
                    "Migrate the other members, if there are any. Otherwise: {CATCH_UP}. If that does \
                 not help, stop any member whose files are from the other side of a restore"
                )
            }
            Remedy::Restart(id) => format!(
                "If all members run and this does not end, stop {}, run `driftless \
                 hand-back` there, and start it again",
                self.name(id)
            ),
            Remedy::Replace => {
                "A majority runs Driftless without this member. If that cluster has the \
                right data, replace this member. Otherwise, stop those members"
                    .to_owned()
            }
            Remedy::RemovedBy(id) => {
                let name = self.name(id);
                return format!(
                    "this member was removed from the cluster, according to the log of {name}: stop it. To use \
                     this machine again, set its data aside, and add it as a new member. If {name} has files from \
                     before a restore, stop {name} instead. See {MANUAL}"
                );
            }
            Remedy::Force(id) => format!(
                "Start Driftless on the members that do not answer. If they are lost for good, stop all \
                 others, and start {} with --force-new-cluster",
                self.name(id)
            ),
        };
        format!(
            "this member cannot take over yet: {}. {remedy}. {way_back}. See {MANUAL}",
            others.join(", ")
        )
    }

    fn state_of(&self, id: u64) -> String {
        let why = self.failures.get(&id).map_or_default(|why| format!(" ({why})"));
        match self.view.relation(id) {
            Relation::Silent => return format!("does not answer{why}"),
            Relation::Unreachable => return format!("is migrated, but cannot be reached{why}"),
            Relation::Etcd => "runs etcd",
            Relation::Migrated => "is migrated",
            Relation::NotHeard => "is migrated, but has not reached this member's peer URL",
            Relation::OtherHistory => {
                "runs Driftless with another history (one of the two has files from before a restore, or a copy that was put back)"
            }
            Relation::UnknownHistory => {
                "runs Driftless with a log that has no entry in common with that of this member"
            }
            Relation::OtherLog => {
                "runs Driftless in a cluster that is not known to continue the log of this member"
            }
        }
        .to_owned()
    }

    pub(super) fn name(&self, id: u64) -> String {
        self.members.get(&id).map_or_else(|| format!("{id:x}"), name)
    }
}
