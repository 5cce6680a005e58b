//! During a dispute, a snapshot may replace the only right state. So the member first writes its own state to a file.

use driftless_raft::Index;

/// The stages of such a reception, in their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DisputedCopy {
    #[default]
    None,
    /// The sender has announced the dispute.
    Announced,
    /// The snapshot waits until the state is in a file.
    Waits,
    /// The state as of this entry is in a file, or did not fit.
    MayReplace(Index),
}

impl DisputedCopy {
    /// The sender of a snapshot knows of a dispute that concerns this member.
    pub(crate) fn announce(&mut self) {
        if *self == Self::None {
            *self = Self::Announced;
        }
    }

    /// A chunk has arrived. Returns whether it must wait until the state as of `applied` is in a file.
    pub(crate) fn delay_chunk(&mut self, applied: Index) -> bool {
        let may_replace = *self == Self::None || *self == Self::MayReplace(applied);
        if !may_replace {
            *self = Self::Waits;
        }
        !may_replace
    }

    pub(super) fn state_saved(&mut self, at: Index) {
        if *self != Self::None {
            *self = Self::MayReplace(at);
        }
    }
}
