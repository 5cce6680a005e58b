//! The verdict, and the causes that it can name.

use serde::{Deserialize, Serialize};

/// The state of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Verdict {
    /// The state in one word.
    pub state: State,
    /// How many more voters may fail without stopping the cluster.
    pub survives: u32,
    /// The state as a sentence.
    pub summary: String,
    /// The problems, the most serious first.
    pub problems: Vec<Problem>,
}

/// The state of a cluster in one word.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// There is no problem.
    Healthy,
    /// It serves, but there is a problem.
    #[default]
    Degraded,
    /// It accepts no writes.
    Unavailable,
}

/// Something that is wrong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// Its kind.
    pub cause: Cause,
    /// The name of the member, or its ID if it has none. `None` if it concerns the whole cluster.
    pub member: Option<String>,
    /// The problem, as a sentence.
    pub text: String,
    /// The remedy, as a sentence.
    pub remedy: String,
    /// Its section of the manual, as a URL relative to the source code or to `/usr/share/doc/driftless`.
    pub link: String,
}

/// The kinds of problem, the most serious first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// The state of a member differs from that of the others.
    Differs,
    /// The process or the machine of a member does not run.
    Down,
    /// The process of a member exists, but does not answer.
    Hung,
    /// A member runs, but connections to or from it fail.
    CutOff,
    /// A member runs, but the others refuse it.
    Refused,
    /// A member has lost its disk, and the others have not re-admitted it.
    Readmission,
    /// There is no leader, and no other problem explains it.
    NoLeader,
    /// An alarm that a client has raised refuses writes.
    Alarm,
    /// The disk of a member is nearly full.
    FullDisk,
    /// The store has reached its quota, or nearly.
    Quota,
    /// A member accepts no more connections of clients.
    ConnectionLimit,
    /// The disk of a member is slow, or does not respond.
    SlowDisk,
    /// A member waits for a core.
    LittleCpu,
    /// A member has just started, and does not take part yet.
    Restarting,
    /// A member lacks entries that were committed seconds ago.
    Behind,
    /// The round trip to a member is long.
    SlowNetwork,
    /// Requests are slow because of the load of clients.
    Overloaded,
    /// Clients are not served, and no other problem explains it.
    Failing,
    /// The leader has failed, or a member has restarted, several times in the last minutes.
    Unstable,
    /// An endpoint belongs to another cluster.
    OtherCluster,
    /// History fills the store, and nobody compacts it.
    NeverCompacted,
    /// A certificate expires soon, has expired, or is refused by a member.
    Certificate,
    /// The members run different versions.
    MixedVersions,
    /// A member waits with the data of etcd.
    Waiting,
    /// A member runs etcd, which has no majority.
    RunsEtcd,
    /// A member runs Driftless, but a majority runs etcd.
    BesideEtcd,
    /// A member applies the log, but takes no part in the comparisons.
    NotCompared,
    /// The name of a cause that only a later version knows.
    #[serde(untagged)]
    Unknown(String),
}

/// The page of the manual that has a section for each cause.
pub const MANUAL: &str = "docs/operators/troubleshooting.md";

impl State {
    /// Its name in JSON and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Unavailable => "unavailable",
        }
    }
}

impl Cause {
    /// Its name in JSON and in metrics, and the anchor of its section in the [`MANUAL`].
    pub fn name(&self) -> &str {
        match self {
            Self::Differs => "differs",
            Self::Down => "down",
            Self::Hung => "hung",
            Self::CutOff => "cut-off",
            Self::Refused => "refused",
            Self::Readmission => "readmission",
            Self::Restarting => "restarting",
            Self::NoLeader => "no-leader",
            Self::FullDisk => "full-disk",
            Self::Quota => "quota",
            Self::SlowDisk => "slow-disk",
            Self::LittleCpu => "little-cpu",
            Self::SlowNetwork => "slow-network",
            Self::Behind => "behind",
            Self::Overloaded => "overloaded",
            Self::NeverCompacted => "never-compacted",
            Self::Certificate => "certificate",
            Self::MixedVersions => "mixed-versions",
            Self::Alarm => "alarm",
            Self::ConnectionLimit => "connection-limit",
            Self::Failing => "failing",
            Self::Unstable => "unstable",
            Self::OtherCluster => "other-cluster",
            Self::Waiting => "waiting",
            Self::RunsEtcd => "runs-etcd",
            Self::BesideEtcd => "beside-etcd",
            Self::NotCompared => "not-compared",
            Self::Unknown(name) => name,
        }
    }

    /// Whether the member runs, but not as a part of the cluster that is judged.
    pub fn is_apart(&self) -> bool {
        self.is_migration() || *self == Self::OtherCluster
    }

    /// Whether the member is on the other side of a migration or a rollback.
    pub(crate) fn is_migration(&self) -> bool {
        matches!(self, Self::Waiting | Self::RunsEtcd | Self::BesideEtcd)
    }
}

impl Problem {
    pub(crate) fn new(cause: Cause, member: Option<&str>, text: String, remedy: String) -> Self {
        let link = format!("{MANUAL}#{}", cause.name());
        Self { cause, member: member.map(str::to_owned), text, remedy, link }
    }
}

impl Verdict {
    /// Adds that the server at `endpoint`, which the observer was given too, is no member of this cluster.
    pub fn add_stranger(&mut self, endpoint: &str) {
        let text = format!("{endpoint} belongs to another cluster, whose data is separate.");
        let remedy = "Check the endpoints. If the members were meant to be one cluster, stop the \
                      clients, and compare their --initial-cluster.";
        self.problems.push(Problem::new(Cause::OtherCluster, None, text, remedy.to_owned()));
        self.problems.sort_by_key(|problem| problem.cause.clone());
        if self.state == State::Healthy {
            self.state = State::Degraded;
        }
    }
}
