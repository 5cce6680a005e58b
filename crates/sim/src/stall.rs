//! The kinds of failures of progress. Shrinking keeps the kind, and a search sorts its failures by it.

macro_rules! stalls {
    ($($name:ident: $sentence:literal,)*) => {
        /// A way in which a cluster violates [`Liveness`](crate::Property::Liveness).
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Stall {
            $(#[doc = $sentence] $name,)*
        }

        impl Stall {
            pub(crate) fn sentence(self) -> &'static str {
                match self {
                    $(Self::$name => $sentence,)*
                }
            }
        }
    };
}

stalls! {
    Majority: "A healthy majority does not serve in time",
    Promotion: "A learner is promoted while it is far behind",
    Service: "A group does not serve under lasting faults",
    Leaders: "The leader changes again and again",
    HandOver: "A leader hands over to a member that cannot lead",
    DeadQuorum: "A change has made a group depend on a dead member",
    Transfer: "A transfer of the leadership does not succeed",
    Change: "A change of members does not end",
    Address: "A change of address does not end",
    Move: "A move does not end",
    Readmission: "A re-admission does not end",
    Backup: "A backup does not succeed",
    Recovery: "The recovery of a group does not end",
    Procedure: "A procedure of the operator does not succeed",
    Agreement: "The members do not agree after the faults",
    Placement: "A host does not run its members",
    NewGroup: "A new group starts late",
    Client: "A client is not served after the faults",
    Stream: "A stream between a client and a host fails",
    Quiescence: "Idle groups do not quiesce",
    Resources: "Memory or disk space is not released",
    Verdict: "The verdict is not healthy after the faults",
    Failover: "A group elects no leader after the loss of a host",
    Balance: "The leaders do not spread over the hosts",
    Run: "The run does not end",
}
