//! The conditions on which the protocol relies. The search removes each in turn, and must find a violation.

/// Declares the guards, and lists them for the search.
macro_rules! guards {
    ($($name:ident,)*) => {
        /// A condition. The line that checks it has the reason.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Guard { $($name,)* }

        #[cfg(test)]
        pub(crate) const ALL: &[Guard] = &[$(Guard::$name,)*];
    };
}

guards! {
    HandshakeOut,
    HandshakeIn,
    MajorityBeforeVote,
    MajorityBeforeJoin,
    VoteInSameHistory,
    OneVoteInTerm,
    CandidateIsUpToDate,
    MajorityOfVotes,
    AllVotesAfterEarlierRelease,
    JoinKnownHistory,
    JoinKeepsRestore,
    JoinLaterTerm,
    JoinKeepsCommitted,
    JoinWithEarlierFiles,
    RememberTerm,
    RememberLog,
    TranslateOnlyCommitted,
    AppendOnlyToSameLog,
    NoRollbackAfterEarlierRelease,
    NoDifferentEntry,
    NoRequestInPeriod,
    IgnoreRemovedMembers,
    LabelChangesClusterId,
}

#[cfg(test)]
thread_local!(pub(crate) static REMOVED: std::cell::Cell<Option<Guard>> = const { std::cell::Cell::new(None) });

impl Guard {
    /// Returns `condition`, unless a test has removed this guard.
    pub(crate) fn check(self, condition: bool) -> bool {
        condition || self.is_removed()
    }

    /// Whether a test has removed this guard. Always false in the server.
    #[cfg_attr(not(test), expect(clippy::unused_self, reason = "only tests remove guards"))]
    pub(crate) fn is_removed(self) -> bool {
        cfg_select! {
            test => REMOVED.get() == Some(self),
            _ => false,
        }
    }
}
