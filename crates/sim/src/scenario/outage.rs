//! The steps of an outage: faults that stay, and what the operator does meanwhile.

use crate::random::Random;
use crate::scenario::{MILLI, RequestedChange, Scenario, Target};

/// One step of an outage. The next step begins when the cluster has served after it.
#[derive(Clone, Copy, Debug)]
pub struct OutageStep {
    /// Whether the groups have had time to quiesce before the step.
    pub follows_idle_time: bool,
    /// The affected member.
    pub target: Target,
    /// What happens.
    pub kind: StepKind,
}

/// What happens in an [`OutageStep`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum StepKind {
    /// Members fail, beginning with the target. The others must serve without them.
    Fail {
        /// Their fault.
        how: MemberFault,
        /// Their number, if the cluster can spare so many.
        count: usize,
    },
    /// A disk is slow.
    SlowDisk {
        /// Whether all members are affected.
        on_all: bool,
        /// Each batch takes about this time.
        delay_us: u64,
    },
    /// A state machine is blocked again and again.
    SlowMachine {
        /// Whether all members are affected.
        on_all: bool,
        /// How long it is blocked each time.
        delay_us: u64,
    },
    /// All links lose packets.
    Loss {
        /// The probability of a loss.
        percent: u64,
    },
    /// A member loses power, and starts again.
    Restart,
    /// A dead member returns with an empty disk.
    ReplaceDisk,
    /// The operator changes the members, without `force`.
    Change(RequestedChange),
    /// The operator requests a leadership transfer.
    Transfer,
}

/// A fault after which the cluster cannot rely on a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberFault {
    /// Its process is killed.
    Killed,
    /// Its machine loses power.
    PowerCut,
    /// Its process is stopped.
    Hangs,
    /// Its disk completes nothing.
    HungDisk,
    /// Its state machines finish no batch.
    HungMachine,
    /// Its disk is full.
    FullDisk,
    /// Some of its links carry nothing.
    CutLinks {
        /// Whether the links to all members are cut, or only those to one member.
        to_all: bool,
        /// Whether its own frames are lost.
        outbound: bool,
        /// Whether the frames for it are lost.
        inbound: bool,
    },
    /// Its frames are slow, in both directions.
    SlowLinks {
        /// Their additional travel time.
        delay_us: u64,
    },
}

impl MemberFault {
    /// Whether the process handles no event.
    pub(crate) fn is_death(self) -> bool {
        matches!(self, Self::Killed | Self::PowerCut | Self::Hangs)
    }
}

impl Scenario {
    /// Draws an outage, and adapts the settings that would let a member catch up for hours in it.
    pub(super) fn draw_outage(&mut self, random: &mut Random) {
        let steps: Vec<_> = (0..random.between(2, 7)).map(|_| self.draw_step(random)).collect();
        for step in &steps {
            match step.kind {
                StepKind::ReplaceDisk => self.loses_disks = true,
                StepKind::SlowDisk { .. }
                | StepKind::SlowMachine { .. }
                | StepKind::Fail { how: MemberFault::SlowLinks { .. }, .. } => self.widen_windows(),
                _ if self.latency_us > 10 * MILLI => self.widen_windows(),
                _ => {}
            }
        }
        self.outage = steps;
    }

    fn widen_windows(&mut self) {
        self.inflight_messages_max = 256;
        self.inflight_bytes_max = 16 << 20;
        self.message_bytes_max = 1 << 20;
        self.snapshot_chunk_bytes = 64 << 10;
        self.pending_bytes_max = 64 << 20;
    }

    fn draw_step(&self, random: &mut Random) -> OutageStep {
        let member = random.between(1, self.members);
        let target =
            if random.chance(1, 2) { Target::Leader(member) } else { Target::Member(member) };
        let timeouts_max = *random.pick(&[1, 4]).expect("not empty");
        let delay_us =
            random.between(self.election_timeout_us / 4, timeouts_max * self.election_timeout_us);
        let on_all = random.chance(1, 2);
        let kind = match random.below(16) {
            0..3 => StepKind::SlowDisk { on_all, delay_us },
            3 => StepKind::SlowMachine { on_all, delay_us },
            // With a shorter timeout, a single retransmission would look like a failure.
            4 if self.election_timeout_us >= 400 * MILLI => {
                StepKind::Loss { percent: random.between(1, 3) }
            }
            5 | 6 => StepKind::Restart,
            7 => StepKind::ReplaceDisk,
            8 | 9 => {
                let changes = [
                    RequestedChange::Remove(target),
                    RequestedChange::Demote(target),
                    RequestedChange::ReplaceVoters,
                    RequestedChange::Promote,
                    RequestedChange::AddLearner,
                ];
                StepKind::Change(*random.pick(&changes).expect("not empty"))
            }
            10 => StepKind::Transfer,
            _ => StepKind::Fail {
                how: draw_member_fault(delay_us, random),
                count: if on_all { 4 } else { 1 },
            },
        };
        OutageStep { follows_idle_time: random.chance(1, 2), target, kind }
    }
}

fn draw_member_fault(delay_us: u64, random: &mut Random) -> MemberFault {
    match random.below(9) {
        0 | 1 => MemberFault::Killed,
        2 => MemberFault::PowerCut,
        3 => MemberFault::Hangs,
        4 | 5 => MemberFault::FullDisk,
        6 => MemberFault::SlowLinks { delay_us },
        _ => {
            let outbound = random.chance(2, 3);
            let inbound = !outbound || random.chance(1, 2);
            MemberFault::CutLinks { to_all: random.chance(1, 2), outbound, inbound }
        }
    }
}
