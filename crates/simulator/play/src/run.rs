//! A run as the page describes it: a seed, the servers, and the visitor's actions. The types are those
//! of `page/src/engine.ts`, which documents them.

use crate::mutations;
use driftless_checker::Mutation;
use serde::{Deserialize, Serialize};

/// Virtual time in microseconds since the beginning of the run.
pub(crate) type RunTime = u64;

/// See `Run` in `page/src/engine.ts`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Run {
    pub(crate) seed: u32,
    pub(crate) setup: Setup,
    pub(crate) actions: Vec<Action>,
    pub(crate) until: RunTime,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub(crate) struct Setup {
    pub(crate) servers: Vec<ServerSetup>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) election_timeout: Option<(RunTime, RunTime)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) heartbeat: Option<RunTime>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) latency: Option<(RunTime, RunTime)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) disk_write: Option<RunTime>,
    #[serde(skip_serializing_if = "is_false")]
    pub(crate) pre_vote: bool,
    #[serde(skip_serializing_if = "is_false")]
    pub(crate) check_quorum: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lease_drift: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) snapshot_every: Option<u64>,
    #[serde(skip_serializing_if = "is_false")]
    pub(crate) manual: bool,
    #[serde(skip_serializing_if = "is_false")]
    pub(crate) independent: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct ServerSetup {
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) role: SetupRole,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) election_timeout: Option<RunTime>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) clock: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) disk: Option<DiskSetup>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum SetupRole {
    #[default]
    Voter,
    Witness,
    Learner,
    Spare,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct DiskSetup {
    pub(crate) term: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) vote: Option<u64>,
    pub(crate) log: Vec<EntrySetup>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct EntrySetup {
    pub(crate) term: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) value: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Action {
    pub(crate) at: RunTime,
    #[serde(flatten)]
    pub(crate) kind: ActionKind,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "camelCase")]
pub(crate) enum ActionKind {
    Crash {
        server: u64,
        #[serde(default, skip_serializing_if = "is_default")]
        writes: usize,
    },
    Restart {
        server: u64,
    },
    Suspend {
        server: u64,
    },
    Resume {
        server: u64,
    },
    SlowDisk {
        server: u64,
        factor: f64,
    },
    LoseDisk {
        server: u64,
    },
    SetClock {
        server: u64,
        speed: f64,
    },
    Cut {
        links: Vec<(u64, u64)>,
    },
    Heal {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        links: Option<Vec<(u64, u64)>>,
    },
    Partition {
        groups: Vec<Vec<u64>>,
    },
    Hold {
        message: u64,
    },
    Release {
        message: u64,
    },
    Deliver {
        message: u64,
    },
    Drop {
        message: u64,
    },
    Duplicate {
        message: u64,
    },
    Write {
        key: String,
        value: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        server: Option<u64>,
    },
    Increment {
        key: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        server: Option<u64>,
    },
    Read {
        key: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        server: Option<u64>,
        #[serde(default, skip_serializing_if = "is_false")]
        stale: bool,
    },
    LoseReply {
        request: u64,
    },
    Retry {
        request: u64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        server: Option<u64>,
        #[serde(default, skip_serializing_if = "is_false")]
        forgetful: bool,
    },
    Campaign {
        server: u64,
    },
    SetTimeout {
        server: u64,
        after: RunTime,
    },
    ChangeMembership {
        changes: Vec<MembershipChange>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        server: Option<u64>,
    },
    Transfer {
        to: u64,
    },
    TakeSnapshot {
        server: u64,
    },
    BreakRule {
        #[serde(with = "mutations::name")]
        mutation: Mutation,
    },
    RestoreRules,
    CompleteWrite {
        server: u64,
    },
    Heartbeat {
        server: u64,
    },
    Continue,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "change", rename_all = "camelCase")]
pub(crate) enum MembershipChange {
    AddVoter { server: u64 },
    AddLearner { server: u64 },
    AddWitness { server: u64 },
    Promote { server: u64 },
    Demote { server: u64 },
    Remove { server: u64 },
    Readmit { server: u64 },
}

/// At most this many servers, which the page can show.
pub(crate) const SERVERS_MAX: usize = 9;
const UNTIL_MAX: RunTime = 600_000_000;
const DURATION_MAX: RunTime = 60_000_000;
const ACTIONS_MAX: usize = 2_000;
/// The number of entries on a disk at the beginning.
const LOG_MAX: usize = 1_000;
const TEXT_MAX: usize = 1_000;

/// The durations of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timing {
    pub(crate) election_timeout: (RunTime, RunTime),
    pub(crate) heartbeat: RunTime,
    pub(crate) latency: (RunTime, RunTime),
    pub(crate) disk_write: RunTime,
}

impl Setup {
    pub(crate) fn timing(&self) -> Timing {
        Timing {
            election_timeout: self.election_timeout.unwrap_or((150_000, 300_000)),
            heartbeat: self.heartbeat.unwrap_or(50_000),
            latency: self.latency.unwrap_or((5_000, 15_000)),
            disk_write: self.disk_write.unwrap_or(2_000),
        }
    }

    fn check(&self) -> Result<(), String> {
        let voters = self.count(SetupRole::Voter);
        let witnesses = self.count(SetupRole::Witness);
        ensure((1..=SERVERS_MAX).contains(&self.servers.len()), "there must be 1 to 9 servers")?;
        ensure(voters > 0, "one server at least must be a voter")?;
        ensure(
            witnesses <= voters,
            "a majority could consist of witnesses, which store no commands",
        )?;
        let Timing { election_timeout, heartbeat, latency, disk_write } = self.timing();
        for (from, until) in [election_timeout, latency] {
            ensure(from <= until && until <= DURATION_MAX, "a range of times is not valid")?;
        }
        ensure(disk_write <= DURATION_MAX, "a disk write must take at most 60 seconds")?;
        let fixed = self.servers.iter().filter_map(|server| server.election_timeout);
        for timeout in fixed.chain([election_timeout.0]) {
            ensure(
                (1..timeout).contains(&heartbeat) && timeout <= DURATION_MAX,
                "election timeouts must be longer than the interval of heartbeats",
            )?;
        }
        let drift = self.lease_drift.unwrap_or(0.0);
        ensure((0.0..=90.0).contains(&drift), "`leaseDrift` must be from 0 to 90 percent")?;
        let snapshot_every = self.snapshot_every.unwrap_or(1);
        ensure((1..=1_000_000).contains(&snapshot_every), "`snapshotEvery` must be 1 to 1000000")?;
        self.servers.iter().try_for_each(|server| server.check(self.servers.len() as u64))
    }

    fn count(&self, role: SetupRole) -> usize {
        self.servers.iter().filter(|server| server.role == role).count()
    }
}

impl ServerSetup {
    fn check(&self, servers: u64) -> Result<(), String> {
        check_speed(self.clock.unwrap_or(1.0))?;
        let Some(disk) = &self.disk else { return Ok(()) };
        ensure(self.role != SetupRole::Spare, "the disk of a spare server must be empty")?;
        let terms: Vec<u64> = disk.log.iter().map(|entry| entry.term).collect();
        let newest = terms.last().copied().unwrap_or_default();
        ensure(
            terms.is_sorted() && terms.first() != Some(&0) && newest <= disk.term,
            "the terms in a log must increase from 1, up to the term of the server",
        )?;
        ensure(disk.term < 1 << 32, "the term of a server is too high")?;
        ensure(terms.len() <= LOG_MAX, "a log has at most 1000 entries at the beginning")?;
        for entry in &disk.log {
            entry.key.iter().chain(&entry.value).try_for_each(|text| check_text(text))?;
        }
        let is_server = |vote| (1..=servers).contains(&vote);
        ensure(disk.vote.is_none_or(is_server), "a vote names no server")
    }
}

impl Run {
    /// Why this run cannot be evaluated, for a person.
    pub(crate) fn check(&self) -> Result<(), String> {
        self.setup.check()?;
        ensure(self.until <= UNTIL_MAX, "a run must end within 600 seconds")?;
        ensure(self.actions.len() <= ACTIONS_MAX, "a run has at most 2000 actions")?;
        ensure(
            self.actions.is_sorted_by_key(|action| action.at),
            "the actions must be in the order of their times",
        )?;
        self.actions.iter().try_for_each(|action| action.kind.check())
    }
}

impl ActionKind {
    /// Only limits. Whether an action is possible depends on the state in which it is taken.
    fn check(&self) -> Result<(), String> {
        let is_short = |length| {
            ensure(length <= SERVERS_MAX * SERVERS_MAX, "a list of servers or links is too long")
        };
        match self {
            Self::SetClock { speed, .. } => check_speed(*speed),
            Self::SlowDisk { factor, .. } => {
                ensure((0.01..=100_000.0).contains(factor), "`factor` must be from 0.01 to 100000")
            }
            Self::SetTimeout { after, .. } => {
                ensure(*after <= DURATION_MAX, "an election timeout is at most 60 seconds")
            }
            Self::Write { key, value, .. } => check_text(key).and_then(|()| check_text(value)),
            Self::Increment { key, .. } | Self::Read { key, .. } => check_text(key),
            Self::Cut { links } | Self::Heal { links: Some(links) } => is_short(links.len()),
            Self::Partition { groups } => {
                is_short(groups.len() + groups.iter().map(Vec::len).sum::<usize>())
            }
            Self::ChangeMembership { changes, .. } => is_short(changes.len()),
            _ => Ok(()),
        }
    }
}

/// Control characters could change what a terminal or the page shows around a text.
fn check_text(text: &str) -> Result<(), String> {
    ensure(text.len() <= TEXT_MAX, "a key or a value is too long")?;
    ensure(!text.contains(char::is_control), "a key or a value contains a control character")
}

fn check_speed(speed: f64) -> Result<(), String> {
    ensure((0.1..=10.0).contains(&speed), "the speed of a clock must be from 0.1 to 10")
}

fn ensure(condition: bool, otherwise: &str) -> Result<(), String> {
    if condition { Ok(()) } else { Err(otherwise.to_owned()) }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_false(value: &bool) -> bool {
    !value
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
