//! Members that are not on the side that is judged: etcd if it has a majority, and otherwise Driftless.
//!
//! Such a member has one problem, which says what it runs. For the other rules it does not run.

use super::{Case, majority};
use crate::{Cause, Facts, Member, Program};

/// Whether these are the facts of a member that waits. Its program may not be known.
fn is_waiting(facts: &Facts) -> bool {
    facts.is_starting && facts.started_ms == 0 && facts.heartbeat_ms == 0
}

impl Case<'_> {
    pub(super) fn program(&self, member: &Member) -> Option<Program> {
        let reported = |it| if is_waiting(it) { Program::Waiting } else { Program::Driftless };
        let found = self.programs.get(&member.id).copied();
        found.filter(|it| *it != Program::Unknown).or(member.fresh().map(reported)).or(found)
    }

    /// The recent facts of a member, unless they are from before it was handed back. etcd reports no version.
    pub(super) fn facts<'m>(&self, member: &'m Member) -> Option<&'m Facts> {
        let is_etcd = self.program(member) == Some(Program::Etcd);
        member.fresh().filter(|facts| !is_etcd || facts.version.is_empty())
    }

    fn voters_with(&self, program: Program) -> usize {
        self.members.iter().filter(|it| it.votes && self.program(it) == Some(program)).count()
    }

    fn any_has(&self, programs: [Program; 2]) -> bool {
        self.members.iter().filter_map(|it| self.program(it)).any(|it| programs.contains(&it))
    }

    /// Whether a migration or a rollback may be in progress. Members are then stopped on purpose.
    pub(super) fn may_be_migrating(&self) -> bool {
        self.any_has([Program::Etcd, Program::Waiting])
    }

    /// Whether the verdict is about etcd.
    pub(super) fn is_etcd(&self) -> bool {
        let voters = self.voters_with(Program::Etcd);
        voters >= majority(self.members)
            || voters > 0 && !self.any_has([Program::Driftless, Program::Waiting])
    }

    pub(super) fn sides(&mut self) {
        let is_etcd = self.is_etcd();
        for member in self.members {
            let (kind, text, remedy) = match self.program(member) {
                Some(Program::Waiting) if is_etcd => (
                    Cause::Waiting,
                    "is migrated, and waits until a majority is. It does not vote meanwhile",
                    "Its server log says what it waits for. If it names no obstacle, migrate the next \
                     member.",
                ),
                Some(Program::Waiting) => (
                    Cause::Waiting,
                    "is migrated, but still waits with the data of etcd",
                    "Its server log says what it waits for.",
                ),
                Some(Program::Etcd) if !is_etcd => (
                    Cause::RunsEtcd,
                    "runs etcd: it is not migrated yet, or was handed back",
                    "To migrate it, start Driftless there. To roll back instead, run `driftless \
                     hand-back DIR` on the members that run Driftless, one at a time.",
                ),
                Some(Program::Driftless) if is_etcd => (
                    Cause::BesideEtcd,
                    "runs Driftless, but a majority of the voters runs etcd",
                    "To roll it back, stop it, run `driftless hand-back DIR`, and start etcd there.",
                ),
                Some(Program::OtherCluster) => {
                    let name = member.label();
                    let text =
                        format!("A member of another cluster answers at the address of {name}.");
                    let remedy = "The two clusters have separate histories, and both keep their data. \
                                  If this cluster has lost its disks and begun again, that member has the \
                                  earlier history, so do not wipe it. Otherwise, check its peer URL, \
                                  its --data-dir and its --initial-cluster.";
                    self.add(Cause::OtherCluster, Some(member), text, remedy);
                    continue;
                }
                _ => continue,
            };
            self.add(kind, Some(member), format!("{} {text}.", member.label()), remedy);
        }
    }

    pub(super) fn has_sides(&self) -> bool {
        self.findings.iter().any(|it| it.cause.is_migration())
    }

    /// How the voters are divided, for a cluster in which neither side has a majority.
    pub(super) fn division(&self) -> Option<String> {
        let [etcd, ours] = [Program::Etcd, Program::Driftless].map(|it| self.voters_with(it));
        let needed = majority(self.members);
        let waits = self.voters_with(Program::Waiting) > 0;
        let waiting = if waits { " A member that waits counts for neither." } else { "" };
        (self.has_sides() && etcd.max(ours) < needed).then(|| {
            format!(
                "A majority needs {needed} voters, but etcd has {etcd} and Driftless has {ours}.{waiting}"
            )
        })
    }

    /// The summary if a majority runs one program, but the observer is on the other side and has no facts of it.
    pub(super) fn unseen_majority(&self) -> Option<String> {
        let (program, name) = if self.is_etcd() {
            (Program::Etcd, "etcd")
        } else {
            (Program::Driftless, "Driftless")
        };
        let is_unseen = self.has_sides()
            && self.voters_with(program) >= majority(self.members)
            && self.reporting().is_empty();
        is_unseen.then(|| format!("A majority runs {name}. Whether it serves is not known here."))
    }
}
