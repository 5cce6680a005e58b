//! Texts for the event log of a simulation.

use crate::scenario::{Fault, Target};
use driftless_node::log::Recovered;
use driftless_node::raft::{Message, NodeId};
use std::fmt;

/// Describes the messages that decide elections; there are too many others.
pub(crate) fn describe_message(message: &Message) -> Option<String> {
    Some(match message {
        Message::PreVote { term, last_log } => {
            format!("pre-vote request for term {term}, log ends at {last_log}")
        }
        Message::PreVoteReply { term, granted: true } => {
            format!("pre-vote granted for term {term}")
        }
        Message::PreVoteReply { term, granted: false } => {
            format!("pre-vote refused, own term is {term}")
        }
        Message::RequestVote { term, last_log, transfer: false } => {
            format!("vote request for term {term}, log ends at {last_log}")
        }
        Message::RequestVote { term, last_log, transfer: true } => {
            format!(
                "vote request for term {term} after a leadership transfer, log ends at {last_log}"
            )
        }
        Message::TimeoutNow { term } => format!("TimeoutNow: start an election (term {term})"),
        Message::VoteReply { term, vote_granted: true } => {
            format!("vote granted in term {term}")
        }
        Message::VoteReply { term, vote_granted: false } => {
            format!("vote refused, own term is {term}")
        }
        Message::AppendRejected { term, prev_log, hint, .. } => {
            format!("append refused: no entry {prev_log}, continue at {hint} (term {term})")
        }
        Message::InstallSnapshot { term, last, .. } => {
            format!("snapshot through {last} (term {term})")
        }
        _ => return None,
    })
}

/// Describes the state that a process starts with.
pub(crate) fn describe_start(id: NodeId, recovered: &Recovered) -> String {
    let state = recovered.hard_state;
    let vote = match state.voted_for {
        Some(candidate) => format!("voted for {candidate}"),
        None => "no vote".to_owned(),
    };
    format!(
        "member {id} starts: term {}, {vote}, committed {}, log after {} through {}",
        state.current_term,
        state.commit_index,
        recovered.trail.base(),
        recovered.trail.last()
    )
}

/// A time in seconds.
struct Ms(u64);

impl fmt::Display for Ms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:03} s", self.0 / 1_000_000, self.0 / 1_000 % 1_000)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Member(number) => write!(f, "member {number}"),
            Self::Leader(number) => write!(f, "the leader (or member {number})"),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Crash { target, for_us } => write!(f, "{target} is killed, for {}", Ms(for_us)),
            Self::PowerCut { target, for_us } => {
                write!(f, "{target} loses power, for {}", Ms(for_us))
            }
            Self::PowerCutInWrite { target, operations, .. } => {
                write!(f, "{target} loses power after {operations} more disk operations")
            }
            Self::PowerCutOfAll { for_us } => {
                write!(f, "all members lose power, for up to {}", Ms(for_us))
            }
            Self::Pause { target, for_us } => write!(f, "{target} is paused, for {}", Ms(for_us)),
            Self::Suspend { target, for_us } => {
                write!(f, "the machine of {target} is suspended, for {}", Ms(for_us))
            }
            Self::BreakLinks { one, other } => {
                write!(f, "the connections between members {one} and {other} break")
            }
            Self::Isolate { target, for_us } => {
                write!(f, "{target} is cut off from all others, for {}", Ms(for_us))
            }
            Self::Partition { side, for_us } => {
                let members = (0..64).filter(|bit| side >> bit & 1 == 1).map(|bit| bit + 1);
                let members: Vec<String> = members.map(|member: u64| member.to_string()).collect();
                let members = members.join(", ");
                write!(f, "members {{{members}}} are cut off from the others, for {}", Ms(for_us))
            }
            Self::OneWay { from, to, for_us } => {
                write!(f, "frames from member {from} to {to} are lost, for {}", Ms(for_us))
            }
            Self::PairCut { one, other, for_us } => {
                write!(f, "members {one} and {other} cannot reach each other, for {}", Ms(for_us))
            }
            Self::SlowNetwork { factor, for_us } => write!(
                f,
                "the network is {factor} times slower and breaks connections, for {}",
                Ms(for_us)
            ),
            Self::Bandwidth { us_per_kib } => {
                write!(f, "from now on a connection needs {us_per_kib} us per KiB")
            }
            Self::PacketLoss { percent, for_us } => {
                write!(f, "{percent}% of the packets are lost, for {}", Ms(for_us))
            }
            Self::SlowSnapshots { delay_us_max, for_us } => {
                write!(f, "snapshots take up to {} longer, for {}", Ms(delay_us_max), Ms(for_us))
            }
            Self::BlockedMachines { member, for_us } => {
                write!(f, "the state machines of member {member} are blocked, for {}", Ms(for_us))
            }
            Self::SlowJobs { one_in, delay_us_max, for_us } => {
                let delay = Ms(delay_us_max);
                write!(f, "one job in {one_in} is late by up to {delay}, for {}", Ms(for_us))
            }
            Self::FailedMachine { member, for_us } => {
                write!(f, "a state machine of member {member} fails, for {}", Ms(for_us))
            }
            Self::LoseOneBesideWitness { target, for_us } => {
                write!(f, "{target} loses power, for {}; the others must continue", Ms(for_us))
            }
            Self::ClockLeap { target, by_us } => {
                write!(f, "the clock of {target} jumps ahead by {}", Ms(by_us))
            }
            Self::ClockRate { target, rate_ppm } => {
                let (whole, percent) = (rate_ppm / 1_000_000, rate_ppm / 10_000 % 100);
                write!(f, "the clock of {target} runs {whole}.{percent:02} times as fast")
            }
            Self::StallDisk { target, for_us } => {
                write!(f, "the disk of {target} is stalled, for {}", Ms(for_us))
            }
            Self::SlowDisk { target, factor, for_us } => {
                write!(f, "the disk of {target} is {factor} times slower, for {}", Ms(for_us))
            }
            Self::FullDisk { target, for_us, spare_bytes } => {
                let time = Ms(for_us);
                write!(f, "the disk of {target} has {spare_bytes} bytes free, for {time}")
            }
            Self::FullDiskOfAll { for_us, spare_bytes } => {
                let time = Ms(for_us);
                write!(f, "all disks have {spare_bytes} bytes free, for {time}")
            }
            Self::FailSync { target } => write!(f, "the next sync of {target} fails"),
            Self::Rot { target, .. } => write!(f, "a byte on the disk of {target} is corrupted"),
            Self::RotEntries { .. } => {
                write!(f, "entries are corrupted on all disks, each on one of them")
            }
            Self::LoseWrite { target } => {
                write!(f, "the disk of {target} loses its next write and reports it as done")
            }
            Self::WipeDisk { target, is_replacement: true } => {
                write!(f, "{target} loses its disk and is started as a replacement")
            }
            Self::WipeDisk { target, .. } => {
                write!(f, "{target} loses its disk, unnoticed by the operator")
            }
            Self::OldDisk { target } => {
                write!(f, "the disk of {target} is copied, and the copy restored later")
            }
            Self::Change { requested, cut_us: 0, .. } => {
                write!(f, "the operator requests {requested}")
            }
            Self::Change { requested, cut_us, .. } => {
                let time = Ms(cut_us);
                write!(
                    f,
                    "the operator requests {requested} from a leader that is cut off for {time}"
                )
            }
            Self::LoseQuorum { .. } => write!(f, "a quorum is lost for good"),
            Self::Transfer { .. } => write!(f, "the operator requests a leadership transfer"),
        }
    }
}
