//! The versions that the cluster has agreed on, and agreements on newer ones.
//!
//! While members run different versions of the program, they use only what all of them support.
//! Once every member (voter, learner or witness) has announced support for a newer version, the
//! leader writes an entry of kind `Versions`. From that entry on, all members use
//! the new version: see `Node::agreed_versions`, or `AppliedMembers::agreed` where entries are
//! applied. This is etcd's cluster version, extended to the application's state machine.
//!
//! A program that lacks an agreed version stops at that entry, so its state does not diverge. The other
//! members refuse it, with the reason.
//!
//! With the option `holds_upgrades`, the leader writes that entry only for the operator. A state machine with migrations
//! runs them first (`migration.rs`).
//!
//! A new cluster agrees on the protocol before its first command, among the initial members that have started
//! (`membership/handlers/bootstrap.rs`).

use crate::membership::ChangeContext;
use crate::membership::migration::{Migrator, OutcomeProgress};
use crate::port::{Action, Report, StopReason};
use crate::retry::HOUSEKEEPING_US;
use bytes::Bytes;
use driftless_codec::{Version, Versions};
use driftless_raft::{Index, NodeId, Role, Time};

/// If a proposed agreement is not applied within this time, it is proposed again.
const PROPOSE_RETRY_US: u64 = 10 * HOUSEKEEPING_US;

/// The versions that this member supports, and the state of the next agreement.
#[derive(Debug)]
pub(crate) struct VersionAgreement {
    supported: Versions,
    /// Whether this member leaves the agreement to the operator.
    pub(crate) is_held: bool,
    /// Whether the operator has just asked this leader for the next step of the upgrade.
    is_requested: bool,
    pub(crate) migrator: Migrator,
    /// Whether a newer agreement may be possible: a peer has announced its versions, or the
    /// leader or the members have changed.
    due: bool,
    retry_at: Time,
    /// The last agreement that was reported.
    reported: Versions,
    /// The commit index when this member started. Agreements up to there were reported before.
    committed_at_start: Index,
}

/// The next entry of an upgrade.
#[derive(Debug)]
pub(crate) enum UpgradeStep {
    Agree(Versions),
    Migrate(Bytes),
}

impl VersionAgreement {
    /// For a member whose state machine has only one version.
    pub(crate) fn new(committed_at_start: Index) -> Self {
        Self {
            supported: Versions { protocol: Version::NEWEST, machine: 0 },
            is_held: false,
            is_requested: false,
            migrator: Migrator::default(),
            due: true,
            retry_at: Time(0),
            reported: Versions::default(),
            committed_at_start,
        }
    }

    /// Whether there is no agreement to check or to propose again.
    pub(crate) fn is_idle(&self) -> bool {
        !self.due
    }

    /// A newer agreement may be possible.
    pub(crate) fn mark_due(&mut self) {
        self.due = true;
    }

    /// A step of the upgrade has been applied, so the next one need not wait.
    pub(crate) fn has_advanced(&mut self) {
        self.due = true;
        self.retry_at = Time(0);
    }

    /// The operator asks for the next step. The request ends with the next decision, so it never outlasts a rollback.
    pub(crate) fn request(&mut self) {
        self.due = true;
        self.is_requested = true;
    }

    pub(crate) fn supported(&self) -> Versions {
        self.supported
    }

    pub(crate) fn set_machine_version(&mut self, version: u32) {
        self.supported.machine = version;
    }

    /// Reports a new agreement. As leader, also returns the entry that must be proposed next.
    pub(crate) fn advance(
        &mut self,
        context: ChangeContext<'_>,
        outcomes: OutcomeProgress,
        actions: &mut Vec<Action>,
    ) -> Option<UpgradeStep> {
        let ChangeContext { now, raft, applier, .. } = context;
        let agreed = applier.members().agreed();
        if self.reported != agreed {
            self.reported = agreed;
            self.retry_at = Time(0);
            if applier.applied().index > self.committed_at_start {
                actions.push(Action::Report(Report::Agreed(agreed)));
            }
        }
        let is_requested = std::mem::take(&mut self.is_requested);
        if !self.due || raft.role() != Role::Leader {
            self.due = false;
            return None;
        }
        // Entries of an earlier leader, before the first one of this term, may contain an
        // agreement.
        let has_applied_own_term = applier.applied().term == raft.term();
        if !has_applied_own_term || self.retry_at > now || applier.is_migrating() {
            return None;
        }

        let migrated = Versions { machine: self.migrator.version(), ..agreed };
        let step = if self.migrates_first(agreed) && migrated.machine > agreed.machine {
            // No older program can open this state, so the agreement need not wait for an absent member.
            let is_supported =
                self.of_members(context).filter_map(|(_, it)| it).all(|it| it.covers(migrated));
            if is_supported && !self.migrator.is_confirmed(outcomes) {
                return None;
            }
            is_supported.then_some(UpgradeStep::Agree(migrated))
        } else if self.is_held && !is_requested {
            None
        } else {
            self.first_step(context, is_requested)
        };

        self.due = step.is_some();
        if self.due {
            self.retry_at = now.after(PROPOSE_RETRY_US);
        }
        step
    }

    /// The step that begins the upgrade to the versions that all members support, if they are newer.
    fn first_step(&self, context: ChangeContext<'_>, is_requested: bool) -> Option<UpgradeStep> {
        let agreed = context.applier.members().agreed();
        let common = self.supported_by_all(context)?.max(agreed);
        if common == agreed {
            None
        } else if !self.migrates_first(common) {
            Some(UpgradeStep::Agree(common))
        } else if common.protocol > agreed.protocol {
            Some(UpgradeStep::Agree(Versions { protocol: common.protocol, ..agreed }))
        } else {
            let mut others = self.of_members(context).filter(|(id, _)| *id != context.raft.id());
            let is_shared = others.all(|(id, _)| self.migrator.is_shared_by(id) == Some(true));
            self.migrator.next_attempt(is_requested).filter(|_| is_shared).map(UpgradeStep::Migrate)
        }
    }

    /// Before protocol 5, each member runs its own migration at the agreement.
    fn migrates_first(&self, versions: Versions) -> bool {
        self.migrator.digest.is_some() && versions.protocol >= Version::RELEASE_0_3
    }

    /// The newest versions that every member supports. `None` if a member is not connected.
    fn supported_by_all(&self, context: ChangeContext<'_>) -> Option<Versions> {
        let older = |common: Versions, (_, versions): (_, Option<_>)| Some(common.min(versions?));
        self.of_members(context).try_fold(self.supported, older)
    }

    /// The versions that each member supports, if it is connected. A member may occur twice.
    pub(crate) fn of_members(
        &self,
        ChangeContext { raft, applier, peers, .. }: ChangeContext<'_>,
    ) -> impl Iterator<Item = (NodeId, Option<Versions>)> {
        let members = raft.membership().iter().chain(applier.members().membership().iter());
        members.map(|id| {
            (id, if id == raft.id() { Some(self.supported) } else { peers.versions_of(id) })
        })
    }

    /// Stops this member if its program is too old for the agreed versions, because it would
    /// apply commands differently than the others. Returns whether it is too old.
    pub(crate) fn is_too_old(&self, agreed: Versions, actions: &mut Vec<Action>) -> bool {
        let supported = self.supported;
        let is_too_old = !supported.covers(agreed);
        if is_too_old {
            actions.push(Action::Stop(StopReason::OlderProgram { supported, agreed }));
        }
        is_too_old
    }
}
