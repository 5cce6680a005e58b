//! Whether a member is fit to lead. Each member judges itself, and announces the result with its rank.

use crate::Node;
use crate::port::{Action, Report, Unfit};
use driftless_codec::{Fitness, PeerFrame};
use driftless_raft::{Moment, NodeId, Role, Time};

impl Node {
    /// Why this member is not fit to lead. Of several reasons, it returns the one that lasts longest.
    pub(crate) fn why_unfit(&self, now: Time) -> Option<Unfit> {
        if self.lacks_data() {
            Some(Unfit::DiskDamaged)
        } else if self.is_corrupt() || self.comparer.verdict().replay_mismatch.is_some() {
            Some(Unfit::StateDiffers)
        } else if self.storage.space.is_low() {
            Some(Unfit::DiskFull)
        } else if self.snapshots.loads.is_pending() {
            Some(Unfit::LoadingSnapshot)
        } else if self.storage.stalls.is_stalled() {
            Some(Unfit::DiskStalled)
        } else if self.slow_apply.is_slow(now) {
            Some(Unfit::SlowApply)
        } else {
            None
        }
    }

    /// Whether this member must not lead, even if no other member does.
    pub(super) fn is_unable(&self) -> bool {
        self.lacks_data() || self.storage.stalls.has_given_up()
    }

    /// A member whose state differs waits for a snapshot too, but can still replicate its log.
    fn lacks_data(&self) -> bool {
        let repair = &self.storage.repair;
        repair.is_repairing() || repair.lacks_snapshot() && !self.differs(self.raft.id())
    }

    /// Notices when the disk stalls and when it responds again. A leader gives up only if a quorum of followers is
    /// much faster.
    pub(crate) fn check_disk_stall(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let now = moment.now;
        if let Some(is_stalled) = self.storage.stalls.update(now) {
            actions.push(Action::Report(Report::Disk { is_stalled }));
            self.slow_apply.observe_disk(now, is_stalled);
        }

        // Without the disk of this member, the others need a quorum of their own to elect a leader. A nearly full
        // voter counts too. If any quorum has free space, it shares a member with this one, which is the better successor.
        let raft = &self.raft;
        let gives_up = self.storage.stalls.gives_up(now, raft.role(), |index| {
            raft.membership().is_quorum(|id| {
                raft.followers().any(|(of, progress)| of == id && progress.match_index() >= index)
            })
        });
        if gives_up && raft.role() == Role::Leader {
            self.slow_apply.gave_up_for_disk();
        }
    }

    /// Sends the fitness of this member to its peers, if it has changed.
    pub(super) fn announce_fitness(&mut self, unfit: Option<Unfit>, actions: &mut Vec<Action>) {
        let fitness = Fitness { is_unfit: unfit.is_some(), rank: self.options.raft.election_rank };
        if std::mem::replace(&mut self.leadership.announced, fitness) != fitness {
            for &peer in self.peers.reached().keys() {
                self.peers.send(peer, &PeerFrame::Fitness(fitness), actions);
            }
        }
    }

    /// A link to `peer` has opened. That peer counts this member as fit and as rank 0 until it receives this message.
    pub(crate) fn repeat_fitness(&self, peer: NodeId, actions: &mut Vec<Action>) {
        let fitness = self.leadership.announced;
        if fitness != Fitness::default() {
            self.peers.send(peer, &PeerFrame::Fitness(fitness), actions);
        }
    }

    pub(crate) fn set_fitness_of(&mut self, peer: NodeId, fitness: Fitness) {
        if fitness == Fitness::default() {
            self.leadership.peers.remove(&peer);
        } else {
            self.leadership.peers.insert(peer, fitness);
        }
    }

    /// The fitness that this member or a peer has announced.
    pub(super) fn fitness_of(&self, id: NodeId) -> Fitness {
        if id == self.raft.id() {
            return self.leadership.announced;
        }
        self.leadership.peers.get(&id).copied().unwrap_or_default()
    }
}
