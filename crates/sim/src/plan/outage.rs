//! The plan of an outage: faults that stay, and what the operator does meanwhile.

use crate::plan::{MILLI, Plan, RequestedChange, Target};
use crate::random::Random;

/// One step of an outage. The next step begins when the cluster has served after it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OutageStep {
    /// Whether the groups have had time to quiesce before the step.
    pub(crate) follows_idle_time: bool,
    pub(crate) target: Target,
    pub(crate) kind: StepKind,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum StepKind {
    /// Up to `count` members fail, beginning with the target. The others must serve without them.
    Fail {
        how: MemberFault,
        count: usize,
    },
    /// Each batch of a disk takes about this time.
    SlowDisk {
        on_all: bool,
        delay_us: u64,
    },
    /// A state machine is blocked for this time, again and again.
    SlowMachine {
        on_all: bool,
        delay_us: u64,
    },
    /// All links lose packets.
    Loss {
        percent: u64,
    },
    Restart,
    /// A dead member returns with an empty disk.
    ReplaceDisk,
    /// The operator changes the members, without `force`.
    Change(RequestedChange),
    Transfer,
}

/// A fault after which the cluster cannot rely on a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberFault {
    Killed,
    PowerCut,
    Hangs,
    /// Its disk completes nothing.
    HungDisk,
    /// Its state machines finish no batch.
    HungMachine,
    FullDisk,
    /// Its links to all members or to one member carry nothing, in one or both directions.
    CutLinks {
        to_all: bool,
        outbound: bool,
        inbound: bool,
    },
    /// Its frames take this much longer, in both directions.
    SlowLinks {
        delay_us: u64,
    },
}

impl MemberFault {
    /// Whether the process handles no event.
    pub(crate) fn is_death(self) -> bool {
        matches!(self, Self::Killed | Self::PowerCut | Self::Hangs)
    }
}

impl Plan {
    /// Draws an outage, and adapts the settings that would let a member catch up for hours in it.
    pub(super) fn draw_outage(&mut self, random: &mut Random) -> Vec<OutageStep> {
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
        steps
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
