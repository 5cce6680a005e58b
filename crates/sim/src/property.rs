//! The checked properties, and how a check reports a violation.

use crate::stall::Stall;
use driftless_host::METADATA_GROUP;
use driftless_node::raft::GroupId;
use std::fmt;
use std::sync::{Arc, OnceLock};

/// A property that every simulation checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Property {
    /// At most one leader per term (§5.2).
    ElectionSafety,
    /// A leader never overwrites or deletes entries of its log (§5.3).
    LeaderAppendOnly,
    /// Logs that agree on an entry agree on everything before it (§5.3).
    LogMatching,
    /// A committed entry is in the log of every later leader (§5.4).
    LeaderCompleteness,
    /// All members apply the same commands in the same order (§5.4.3).
    StateMachineSafety,
    /// A committed entry is durable on a quorum.
    CommittedIsDurable,
    /// A log contains at most one uncommitted membership.
    OneMembershipOpen,
    /// Every member uses the newest membership in its log.
    MembershipInForce,
    /// A membership change that was reported as done is in effect, and no other change was
    /// made.
    ChangeIsDone,
    /// A member that lost durable data does not vote until the cluster has re-admitted it.
    NoAmnesia,
    /// While a leader holds a lease, there is no leader in a later term.
    OneLease,
    /// Term, vote and commit index never decrease.
    HardStateMonotonic,
    /// Only committed and locally durable entries are applied.
    AppliedIsDurable,
    /// Data that was acknowledged as durable survives a crash.
    DurableSurvives,
    /// A command is applied at most as often as it was requested, and never after a refusal.
    AppliedAtMostOnce,
    /// In a cluster with a witness, an acknowledged write is on the disk of every data member
    /// that is reachable.
    OnAllDataMembers,
    /// A cluster with a witness elects a leader and commits writes after the loss of any one
    /// member, if the others were reachable and up to date.
    SurvivesOneLoss,
    /// Votes do not wait for entries that do not fit on a full disk, unless the log is still empty.
    AppendsFit,
    /// Every request is answered exactly once.
    AnsweredOnce,
    /// A read includes everything that was committed before it was sent.
    ReadIsFresh,
    /// Client histories are linearizable.
    Linearizable,
    /// A healthy majority serves in time, and the whole cluster recovers after the last fault.
    Liveness,
    /// All members end in the same state.
    SameState,
    /// Every data directory verifies.
    LogVerifies,
    /// The workload's own check of the machine (see `Workload::examine`).
    Machine,
    /// Every member can start from its durable data.
    Starts,
    /// No panic.
    NoPanic,
}

/// A violated property.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Failure {
    /// The property.
    pub property: Property,
    /// The way in which [`Property::Liveness`] is violated. `None` for all other properties.
    pub stall: Option<Stall>,
    /// When, in virtual microseconds.
    pub at_us: u64,
    /// Details.
    pub detail: String,
}

impl Failure {
    /// A sentence that is the same for all failures of one kind. Shrinking keeps it, and a search sorts by it.
    pub fn kind(&self) -> String {
        match (self.stall, self.property) {
            (Some(stall), _) => stall.sentence().to_owned(),
            (None, Property::NoPanic) => format!("A panic says \"{}\"", wording(&self.detail)),
            (None, property) => format!("{property:?} is violated"),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} violated at {:.6} s: ", self.property, self.at_us as f64 / 1e6)?;
        if let Some(stall) = self.stall {
            write!(f, "{}: ", stall.sentence())?;
        }
        f.write_str(&self.detail)
    }
}

/// The first line of a message, with N for each number. The numbers of one panic change from run to run.
fn wording(message: &str) -> String {
    let line = message.lines().next().unwrap_or_default();
    let mut wording = String::new();
    let mut is_in_number = false;
    for character in line.chars() {
        if !character.is_ascii_digit() {
            wording.push(character);
        } else if !is_in_number {
            wording.push('N');
        }
        is_in_number = character.is_ascii_digit();
    }
    wording
}

/// A check inside a workload can only return a text, or panic. It names the violated property here first.
pub(crate) type Violated = Arc<OnceLock<Property>>;

/// The result of a check.
pub(crate) type Check = Result<(), Breach>;

/// Whether a condition holds. If not, the error says what the run waits for. It fails the run only after a deadline.
pub(crate) type Condition = Result<(), Breach>;

/// A [`Failure`] without its time.
#[derive(Debug)]
pub(crate) struct Breach {
    pub(crate) property: Property,
    pub(crate) stall: Option<Stall>,
    pub(crate) detail: String,
}

impl Breach {
    /// A violation of safety. Those of liveness come from [`Stall::because`].
    pub(crate) fn new(property: Property, detail: String) -> Self {
        assert_ne!(property, Property::Liveness, "a stall needs its kind");
        Self { property, stall: None, detail }
    }

    /// Adds text to the end of the details.
    pub(crate) fn followed_by(self, text: impl fmt::Display) -> Self {
        Self { detail: format!("{}{text}", self.detail), ..self }
    }

    /// Names the hosted group in which the property is violated.
    pub(crate) fn in_group(self, group: GroupId) -> Self {
        let detail = match group {
            METADATA_GROUP => format!("the metadata group: {}", self.detail),
            GroupId(id) => format!("group {id}: {}", self.detail),
        };
        Self { detail, ..self }
    }
}

impl Stall {
    /// A violation of this kind.
    pub(crate) fn because(self, why: impl fmt::Display) -> Breach {
        Breach { property: Property::Liveness, stall: Some(self), detail: why.to_string() }
    }

    /// Fails the run with this kind, unless the condition holds.
    pub(crate) fn unless(self, holds: bool, why: impl FnOnce() -> String) -> Result<(), Breach> {
        if holds { Ok(()) } else { Err(self.because(why())) }
    }
}

/// Fails with a property and a formatted reason unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $property:ident, $($reason:tt)+) => {
        if !$condition {
            return Err($crate::property::Breach::new(
                $crate::property::Property::$property,
                format!($($reason)+),
            ));
        }
    };
}
pub(crate) use ensure;
