//! Checks of the settings. With an invalid value, a cluster would make no progress. So the node
//! refuses to start, and names the setting.

use super::NodeOptions;
use crate::envelope::ENVELOPE_BYTES;

use driftless_codec::ADDRESS_BYTES_MAX;
use driftless_codec::record::RECORD_BYTES_MAX;
use driftless_raft::{Config, NodeId, Position, RestartError};

/// Why a node does not start.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The data directory belongs to another member than the options.
    #[error(
        "the data directory belongs to member {directory}, not {options}: check the \
         directory"
    )]
    AnotherMember {
        /// The member according to the options.
        options: NodeId,
        /// The member according to the data directory.
        directory: NodeId,
    },
    /// The recovered state is inconsistent, or the heartbeat interval does not fit the election
    /// timeout.
    #[error("{0}")]
    Restart(RestartError),
    /// A durable entry is damaged, and no other member can supply it. A witness also fails with
    /// this error, because it stores no data that is worth a repair.
    #[error(
        "entry {0} is damaged on this disk, and no other member can supply it: \
         restart a witness with an empty directory; if this member is the only one, \
         restore its directory from a backup"
    )]
    EntryDamaged(Position),
    /// The sidecar of the state machine is missing or cannot be decoded, or the state machine is
    /// ahead of the log.
    #[error("the state machine cannot be used: {0}")]
    Machine(&'static str),
    /// An option exceeds the size of a message between members.
    #[error(
        "{option} exceeds the size of a message between members: set at most {bytes_max} \
         bytes"
    )]
    TooLarge {
        /// The option.
        option: &'static str,
        /// The largest value.
        bytes_max: u64,
    },
    /// A setting has a value that does not work.
    #[error("{0}")]
    Setting(SettingError),
}

/// A setting with a value that does not work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[error("the setting {setting} is {value}: {reason}")]
pub struct SettingError {
    /// The name of the setting: a field of [`NodeOptions`], or with the prefix `raft.` or `log.`
    /// a setting of the Raft algorithm or of the log.
    pub setting: &'static str,
    /// The value of the setting; for a text, its length in bytes.
    pub value: u64,
    /// The reason why the value is refused, and the values that work.
    pub reason: &'static str,
}

/// The most data in a message, unless a single command is larger. With its header, the message has at most 16 MiB.
const MESSAGE_PAYLOAD_MAX: u64 = (16 << 20) - (64 << 10);

/// One day: the longest accepted wait for an election.
const ELECTION_WAIT_US_MAX: u64 = 86_400_000_000;

/// More than any disk has.
const DISK_BYTES_MAX: u64 = 1 << 50;

/// The reserve and a record with entries must fit into one segment.
const RESERVE_BYTES_MAX: u64 = RECORD_BYTES_MAX as u64 / 2;

/// The setting, its value, whether the value is valid, and what is wrong if it is not.
type Rule = (&'static str, u64, bool, &'static str);

fn check(rules: impl IntoIterator<Item = Rule>) -> Result<(), SettingError> {
    let broken = rules.into_iter().find(|(_, _, is_kept, _)| !is_kept);
    broken
        .map_or(Ok(()), |(setting, value, _, reason)| Err(SettingError { setting, value, reason }))
}

impl NodeOptions {
    /// The largest value of `command_bytes_max`. A command of this size and the reserve of the
    /// log fit into one record.
    pub const COMMAND_BYTES_LIMIT: usize = RECORD_BYTES_MAX / 2 - (64 << 10);

    /// Checks these settings, and names the first invalid one.
    ///
    /// A node calls this when it starts. Call it earlier to find errors before anything is
    /// written.
    pub fn check(&self) -> Result<(), StartError> {
        let command_bytes_limit = Self::COMMAND_BYTES_LIMIT as u64;
        let sizes = [
            ("command_bytes_max", self.command_bytes_max as u64, command_bytes_limit),
            ("snapshot_chunk_bytes", self.snapshot_chunk_bytes as u64, MESSAGE_PAYLOAD_MAX),
            ("raft.message_bytes_max", self.raft.message_bytes_max, MESSAGE_PAYLOAD_MAX),
        ];
        if let Some((option, _, bytes_max)) = sizes.into_iter().find(|(_, bytes, max)| bytes > max)
        {
            return Err(StartError::TooLarge { option, bytes_max });
        }
        let Config { heartbeat_interval_us, election_timeout_us, .. } = self.raft;
        if !(1..election_timeout_us).contains(&heartbeat_interval_us) {
            let timing = RestartError::Timing { heartbeat_interval_us, election_timeout_us };
            return Err(StartError::Restart(timing));
        }
        let address_bytes = self.addresses.values().map(String::len).max().unwrap_or(0);
        let own = [
            (
                "addresses",
                address_bytes as u64,
                address_bytes <= ADDRESS_BYTES_MAX,
                "the addresses of a member may have at most 4096 bytes",
            ),
            (
                "command_bytes_max",
                self.command_bytes_max as u64,
                self.command_bytes_max > 0,
                "every command would be refused; set at least 1",
            ),
            (
                "pending_bytes_max",
                self.pending_bytes_max as u64,
                self.pending_bytes_max > ENVELOPE_BYTES,
                "every command would be refused; set at least 25, preferably several MiB",
            ),
            (
                "snapshot_every_bytes",
                self.snapshot_every_bytes,
                self.snapshot_every_bytes > 0,
                "snapshots would be taken continuously; set at least 1, or the maximum for none",
            ),
            (
                "snapshot_every_entries",
                self.snapshot_every_entries,
                self.snapshot_every_entries > 0,
                "snapshots would be taken continuously; set at least 1, or the maximum for none",
            ),
            (
                "snapshot_chunk_bytes",
                self.snapshot_chunk_bytes as u64,
                self.snapshot_chunk_bytes > 0,
                "no snapshot could be transferred; set at least 1",
            ),
        ];
        check(own).and_then(|()| check_raft(&self.raft)).map_err(StartError::Setting)
    }
}

fn check_raft(config: &Config) -> Result<(), SettingError> {
    let Config {
        election_timeout_us,
        election_jitter_us,
        heartbeat_interval_us,
        election_rank,
        ..
    } = *config;
    let rank_us = election_jitter_us
        .saturating_add(heartbeat_interval_us)
        .saturating_mul(u64::from(election_rank));
    let too_late = "the member would wait for more than a day before it starts an election";
    let ppm = config.lease_drift_ppm.unwrap_or(0);
    check([
        (
            "raft.election_timeout_us",
            election_timeout_us,
            election_timeout_us <= ELECTION_WAIT_US_MAX,
            too_late,
        ),
        (
            "raft.election_jitter_us",
            election_jitter_us,
            election_jitter_us <= ELECTION_WAIT_US_MAX,
            too_late,
        ),
        ("raft.election_rank", u64::from(election_rank), rank_us <= ELECTION_WAIT_US_MAX, too_late),
        (
            "raft.lease_drift_ppm",
            u64::from(ppm),
            ppm < 1_000_000,
            "no lease is valid with a clock drift of 100%; set less than 1000000, or none",
        ),
        (
            "raft.snapshot_stall_us",
            config.snapshot_stall_us,
            config.snapshot_stall_us > 0,
            "every snapshot transfer would be aborted at once; the default is 5000000",
        ),
        (
            "raft.inflight_bytes_max",
            config.inflight_bytes_max,
            config.inflight_bytes_max > 0,
            "nothing would be replicated; set at least 1, preferably several MiB",
        ),
        (
            "raft.inflight_messages_max",
            config.inflight_messages_max as u64,
            config.inflight_messages_max > 0,
            "nothing would be replicated; set at least 1, preferably several hundred",
        ),
    ])
}

/// Checks the settings of the log.
pub fn check_log_options(options: &driftless_log::Options) -> Result<(), SettingError> {
    let on_disk = "no disk has this much space";
    check([
        (
            "log.segment_bytes",
            options.segment_bytes,
            options.segment_bytes <= DISK_BYTES_MAX,
            on_disk,
        ),
        (
            "log.reserve_bytes",
            options.reserve_bytes,
            options.reserve_bytes <= RESERVE_BYTES_MAX,
            "no entry would fit into a segment with it; set at most 536870912",
        ),
        (
            "log.keep_free_bytes",
            options.keep_free_bytes,
            options.keep_free_bytes <= DISK_BYTES_MAX,
            on_disk,
        ),
        (
            "log.low_space_bytes",
            options.low_space_bytes,
            options.low_space_bytes <= DISK_BYTES_MAX,
            on_disk,
        ),
    ])
}
