//! Derives the verdict from the facts.
//!
//! The state and the failures that are survived follow from outcomes: whether entries are committed, and
//! which voters store them (`quorum.rs`), and whether clients are served (`symptoms.rs`). The other rules
//! explain those. One fault has many symptoms: a slow disk makes its member lag, and requests slow. So the
//! rules are tried in order, and a symptom is reported only if nothing before explains it.

#[cfg(test)]
mod model_tests;
mod presence;
mod quorum;
mod refusals;
mod resources;
mod restarts;
mod sides;
mod symptoms;
#[cfg(test)]
mod tests;
mod upkeep;

pub use quorum::{Refusal, may_stop};

use crate::{Cause, Facts, Link, Member, Problem, Programs, State, Verdict};

/// Facts are exchanged each second, and pass through the leader. Older ones are not used.
const FRESH_MS: u64 = 3_500;

/// The verdict for these members. Also sets their `is_working`, `lag` and `last_contact_ms`.
/// `programs` has what the observer knows of the program at each member's address.
pub fn judge(members: &mut [Member], programs: &Programs) -> Verdict {
    let mut case = Case { members, programs, findings: Vec::new() };
    case.sides();
    case.differing();
    case.absent();
    case.cut_off();
    case.advise_on_loss();
    case.disks();
    case.store();
    case.connections();
    case.cores();
    case.behind();
    case.network();
    case.overload();
    case.failing();
    case.unstable();
    case.certificates();
    case.refused_certificates();
    case.versions();
    let verdict = case.verdict();
    let derive = |member| (case.is_working(member), case.distance(member));
    let derived: Vec<_> = case.members.iter().map(derive).collect();
    for (member, derived) in members.iter_mut().zip(derived) {
        (member.is_working, (member.lag, member.last_contact_ms)) = derived;
    }
    verdict
}

/// The members, and what was found so far.
struct Case<'a> {
    members: &'a [Member],
    programs: &'a Programs,
    findings: Vec<Finding<'a>>,
}

struct Finding<'a> {
    cause: Cause,
    member: Option<&'a Member>,
    text: String,
    remedy: String,
}

impl Member {
    /// Its name, or its ID if it has none.
    fn label(&self) -> &str {
        if self.name.is_empty() { &self.id } else { &self.name }
    }

    /// Its facts, unless they are old.
    pub fn fresh(&self) -> Option<&Facts> {
        self.facts.as_ref().filter(|facts| facts.age_ms <= FRESH_MS)
    }
}

impl<'a> Case<'a> {
    fn add(&mut self, cause: Cause, member: Option<&'a Member>, text: String, remedy: &str) {
        self.findings.push(Finding { cause, member, text, remedy: remedy.to_owned() });
    }

    /// The kinds of problem that were found for the member.
    fn causes_of(&self, member: &Member) -> impl Iterator<Item = &Cause> {
        let is_its = |it: &&Finding<'_>| it.member.is_some_and(|found| found.id == member.id);
        self.findings.iter().filter(is_its).map(|it| &it.cause)
    }

    /// Whether one of these causes was found for the member.
    fn has(&self, member: &Member, causes: &[Cause]) -> bool {
        self.causes_of(member).any(|cause| causes.contains(cause))
    }

    /// Whether it runs, on the side that is judged.
    fn runs(&self, member: &Member) -> bool {
        !self.has(member, &[Cause::Down, Cause::Hung])
            && !self.causes_of(member).any(Cause::is_apart)
    }

    /// The members that run and have reported recently.
    fn reporting(&self) -> Vec<(&'a Member, &'a Facts)> {
        let running = self.members.iter().filter(|member| self.runs(member));
        running.filter_map(|member| Some((member, self.facts(member)?))).collect()
    }

    /// The member that says that it leads, in the latest term that any member knows.
    fn leader(&self) -> Option<(&'a Member, &'a Facts)> {
        let leaders = self.reporting().into_iter().filter(|(_, facts)| facts.role == "leader");
        leaders.max_by_key(|(_, facts)| facts.term)
    }

    /// Whether a member that runs is taken for the leader. It may report no facts.
    fn leader_known(&self) -> bool {
        self.reporting().iter().any(|(_, facts)| self.follows_running_member(facts))
    }

    fn follows_running_member(&self, facts: &Facts) -> bool {
        self.members.iter().any(|it| facts.leader.as_ref() == Some(&it.id) && self.runs(it))
    }

    /// The links to a member, as the other members have reported them recently.
    fn links_to(&self, to: &Member) -> Vec<(&'a Member, &'a Facts, &'a Link)> {
        let link = |(from, facts): (&'a Member, &'a Facts)| {
            Some((from, facts, facts.links.iter().find(|link| link.to == to.id)?))
        };
        self.reporting().into_iter().filter_map(link).collect()
    }

    /// The lag of a member, and the time since the last contact with it.
    fn distance(&self, member: &Member) -> (Option<u64>, Option<u64>) {
        let leader = self.leader();
        let leads = leader.is_some_and(|(leader, _)| leader.id == member.id);
        let links = self.links_to(member).into_iter();
        let heard = links
            .filter(|(from, ..)| leader.is_none_or(|(leader, _)| leader.id == from.id))
            .filter_map(|(.., link)| link.heard_ms);
        let lag = member.facts.as_ref().and_then(|facts| {
            let (_, of_leader) = leader?;
            // Entries that were committed after its report are no lag, unless it has stopped reporting.
            let is_older = self.runs(member) && facts.age_ms > of_leader.age_ms + 100;
            let committed = match member.fresh() {
                Some(_) if is_older => committed_before(of_leader, facts.age_ms - of_leader.age_ms)
                    .unwrap_or(0)
                    .max(facts.log.committed),
                _ => of_leader.log.committed,
            };
            Some(committed.saturating_sub(facts.log.applied))
        });
        let has_other_log = self.causes_of(member).any(Cause::is_apart);
        (lag.filter(|_| !member.is_witness && !has_other_log), heard.min().filter(|_| !leads))
    }

    fn verdict(&mut self) -> Verdict {
        let voters = || self.members.iter().filter(|member| member.votes);
        let (total, working) =
            (voters().count(), voters().filter(|it| self.is_working(it)).count());
        let survives = quorum::spare(self.members, |it| self.is_working(it)).unwrap_or(0);
        let unknown = voters().filter(|it| self.has_no_known_fault(it) && !self.is_working(it));
        let unknown = list(unknown.map(Member::label));
        let unseen = self.unseen_majority();
        let outage = self.outage().filter(|_| unseen.is_none());
        let absences = [Cause::Differs, Cause::Down, Cause::Hung, Cause::CutOff];
        let has_absent = self.findings.iter().any(|it| absences.contains(&it.cause))
            || self.members.iter().any(|it| !self.runs(it));
        if !self.leader_known() && !has_absent {
            let text = "The members run, but have elected no leader.".to_owned();
            let remedy = "An election takes a few seconds. If this lasts, read the members' logs.";
            self.add(Cause::NoLeader, None, text, remedy);
        } else if let Some(text) = outage.clone().filter(|_| self.findings.is_empty()) {
            self.add(Cause::Failing, None, text, symptoms::UNKNOWN_CAUSE);
        }
        let state = match outage {
            Some(_) => State::Unavailable,
            None if self.findings.is_empty() => State::Healthy,
            None => State::Degraded,
        };
        let more = if working < total { " more" } else { "" };
        let cluster = if self.is_etcd() { "The etcd cluster" } else { "The cluster" };
        let summary = outage.or(unseen).unwrap_or_else(|| match survives {
            n if !unknown.is_empty() => format!(
                "{cluster} serves, but the state of {unknown} is not known here. Failures that it \
                 is known to survive: {n}."
            ),
            0 => format!("{cluster} serves, but survives no{more} failures of voters."),
            1 => format!("{cluster} survives the failure of 1{more} voter."),
            n => format!("{cluster} survives the failure of {n}{more} voters."),
        });
        Verdict { state, survives: survives as u32, summary, problems: self.problems() }
    }

    /// A refusal or a restart has the same effects as a fault, so the rules treat them alike. Only the problem has
    /// another name. Several findings can have the same refusal as their cause.
    fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        for finding in &self.findings {
            let Finding { cause, member, text, remedy } = finding;
            let explained = self.as_refusal(finding).or_else(|| self.as_restart(finding));
            let problem = explained.unwrap_or_else(|| {
                Problem::new(cause.clone(), member.map(Member::label), text.clone(), remedy.clone())
            });
            if !problems.contains(&problem) {
                problems.push(problem);
            }
        }
        problems.sort_by_key(|problem| problem.cause.clone());
        problems
    }
}

fn majority(members: &[Member]) -> usize {
    members.iter().filter(|member| member.votes).count() / 2 + 1
}

/// A member's commit index at least `ms` before its report. `None` if it did not run then.
fn committed_before(facts: &Facts, ms: u64) -> Option<u64> {
    facts.log.committed_before.get(usize::try_from(ms.div_ceil(1000)).ok()?).copied()
}

/// A duration with its unit, and with two or three digits.
pub fn duration(ms: f64) -> String {
    let seconds = ms / 1e3;
    match ms {
        ..10.0 => format!("{ms:.1} ms"),
        ..1e3 => format!("{ms:.0} ms"),
        ..1e4 => format!("{seconds:.1} s"),
        ..120e3 => format!("{seconds:.0} s"),
        ..7200e3 => format!("{:.0} min", seconds / 60.0),
        ..172_800e3 => format!("{:.0} h", seconds / 3600.0),
        _ => format!("{:.0} days", seconds / 86_400.0),
    }
}

/// `a`, `a and b`, or `a, b and c`.
fn list<'a>(items: impl IntoIterator<Item = &'a str>) -> String {
    let items: Vec<&str> = items.into_iter().collect();
    match items.split_last() {
        Some((last, rest @ [_, ..])) => format!("{} and {last}", rest.join(", ")),
        _ => items.concat(),
    }
}
