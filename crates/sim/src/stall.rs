//! The kinds of failures of progress. Shrinking keeps the kind, and a search sorts its failures by it.
//!
//! The description of a [`Failure`] begins with the sentence of its kind.

use crate::property::{Breach, Failure, Property};
use std::fmt::Display;

macro_rules! stalls {
    ($($name:ident: $sentence:literal,)*) => {
        /// A way in which a cluster violates [`Property::Liveness`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Stall {
            $(#[doc = $sentence] $name,)*
        }

        impl Stall {
            const ALL: &[Self] = &[$(Self::$name),*];

            fn sentence(self) -> &'static str {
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
    DistantWinner: "A member behind slow links wins each election against slow disks",
    TinyWindow: "A host with a tiny window does not catch up under packet loss",
    Backlog: "Retries keep a tiny window to distant hosts full",
    ShortTerms: "Two hosts with slow disks keep no leader under packet loss",
    MissedPromotion: "A re-admitted member misses its promotion while another disk is lost",
    WrongGuess: "Leaders step down in vain beside a failed voter and a slow disk",
    HungLeaderAgain: "A typed client returns to a hung leader from another hung member",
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

impl Stall {
    /// The description of a failure of this kind.
    pub(crate) fn because(self, why: impl Display) -> String {
        format!("{}: {why}", self.sentence())
    }

    /// Fails the run with this kind, unless the condition holds.
    pub(crate) fn unless(self, holds: bool, why: impl FnOnce() -> String) -> Result<(), Breach> {
        if holds { Ok(()) } else { Err(Breach(Property::Liveness, self.because(why()))) }
    }
}

/// A sentence that is the same for all failures of one kind.
pub fn failure_kind(failure: &Failure) -> String {
    let mut sentences = Stall::ALL.iter().map(|stall| stall.sentence());
    match (failure.property, sentences.find(|sentence| failure.detail.contains(sentence))) {
        (Property::Liveness, Some(sentence)) => sentence.to_owned(),
        (Property::NoPanic, _) => format!("A panic says \"{}\"", wording(&failure.detail)),
        (property, _) => format!("{property:?} is violated"),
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
