//! The allowances: all exceptions to the simulator's [checks of progress](crate::progress).
//!
//! A check that makes an exception names it with `Cluster::allow`, so that a search can count the runs that have
//! needed it. The tables of `docs/contributors/simulation.md` are generated from this list.

use std::cell::Cell;

/// The kind of an [`Allowance`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AllowanceKind {
    /// It holds for all runs, also for those with default options.
    Limit,
    /// It needs other options than the default ones, or faults far beyond those for which these are meant.
    Extreme,
    /// It is a known failure, which has a fixed scenario in the tests.
    OpenFailure,
}

macro_rules! allowances {
    ($($name:ident: $kind:ident, $one_in:expr, $statement:literal, $reason:literal;)*) => {
        /// An exception to the progress that a run owes. There is none for the safety of data.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum Allowance {
            $(#[doc = $statement] $name,)*
        }

        impl Allowance {
            /// All of them, in the order of the report.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// The kind of this allowance.
            pub fn kind(self) -> AllowanceKind {
                match self { $(Self::$name => AllowanceKind::$kind,)* }
            }

            /// Its highest rate, as one in so many runs. An allowance has one if it forgives a missed deadline.
            pub fn one_in(self) -> Option<u64> {
                match self { $(Self::$name => $one_in,)* }
            }

            /// The statement of this allowance, in one sentence.
            pub fn statement(self) -> &'static str {
                match self { $(Self::$name => $statement,)* }
            }

            /// The reason for this allowance.
            pub fn reason(self) -> &'static str {
                match self { $(Self::$name => $reason,)* }
            }
        }
    };
}

allowances! {
    CutOffFromLeader: Limit, None,
        "If a voter is cut off from the leader, other members serve for it.",
        "Members forward requests only to the leader itself.";
    OvertakenMajority: Limit, None,
        "If a change of members leaves the healthy members without a quorum, one more is healed, and the deadline \
         begins again.",
        "A change, a promotion or a move may have been under way when they were chosen.";
    WitnessAhead: Limit, None,
        "If a healthy witness gets newer entries than each healthy data voter, one more member is healed, and the \
         deadline begins again.",
        "A failing leader may still reach the witness alone. The witness then refuses its vote, and cannot lead.";
    ZoneCuts: Limit, None,
        "With zones, a lasting cut affects all links of a member.",
        "A leader that is cut off from a required zone cannot tell that from the loss of the zone, and must stay.";
    ClientDetours: Limit, None,
        "A typed client gets more time for its detours.",
        "It may spend two seconds at each process that is no member or has a full disk. It doubles its wait while \
         there is no quorum, so it also gets the length of that time.";
    NoAddress: Limit, None,
        "A typed client need not be served until it has the address of a healthy voter.",
        "No member that it knows can name one. The simulator then gives it new addresses.";
    OwnChange: Limit, None,
        "The promotions of a hosted group are not checked after the application has changed its members.",
        "Only a move waits until a learner has applied its own addition.";
    ChangedState: Limit, None,
        "A run in which the state of a member was changed has no lasting faults, and need not survive a loss beside a witness.",
        "A diverged member must not serve. Only separate tests change states.";

    NoLastingFaults: Extreme, None,
        "A run with random options may have no lasting faults.",
        "Without pre-vote or check-quorum, a member behind a broken link may depose each leader. Zones are left to \
         the healthy majority, and witnesses have their own check. A third of the other runs goes straight from the \
         random faults to the last checks.";
    NoQuorum: Extreme, None,
        "A group need not serve while its working members cannot elect a leader.",
        "A full disk stores no entry, and a slow link can exceed the election timeout. A witness or a removed voter \
         with a newer log refuses its vote. A member whose host has restarted or lost its disk may not run yet.";
    OpenChange: Extreme, None,
        "A group need not survive a change of members while an earlier change or move is open.",
        "The earlier change may have been forced, or accepted just before a member died.";
    UnknownHost: Extreme, None,
        "A restarted host need not start its members, unless it and another working host are initial hosts with \
         their first disks.",
        "Only another host that knows it can tell its disk from an old copy.";
    NeedsFailedMember: Extreme, None,
        "An operation need not end if it needs a member that does not work.",
        "It needs its target, its leader, and the leader of the metadata group. A move also needs each new host, \
         and a majority of the target hosts. A change of address waits for each member that has moved without an \
         announcement, because neither would know the address of the other.";
    SlowElection: Extreme, None,
        "A transfer need not succeed if its target or its quorum needs a slow disk.",
        "A member with a slow disk avoids leading. If the election needs its vote, another candidate can win first.";
    NoBetterSuccessor: Extreme, None,
        "A leader may hand over to a full member if its own disk is slow or no quorum has space, and to any member \
         if it does not work.",
        "There may be no better successor.";
    LongStall: Extreme, None,
        "The count of leader changes restarts if packet loss stalls a connection for an election timeout.",
        "A follower cannot distinguish such a stall from a failed leader.";
    SlowDigests: Extreme, None,
        "A host may miss its comparisons while a sync can take longer than their interval of 3 s.",
        "A simulated digest takes as long as a sync, so the report of the absence is true.";
    ShortSessions: Extreme, None,
        "A typed command may fail if sessions last one second between distant members, or if only four are kept.",
        "Its session can end before the command is committed.";
    LargeCommands: Extreme, None,
        "With a typed state machine, the time until two members continue beside a lost third is not limited.",
        "That check of witnesses runs on narrow links, where the time depends on the commands of the application.";
    SlowDisksAndLinks: Extreme, Some(500),
        "Hosts need not serve while a sync outlasts the election timeout, and links lose packets or are as slow.",
        "An election and its first commit then take many timeouts, and each stalled connection can end the term. \
         A member whose round trip exceeds the timeout can also win each election, and step down before any answer.";
    SlowDiskBesideFailure: Extreme, Some(1_000),
        "Leaders may change often while a sync outlasts the election timeout, and another member has failed.",
        "If the quorum needs the slow disk, each leader hopes that the others could commit with the silent or full \
         voter, and steps down. The group must still serve between the elections.";
    TinyWindow: Extreme, Some(500),
        "Hosts whose window is one message of 100 bytes need not serve over lossy or distant links, even after the \
         faults.",
        "Such a window carries a few entries per second. Requests time out behind the backlog, and their retries \
         keep it full. The default window has 256 messages.";

    MissedPromotion: OpenFailure, Some(5_000),
        "A group can need a recovery if its leader fails before a re-admitted member has stored its promotion.",
        "A member with a new disk has forgotten its votes, so it votes only once it has that entry. The other \
         members may already need its vote, for example if the leader has lost its disk.";
}

impl Allowance {
    /// Whether `uses` in `runs` exceed its highest rate. A single use never does.
    pub(crate) fn is_exceeded_by(self, uses: u64, runs: u64) -> bool {
        self.one_in().is_some_and(|one_in| uses > 1 + runs / one_in)
    }
}

/// The allowances that one run has used. Checks only read the cluster, so they add to it through a shared reference.
#[derive(Default)]
pub(crate) struct UsedAllowances([Cell<bool>; Allowance::ALL.len()]);

impl UsedAllowances {
    pub(crate) fn add(&self, allowance: Allowance) {
        self.0[allowance as usize].set(true);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Allowance> {
        Allowance::ALL.iter().copied().filter(|allowance| self.0[*allowance as usize].get())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_use_never_exceeds_a_rate_and_frequent_uses_do() {
        for &allowance in Allowance::ALL {
            assert!(!allowance.is_exceeded_by(1, 1));
            let Some(one_in) = allowance.one_in() else {
                assert_ne!(allowance.kind(), AllowanceKind::OpenFailure);
                continue;
            };
            assert!(allowance.is_exceeded_by(2, one_in - 1));
            assert!(!allowance.is_exceeded_by(11, 10 * one_in));
            assert!(allowance.is_exceeded_by(12, 10 * one_in));
        }
    }
}
