//! Names of the first release, for programs that still use them.

use crate::plan::{Who, Wish};
use crate::report::Situation;

/// Keeps the former names of variants without fields as constants.
macro_rules! renamed_variants {
    ($enum:ident { $($former:ident => $name:ident,)* }) => {
        #[allow(non_upper_case_globals)]
        impl $enum {
            $(
                #[doc(hidden)]
                #[deprecated(note = "renamed")]
                pub const $former: Self = Self::$name;
            )*
        }
    };
}

renamed_variants!(Wish { Several => ReplaceVoters, });

renamed_variants!(Situation {
    WokeUpDeposed => ResumedDeposed,
    DamageNoticed => DamageDetected,
    Mended => EntriesRepaired,
    Rested => Quiesced,
    RoomClaimed => SpaceReserved,
    OtherLeases => DifferentLeases,
    LeaseRanOut => LeaseExpired,
    RoomMade => SpaceFreed,
    Refused => LostDiskRefused,
    VotesAgain => PromotedAgain,
    Cared => ReadmittedByOperator,
    ManyChanged => VotersReplaced,
    Moved => AddressChanged,
    CameElsewhere => RestartedAtNewAddress,
    Readdressed => AddressCommitted,
    TurnedAway => LostMemberRefused,
    GrownBack => VotersRestored,
    MembershipCut => MembershipTruncated,
    Left => RemovedMemberStopped,
    LastWish => FinalChange,
});

impl Wish {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `ChangeAddress`")]
    #[allow(non_snake_case)]
    pub const fn Move(target: Who) -> Self {
        Self::ChangeAddress(target)
    }
}

impl Situation {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `is_required`")]
    pub fn is_demanded(self) -> bool {
        self.is_required()
    }
}
