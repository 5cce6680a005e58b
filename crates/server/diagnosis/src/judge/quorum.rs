//! Whether entries are committed, and which voters could form a quorum now.

use super::presence::{is_answered, is_broken};
use super::refusals::cannot_reconnect;
use super::{Case, list, majority};
use crate::{Cause, Contact, Facts, Member, Program, Service};
use driftless_node::health::{StateProblem, Voter, Voters};

/// An entry must be stored and committed by this sample of the leader's log, which is two or three seconds old.
const OVERDUE_SAMPLE: usize = 2;

/// A follower whose reports were lost this often in a row cannot exchange large messages with the leader.
const UNANSWERED_MAX: u32 = 2;

impl Case<'_> {
    /// Why no write can succeed.
    pub(super) fn outage(&self) -> Option<String> {
        let voters = || self.members.iter().filter(|member| member.votes);
        let (total, majority) = (voters().count(), majority(self.members));
        let running = voters().filter(|it| self.runs(it)).count();
        if running < majority {
            return self.division().or(Some(format!(
                "A majority needs {majority} of {total} voters, but only {running} can be reached."
            )));
        }
        let leader = self.leader().map(|(_, facts)| facts);
        let has_alarm = self.reporting().iter().any(|(_, facts)| facts.store.has_alarm);
        let reason = if !self.leader_known() {
            "No member leads."
        } else if voters().filter(|it| self.runs(it) && !is_stalled(it)).count() < majority {
            "No majority can write to its disks."
        } else if !self.has_majority() {
            "The leader reaches no majority."
        } else if spare(self.members, |it| self.is_reached(it)).is_none() {
            "The voters that the leader reaches are in too few zones."
        } else if leader.is_some_and(|it| it.refuses_writes || it.store.is_over_quota) {
            "Writes are refused for lack of space."
        } else if self.all_refuse_their_states() {
            "The data of the members differs, so they refuse requests."
        } else if has_alarm {
            "An alarm refuses writes."
        } else if leader.is_some_and(commits_nothing) {
            "No entry has been committed for seconds."
        } else {
            return None;
        };
        Some(reason.to_owned())
    }

    fn all_refuse_their_states(&self) -> bool {
        let mut with_data = self.members.iter().filter(|it| !it.is_witness && self.runs(it));
        with_data.all(|member| self.refuses_its_state(member))
    }

    fn refuses_its_state(&self, member: &Member) -> bool {
        self.state_problem(member).is_some_and(StateProblem::stops_service)
    }

    /// Whether a leader reaches a majority, which a change of the membership needs.
    pub(super) fn has_majority(&self) -> bool {
        let reached = self.members.iter().filter(|it| it.votes && self.is_reached(it));
        self.leader_known() && reached.count() >= majority(self.members)
    }

    /// Whether the leader exchanges messages with this member, as far as it reports that.
    fn is_reached(&self, member: &Member) -> bool {
        let Some((_, facts)) = self.leader() else { return self.runs(member) };
        let mut links = facts.links.iter();
        self.runs(member) && !links.any(|link| link.to == member.id && is_broken(facts, link))
    }

    /// Whether a member is known to be able to be part of a quorum now.
    pub(super) fn is_working(&self, member: &Member) -> bool {
        self.has_no_known_fault(member) && self.is_confirmed(member)
    }

    /// Whether there is a recent sign that a member leads or follows the leader. Another follower cannot give
    /// that sign: a member also answers its probes while it is cut off from the leader.
    fn is_confirmed(&self, member: &Member) -> bool {
        let mut of_leader = self.leader().into_iter().flat_map(|(_, facts)| &facts.links);
        match (of_leader.find(|link| link.to == member.id), member.fresh()) {
            (Some(link), _) => is_answered(link),
            (None, Some(own)) => self.follows_running_member(own),
            (None, None) => self.links_to(member).iter().any(|(_, facts, link)| {
                facts.leader.as_ref() == Some(&member.id) && is_answered(link)
            }),
        }
    }

    pub(super) fn has_no_known_fault(&self, member: &Member) -> bool {
        use Cause::{Behind, CutOff, Failing, FullDisk};
        // The unknown cause may be its link or its disk.
        let fails_writes = self.has(member, &[Failing])
            && member.fresh().is_some_and(|facts| facts.failing.contains(&Service::Writes));
        member.votes
            && !fails_writes
            && self.leader_known()
            && self.is_reached(member)
            && !self.has(member, &[CutOff, FullDisk, Behind])
            && !self.refuses_its_state(member)
            && !is_stalled(member)
            && self.lack(member).is_none()
    }

    /// The reason why a running member cannot follow the leader, as the rest of a sentence.
    pub(super) fn lack(&self, member: &Member) -> Option<&'static str> {
        let own = self.facts(member);
        if own.is_some_and(|facts| facts.is_starting) {
            return Some("has started, but does not serve yet");
        }
        // etcd reports no links.
        if self.program(member) == Some(Program::Etcd) && own.is_none_or(|it| it.leader.is_none()) {
            return Some("is not known to follow the leader of etcd");
        }
        let (_, leader) = self.leader()?;
        let link = leader.links.iter().find(|link| link.to == member.id)?;
        if link.contact != Contact::Connected && link.heard_ms.is_none() {
            return Some("has not answered the leader yet");
        }
        let overdue = leader.log.last_before.get(OVERDUE_SAMPLE);
        if link.stored.zip(overdue).is_some_and(|(stored, overdue)| stored < *overdue) {
            return Some("has not stored the entries of the last seconds");
        }
        let is_unanswered = own.is_some_and(|facts| facts.unanswered >= UNANSWERED_MAX);
        is_unanswered.then_some("gets no answers from the leader")
    }
}

fn is_stalled(member: &Member) -> bool {
    member.fresh().is_some_and(|facts| facts.disk.is_stalled)
}

/// Whether entries wait, and none was committed meanwhile.
fn commits_nothing(leader: &Facts) -> bool {
    let log = &leader.log;
    log.committed_before.get(OVERDUE_SAMPLE) == Some(&log.committed)
        && log.last_before.get(OVERDUE_SAMPLE).is_some_and(|last| *last > log.committed)
}

/// The voters, by their places in `members`.
fn voters(members: &[Member]) -> Voters<usize, &String> {
    let mut voters = Voters { all: Vec::new(), commit_zones_min: 0 };
    for (id, member) in members.iter().enumerate().filter(|(_, it)| it.votes) {
        let facts = member.facts.as_ref();
        let zone = facts.and_then(|facts| facts.zone.as_ref());
        voters.all.push(Voter { id, is_witness: member.is_witness, zone });
        let commit_zones = facts.map_or(0, |facts| facts.commit_zones as usize);
        voters.commit_zones_min = voters.commit_zones_min.max(commit_zones);
    }
    voters
}

/// How many of the voters that count may fail before they are no quorum. `None` if they are none now.
pub(super) fn spare(members: &[Member], counts: impl Fn(&Member) -> bool) -> Option<usize> {
    voters(members).spare(|place| counts(&members[*place]))
}

/// Why a member must not stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The reason, as a clause.
    pub reason: String,
    /// Whether that holds even if all other members work.
    pub is_final: bool,
}

/// Whether the cluster still has a quorum after `member` stops, and would accept it again. `members` must have been
/// [judged](crate::judge).
pub fn may_stop(members: &[Member], member: &Member) -> Result<(), Refusal> {
    if cannot_reconnect(members, member) {
        let reason = "it could not connect to the others again".to_owned();
        return Err(Refusal { reason, is_final: false });
    }

    let is_other = |it: &Member| it.id != member.id;
    let place = members.iter().take_while(|it| is_other(it)).count();
    let voters = voters(members);
    if voters.may_stop(&place, |other| members[*other].is_working) {
        return Ok(());
    }
    let is_final = !voters.may_stop(&place, |_| true);
    let reason = if is_final {
        "every quorum of this cluster includes it".to_owned()
    } else {
        let missing = members.iter().filter(|it| it.votes && is_other(it) && !it.is_working);
        format!("the others have no quorum without {}", list(missing.map(Member::label)))
    };
    Err(Refusal { reason, is_final })
}
