//! The versions that the group has agreed on, and agreements on newer ones.
//!
//! While members run different versions of the program, they use only what all of them support.
//! Once every member (voter, learner or witness) has announced support for a newer version, the
//! leader writes an entry of kind [`Versions`](EntryKind). From that entry on, all members use
//! the new version: see [`Node::agreed_version`], or [`AppliedMembers::agreed`] where entries are
//! applied. This is etcd's cluster version, extended to the application's state machine.
//!
//! A program of the first release cannot store that entry, and therefore no entry after it. So
//! its state does not diverge, whenever it is started. The other members refuse it, with the
//! reason.
//!
//! [`AppliedMembers::agreed`]: crate::apply::applied_members::AppliedMembers::agreed

use crate::node::{HOUSEKEEPING_US, Node};
use crate::port::{Action, Report, StopReason, VersionStatus};
use driftless_codec::{EntryKind, Version, Versions};
use driftless_raft::{Index, Moment, NodeId, Role, Time};

/// If a proposed agreement is not applied within this time, it is proposed again.
const PROPOSE_RETRY_US: u64 = 10 * HOUSEKEEPING_US;

/// The versions that this member supports, and the state of the next agreement.
#[derive(Debug)]
pub(crate) struct VersionAgreement {
    supported: Versions,
    /// Whether a newer agreement may be possible: a peer has announced its versions, or the
    /// leader or the members have changed.
    pub(crate) due: bool,
    retry_at: Time,
    /// The last agreement that was reported.
    reported: Versions,
    /// The commit index when this member started. Agreements up to there were reported before.
    committed_at_start: Index,
}

impl VersionAgreement {
    /// For a member whose state machine has only one version.
    pub(crate) fn new(committed_at_start: Index) -> Self {
        Self {
            supported: Versions { protocol: Version::NEWEST, machine: 0 },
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
}

impl Node {
    /// Sets the newest version that the state machine supports. The default is 0. To be called
    /// before the first event.
    pub fn set_machine_version(&mut self, version: u32) {
        self.versions.supported.machine = version;
        self.links.machine_version = version;
    }

    /// The version that all members support and use, as of the last entry that this member has
    /// applied.
    ///
    /// All members must handle an entry in the same way. Where entries are applied, this is
    /// decided by the version as of that entry.
    pub fn agreed_version(&self) -> Version {
        self.agreed_versions().protocol
    }

    /// The same, with the version of the state machine.
    pub fn agreed_versions(&self) -> Versions {
        self.applied_members.agreed()
    }

    /// The agreed versions, and the newest ones that this member supports.
    pub fn version_status(&self) -> VersionStatus {
        VersionStatus { agreed: self.agreed_versions(), supported: self.versions.supported }
    }

    /// Reports a new agreement. As leader, also proposes the versions that all members support,
    /// if they are newer.
    pub(crate) fn agree_on_versions(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let agreed = self.agreed_versions();
        if self.versions.reported != agreed {
            self.versions.reported = agreed;
            if self.applier.applied.index > self.versions.committed_at_start {
                actions.push(Action::Report(Report::Agreed(agreed)));
            }
        }
        if !self.versions.due || self.raft.role() != Role::Leader {
            self.versions.due = false;
            return;
        }
        // Entries of an earlier leader, before the first one of this term, may contain an
        // agreement.
        let has_applied_own_term = self.applier.applied.term == self.raft.term();
        if !has_applied_own_term || self.versions.retry_at > moment.now {
            return;
        }
        let common = self.supported_by_all().unwrap_or_default().max(agreed);
        self.versions.due = common != agreed;
        if self.versions.due {
            self.versions.retry_at = moment.now.after(PROPOSE_RETRY_US);
            self.propose_own(moment, EntryKind::Versions, &[common.encode()], actions);
        }
    }

    /// The newest versions that every member supports. `None` if a member is not connected.
    fn supported_by_all(&self) -> Option<Versions> {
        let me = self.raft.id();
        let (in_force, applied) = (self.raft.membership(), self.applied_members.membership());
        let mut others = in_force.iter().chain(applied.iter()).filter(|id| *id != me);
        let older = |common: Versions, id: NodeId| Some(common.min(self.links.versions_of(id)?));
        others.try_fold(self.versions.supported, older)
    }

    /// Stops this member if its program is too old for the agreed versions, because it would
    /// apply commands differently than the others. Returns whether it is too old.
    pub(crate) fn is_too_old(&self, actions: &mut Vec<Action>) -> bool {
        let (supported, agreed) = (self.versions.supported, self.agreed_versions());
        let is_too_old = !supported.covers(agreed);
        if is_too_old {
            actions.push(Action::Stop(StopReason::OlderProgram { supported, agreed }));
        }
        is_too_old
    }
}
