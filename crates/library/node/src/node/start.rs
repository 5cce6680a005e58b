//! Creates a node from the content of its log and its state machine, and takes its first step.

use crate::Node;
use crate::apply::applied_members::AppliedMembers;
use crate::apply::owner::{is_foreign, owner_text};
use crate::apply::sessions::Sessions;
use crate::apply::{Applier, sidecar};
use crate::comparison::Comparer;
use crate::comparison::handlers::choices::Choices;
use crate::leadership::Leadership;
use crate::leadership::apply_watch::SlowApply;
use crate::leadership::elections::Elections;
use crate::membership::Changes;
use crate::node::lifecycle::Lifecycle;
use crate::node::sharing::Sharing;
use crate::node::steps::Steps;
use crate::outcomes::Confirmer;
use crate::peers::Peers;
use crate::port::{Action, LogJob, NodeOptions, StartError};
use crate::replication::Replication;
use crate::requests::Requests;
use crate::snapshots::Snapshots;
use crate::snapshots::turns::Turns;
use crate::storage::Storage;
use crate::storage::log_repair::can_be_repaired;
use crate::timekeeper::Timekeeper;
use driftless_codec::frame::Setup;
use driftless_log::{Identity, KnownPeer, Recovered};
use driftless_machine::Durable;
use driftless_raft::{
    Config, Effects, Index, Input, LogTerms, Moment, NodeId, Position, Promotion, Raft, Restored,
};
use std::collections::BTreeMap;

pub(crate) const FOREIGN_STATE: StartError = StartError::Machine(
    "its files belong to another cluster, or to another data directory: move them away, and put this \
     member's own files back if they still exist",
);

impl Node {
    /// Creates a node from the content of its log and its state machine. `known_peers` are the
    /// identities that the log remembers. Call [`Node::flush`] immediately afterwards.
    pub fn new(
        options: NodeOptions,
        identity: Identity,
        recovered: Recovered,
        known_peers: BTreeMap<NodeId, KnownPeer>,
        machine: &Durable,
        moment: Moment,
    ) -> Result<Self, StartError> {
        let Identity { node_id, incarnation, replacement, lease_promise_us, .. } = identity;
        if options.raft.id != node_id {
            return Err(StartError::AnotherMember { options: options.raft.id, directory: node_id });
        }
        options.check()?;

        let Recovered { group, mut hard_state, trail: log_terms, membership: _, snapshot, damaged } =
            recovered;
        let is_witness = options.witness || log_terms.membership().is_witness(node_id);
        if let Some(position) = damaged.first()
            && !can_be_repaired(node_id, is_witness, log_terms.membership())
        {
            return Err(StartError::EntryDamaged(*position));
        }

        // The newest snapshot is committed, and may be ahead of the state machine.
        let mut applied = Position::new(machine.position.term, machine.position.index);
        let snapshot = snapshot.filter(|snapshot| snapshot.last > Position::ZERO);
        let mut stored = sidecar::decode(&machine.sidecar)
            .map_err(|_| StartError::Machine("its sidecar cannot be decoded"))?;
        let stored_owner = stored.as_mut().and_then(|(_, members)| members.take_owner());
        let has_foreign_state = stored_owner.is_some_and(|owner| is_foreign(&owner, &identity));
        if has_foreign_state && snapshot.as_ref().is_none_or(|it| it.last.index <= applied.index) {
            return Err(FOREIGN_STATE);
        }
        let (sessions, applied_members) = check_state(stored, applied, &log_terms)?;
        hard_state.commit_index = hard_state.commit_index.max(applied.index);
        let mut snapshots = Snapshots::new(snapshot.clone());
        if let Some(newest) = snapshot {
            hard_state.commit_index = hard_state.commit_index.max(newest.last.index);
            if is_witness {
                // A witness has no state to load.
                applied = applied.max(newest.last);
            } else if newest.last.index > applied.index {
                snapshots.loads.request(newest);
            }
        }

        let owner = owner_text(&identity);
        let nonce = moment.random.rotate_left(16);
        let setup = Setup { promise_us: options.raft.promise_us(), zone: options.raft.zone };
        let mut peers = Peers::new(identity, nonce, setup, group, known_peers);
        peers.set_unassigned_addresses(&options.unassigned_addresses);

        let committed_at_start = hard_state.commit_index;
        let mut changes = Changes::new(moment.random.rotate_left(48), committed_at_start);
        // A new cluster has no previous program, and must reach the version of its first one.
        let is_new_cluster = log_terms.last().index.0 == 0
            && log_terms.membership().contains(node_id)
            && !replacement;
        changes.versions.is_held = options.holds_upgrades && !is_new_cluster;

        let replacement = replacement.then_some(incarnation);
        let restored = Restored { hard_state, trail: log_terms, replacement };
        let mut raft =
            Raft::new(raft_config(&options), restored, moment).map_err(StartError::Restart)?;
        raft.restore_lease_promise(lease_promise_us, moment.now);
        raft.step(moment, Input::AllowForRetransmissions, &mut Effects::new());

        let mut node = Self {
            steps: Steps::new(),
            lifecycle: Lifecycle::default(),
            peers,
            storage: Storage::new(group, &options, damaged, committed_at_start),
            replication: Replication::new(group),
            requests: Requests::new(&options, moment.random),
            changes,
            applier: Applier::new(applied, sessions, applied_members),
            snapshots,
            turns: Turns::new(&options.raft),
            comparer: Comparer::default(),
            replay_check: None,
            outcomes: Confirmer::default(),
            choices: Choices::default(),
            timekeeper: Timekeeper::default(),
            elections: Elections::default(),
            leadership: Leadership::default(),
            slow_apply: SlowApply::new(options.raft.election_timeout_us),
            sharing: Sharing::Alone,
            options,
            raft,
        };
        node.applier.owner = Some(owner.into());
        node.lifecycle.replaces_foreign_state = has_foreign_state;
        node.prepare_sole_bootstrap(moment.now);
        if node.options.is_cluster_closed {
            node.close_cluster();
        }
        Ok(node)
    }

    /// The first work of the node, in its first flush.
    pub(crate) fn begin(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        // No entries are handed to the log before it has reported its free space.
        actions.push(Action::Log(LogJob::Claim { bytes: 0 }));

        if self.storage.repair.is_repairing() {
            self.report_repair(actions);
        } else if self.lifecycle.listens_until.is_none() {
            self.step(moment, Input::Wake, actions);
        }
        self.advance_state_machine(actions);
    }
}

/// The node's own part of a state whose last entry is `applied`. Fails if that state does not belong to the log.
fn check_state(
    stored: Option<(Sessions, AppliedMembers)>,
    applied: Position,
    log_terms: &LogTerms,
) -> Result<(Sessions, AppliedMembers), StartError> {
    // The log cannot check a position before its base. The entries there are committed.
    let base = log_terms.base().index;
    if applied.index >= base && !log_terms.contains(applied) {
        return Err(StartError::Machine(
            "it has applied entries that the log does not contain: if the data directory is new, move the \
             files of the state machine away",
        ));
    }

    match stored {
        Some(decoded) => Ok(decoded),
        // Without the sessions, this member would apply other commands than the other members.
        None if applied.index > Index(0) => {
            Err(StartError::Machine("it has a state, but no sidecar"))
        }
        None => {
            Ok((Sessions::default(), AppliedMembers::of(log_terms.membership_at(base).clone())))
        }
    }
}

/// The configuration of the algorithm, with the values that follow from the node's options.
fn raft_config(options: &NodeOptions) -> Config {
    const RETAINED_FACTOR: u64 = 10;
    const CATCH_UP_ENTRIES_MIN: u64 = 10_000;

    let mut config = options.raft.clone();
    if options.readmit_lost_disks && config.promotion == Promotion::ByHand {
        config.promotion = Promotion::Readmitted;
    }

    // The entries that are kept for followers follow from `retained_entries`, so that one option determines the size
    // of the log.
    let derived = options.retained_entries.saturating_mul(RETAINED_FACTOR);
    config.catch_up_entries_max =
        config.catch_up_entries_max.min(derived.max(CATCH_UP_ENTRIES_MIN));
    config
}
