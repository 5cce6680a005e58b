//! The problems that need an operator even if the cluster is fast: the store, certificates and versions.

use super::{Case, duration, list};
use crate::{Cause, Certificate, Contact, Facts, Member, Store, not_compared};
use driftless_node::health::StateProblem;
use std::collections::BTreeMap;

/// Without a quota, history is measured against etcd's default.
const USUAL_QUOTA: u64 = 2 << 30;

/// A certificate expires soon if less than this is left, and less than a fifth of its lifetime. Tools
/// that renew certificates do so before.
const EXPIRY_S: i64 = 30 * 86_400;

impl Case<'_> {
    /// The most serious problem that any member reports for the state of `member`.
    pub(super) fn state_problem(&self, member: &Member) -> Option<StateProblem> {
        let reported = self.reporting().into_iter().flat_map(|(reporter, Facts { store, .. })| {
            let is_own = reporter.id == member.id;
            [
                store
                    .differing
                    .contains(&not_compared(&member.id))
                    .then_some(StateProblem::NotCompared),
                (is_own && store.is_undecided).then_some(StateProblem::Undecided),
                (is_own && store.needs_choice).then_some(StateProblem::NeedsChoice),
                store.differing.contains(&member.id).then_some(StateProblem::Differs),
                (is_own && store.has_other_history).then_some(StateProblem::OtherHistory),
            ]
        });
        reported.flatten().max()
    }

    pub(super) fn differing(&mut self) {
        let reporting = self.reporting();
        for member in self.members {
            let problem = self.state_problem(member);
            if problem == Some(StateProblem::Differs) {
                let text =
                    format!("The data of {} differs from that of the majority.", member.label());
                let remedy =
                    "It recovers from the others by itself. Check its memory and its disk.";
                self.add(Cause::Differs, Some(member), text, remedy);
            } else if problem == Some(StateProblem::OtherHistory) {
                let text = format!(
                    "{} has applied other entries than the majority, so it refuses requests.",
                    member.label()
                );
                let remedy = "Stop it, keep a copy of its data directory, and replace it.";
                self.add(Cause::NotCompared, Some(member), text, remedy);
            } else if problem == Some(StateProblem::NotCompared) {
                let text = format!(
                    "{} takes no part in the comparisons, so its data may differ.",
                    member.label()
                );
                let remedy = "Unless its server log names another cause, save a snapshot of it. Replace it \
                              only if a majority of the data members takes part.";
                self.add(Cause::NotCompared, Some(member), text, remedy);
            }
        }
        if reporting.iter().any(|(_, facts)| facts.store.is_undecided) {
            let text = "The data of the members differs, and no majority agrees.".to_owned();
            let remedy = "Start all voters. If that does not decide, save a snapshot of each member, and run \
                          `driftless member choose-state` for the right one.";
            self.add(Cause::Differs, None, text, remedy);
        }
    }

    pub(super) fn store(&mut self) {
        if self.reporting().iter().any(|(_, facts)| facts.store.has_alarm) {
            let text = "A client has raised an alarm, which lasts until it is disarmed.".to_owned();
            let remedy =
                "Find out why. `etcdctl alarm list` shows it, and `etcdctl alarm disarm` ends it.";
            self.add(Cause::Alarm, None, text, remedy);
        }
        let Some((_, facts)) = self.leader() else { return };
        let store = &facts.store;
        let quota = if store.quota_bytes == 0 { USUAL_QUOTA } else { store.quota_bytes };
        let is_history = match store.history_bytes {
            Some(bytes) => bytes >= store.bytes / 2,
            None => store.revisions / 2 > store.keys,
        };
        if !store.is_compacted && store.bytes >= quota / 2 && is_history {
            let (revisions, keys, size) = (store.revisions, store.keys, size(store));
            let text = format!(
                "History is never compacted: {revisions} revisions of {keys} keys take {size}."
            );
            let remedy = "Run `driftless compact`, which removes all history, and set \
                          --auto-compaction-retention=1h.";
            self.add(Cause::NeverCompacted, None, text, remedy);
        } else if store.is_over_quota || store.quota_bytes > 0 && store.bytes >= quota / 10 * 9 {
            let remedy = if is_history {
                "Most of it is history. Compact more often, or raise --quota-backend-bytes."
            } else {
                "Raise --quota-backend-bytes, or delete keys and then compact."
            };
            self.add(Cause::Quota, None, format!("The store has {}.", size(store)), remedy);
        } else {
            for (member, facts) in
                self.reporting().into_iter().filter(|it| it.1.store.is_over_quota)
            {
                let (name, size) = (member.label(), size(&facts.store));
                let text =
                    format!("{name} refuses the writes of its clients: its store has {size}.");
                let remedy = "Give it the same --quota-backend-bytes as the leader.";
                self.add(Cause::Quota, Some(member), text, remedy);
            }
        }
    }

    pub(super) fn certificates(&mut self) {
        let is_due = |it: &&Certificate| it.left_s < EXPIRY_S.min(it.lifetime_s / 5);
        for (member, facts) in self.reporting() {
            let due = || facts.certificates.iter().filter(is_due);
            let Some(left_s) = due().map(|it| it.left_s).min() else { continue };
            let time = duration(left_s.unsigned_abs() as f64 * 1e3);
            let when = if left_s < 0 {
                format!("expired {time} ago")
            } else {
                format!("expires in {time}")
            };
            let text = format!("A certificate of {} {when}.", member.label());
            let options = list(due().map(|it| it.option.as_str()));
            let remedy =
                format!("Renew the file of {options}. The member loads it without a restart.");
            self.add(Cause::Certificate, Some(member), text, &remedy);
        }
    }

    pub(super) fn versions(&mut self) {
        let mut groups: BTreeMap<_, Vec<&Member>> = BTreeMap::new();
        for member in self.members.iter().filter(|member| self.runs(member)) {
            match self.facts(member) {
                Some(facts) => groups.entry(Version::of(facts)).or_default().push(member),
                None if self.reports_nothing(member) => {
                    groups.entry(Version::default()).or_default().push(member);
                }
                None => {}
            }
        }
        let Some((newest, _)) = groups.pop_last() else { return };
        for (version, members) in groups {
            for member in members {
                let version = match version.text {
                    "" => "an earlier release",
                    same if same == newest.text => "an earlier build of the same version",
                    text => text,
                };
                let text =
                    format!("{} runs {version}, but others run {}.", member.label(), newest.text);
                let remedy = "Finish the upgrade, one member at a time.";
                self.add(Cause::MixedVersions, Some(member), text, remedy);
            }
        }
    }

    /// Whether a member has long been talking to another without ever sending facts.
    fn reports_nothing(&self, member: &Member) -> bool {
        member.facts.is_none()
            && !self.has(member, &[Cause::CutOff])
            && self.links_to(member).iter().any(|(_, facts, link)| {
                link.contact == Contact::Connected
                    && !facts.is_idle
                    && (facts.role == "leader" || facts.leader.as_ref() == Some(&member.id))
                    && link.heard_ms.is_some_and(|ms| ms < 1000)
                    && link.probed_ms.is_some()
            })
    }
}

fn size(store: &Store) -> String {
    let size = format!("{:.1} MiB", store.bytes as f64 / f64::from(1 << 20));
    match store.quota_bytes {
        0 => size,
        quota => format!("{size}, {:.0}% of its quota", 100.0 * store.bytes as f64 / quota as f64),
    }
}

/// The version of a program, ordered by age.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct Version<'a> {
    numbers: Vec<u64>,
    supports: [u32; 2],
    text: &'a str,
}

impl<'a> Version<'a> {
    fn of(facts: &'a Facts) -> Self {
        let numbers = facts.version.split(['.', '-']).map_while(|part| part.parse().ok()).collect();
        Self { numbers, supports: facts.supports, text: &facts.version }
    }
}
