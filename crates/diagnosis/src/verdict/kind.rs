//! The kinds of problem, and their form in the released [`Problem`].
//!
//! [`Cause`] and `Problem` are exhaustive. So a problem of a later kind has [`Cause::Unknown`], and the anchor of its
//! link names the kind. Only this module writes and reads that form.

use super::{Cause, MANUAL, Problem};

/// The kind of a problem. Unlike [`Cause`], this type can grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProblemKind {
    /// The released type has a name for the kind. Here, `Unknown` means only that a later version has reported it.
    Released(Cause),
    /// A member waits with the data of etcd.
    Waiting,
    /// A member runs etcd, which has no majority.
    RunsEtcd,
    /// A member runs Driftless, but a majority runs etcd.
    BesideEtcd,
    /// A member applies the log, but takes no part in the comparisons.
    NotCompared,
}

impl ProblemKind {
    /// All kinds that [`Cause`] does not have.
    const LATER: [Self; 4] = [Self::Waiting, Self::RunsEtcd, Self::BesideEtcd, Self::NotCompared];

    /// Returns the kind of a problem in a verdict.
    pub fn of(problem: &Problem) -> Self {
        let later = Self::LATER.into_iter().find(|kind| kind.name() == problem.name());
        later.unwrap_or(Self::Released(problem.cause))
    }

    /// Whether the member runs, but not as a part of the cluster that is judged.
    pub fn is_apart(self) -> bool {
        self.is_migration() || self == Self::Released(Cause::OtherCluster)
    }

    /// Whether the member is on the other side of a migration or a rollback.
    pub(crate) fn is_migration(self) -> bool {
        matches!(self, Self::Waiting | Self::RunsEtcd | Self::BesideEtcd)
    }

    /// Whether this kind is one of `causes`.
    pub(crate) fn is_among(self, causes: &[Cause]) -> bool {
        matches!(self, Self::Released(cause) if causes.contains(&cause))
    }

    /// Returns the name in JSON and in metrics, which is also the anchor of a section in the [`MANUAL`].
    fn name(self) -> &'static str {
        match self {
            Self::Released(cause) => cause.name(),
            Self::Waiting => "waiting",
            Self::RunsEtcd => "runs-etcd",
            Self::BesideEtcd => "beside-etcd",
            Self::NotCompared => "not-compared",
        }
    }
}

/// The form in which `Store::differing` lists a member that is not compared. The released type cannot gain a field.
pub fn not_compared(id: &str) -> String {
    format!("{id}?")
}

impl From<Cause> for ProblemKind {
    fn from(cause: Cause) -> Self {
        Self::Released(cause)
    }
}

impl Problem {
    pub(crate) fn new(
        kind: impl Into<ProblemKind>,
        member: Option<&str>,
        text: String,
        remedy: String,
    ) -> Self {
        let kind = kind.into();
        let cause = match kind {
            ProblemKind::Released(cause) => cause,
            _ => Cause::Unknown,
        };
        let link = format!("{MANUAL}#{}", kind.name());
        Self { cause, member: member.map(str::to_owned), text, remedy, link }
    }

    /// Returns the name of its kind in JSON and in metrics, even if only a later version knows that kind.
    pub fn name(&self) -> &str {
        match (self.cause, self.link.split_once('#')) {
            (Cause::Unknown, Some((_, anchor))) => anchor,
            (cause, _) => cause.name(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_keeps_its_kind_in_json() {
        for kind in ProblemKind::LATER.into_iter().chain([Cause::Down.into()]) {
            let problem = Problem::new(kind, None, String::new(), String::new());
            let json = serde_json::to_value(problem).unwrap();
            assert_eq!(json["cause"], kind.name());
            assert_eq!(ProblemKind::of(&serde_json::from_value(json).unwrap()), kind);
        }
    }
}
