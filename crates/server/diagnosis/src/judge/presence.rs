//! Members that are down, hung or cut off.

use super::{Case, FRESH_MS, duration, list, majority};
use crate::{Cause, Contact, Facts, Link, Member, Program};

/// Connections fail for a moment whenever a member starts.
const SETTLED_MS: u64 = 1_500;

/// Probes are sent every 5 s.
const PROBED_MS: u64 = 7_000;

fn fails(contact: Contact) -> bool {
    matches!(contact, Contact::Refused | Contact::Silent | Contact::Failed)
}

/// For how long a member has heard nothing from `to`, although it should: leaders and candidates expect
/// replies, and followers expect heartbeats. Followers do not talk to each other.
fn silence(facts: &Facts, link: &Link) -> Option<u64> {
    let expects = facts.role != "follower" || facts.leader.as_ref() == Some(&link.to);
    let silent_ms = link.heard_ms.unwrap_or(facts.uptime_s * 1000);
    let is_silent = if facts.is_idle {
        // A quiesced cluster sends only probes.
        link.probed_ms.is_some_and(|ms| ms.min(silent_ms) > PROBED_MS)
    } else {
        // A candidate asks again only after an election timeout.
        silent_ms > if facts.leader.is_some() { 15 } else { 40 } * facts.heartbeat_ms.max(100)
    };
    (expects && is_silent).then_some(silent_ms)
}

/// Whether a member cannot exchange messages with another one.
pub(super) fn is_broken(facts: &Facts, link: &Link) -> bool {
    silence(facts, link).is_some() || fails(link.contact) && link.failing_ms >= SETTLED_MS
}

/// Whether the other end has sent something, or has answered the last probe.
pub(super) fn is_answered(link: &Link) -> bool {
    [link.heard_ms, link.probed_ms].into_iter().flatten().any(|ms| ms <= PROBED_MS)
}

impl<'a> Case<'a> {
    pub(super) fn absent(&mut self) {
        // The facts of a member that has just stopped say nothing about the others. So those come
        // first of which the observer has direct evidence.
        let (direct, others): (Vec<_>, Vec<_>) =
            self.members.iter().filter(|it| self.runs(it)).partition(|it| fails(it.contact));
        for member in direct.into_iter().chain(others) {
            let name = member.label();
            let last_sign = self.last_sign(member);
            let since = last_sign.filter(|ms| *ms >= SETTLED_MS).map_or_else(String::new, |ms| {
                format!(" It was last heard from {} ago.", duration(ms as f64))
            });
            match self.absence(member) {
                None => {}
                Some(Contact::Silent) => self.add(
                    Cause::Hung,
                    Some(member),
                    format!("{name} is hung: it accepts connections, but does not answer.{since}"),
                    "Check whether its process is suspended or its machine swaps, or restart it.",
                ),
                Some(_)
                    if member.client_urls.is_empty()
                        && !member.is_witness
                        && last_sign.is_none() =>
                {
                    self.add(
                        Cause::Down,
                        Some(member),
                        format!(
                            "{name} is down or out of reach: it was added, but has never connected."
                        ),
                        "Start it. If it runs, check its peer URL and the network.",
                    );
                }
                Some(Contact::Refused) => self.add(
                    Cause::Down,
                    Some(member),
                    format!("{name} is down: nothing listens at its address.{since}"),
                    "Read the end of its log, and start it again.",
                ),
                Some(_) => self.add(
                    Cause::Down,
                    Some(member),
                    format!("{name} is down or out of reach: connections to it fail.{since}"),
                    "Check its machine, its process and the network.",
                ),
            }
        }
    }

    /// Adds to the remedies what to do if a member is lost for good.
    pub(super) fn advise_on_loss(&mut self) {
        let running = self.members.iter().filter(|it| it.votes && self.runs(it)).count();
        let if_lost = if self.may_be_migrating() {
            return;
        } else if running < majority(self.members) {
            " If a majority is lost for good, see docs/operators/recovery.md."
        } else if self.has_majority() {
            " If it is lost for good, remove it with `driftless member remove`, and add another."
        } else {
            return;
        };
        // A machine on which a process answers is not lost.
        let is_kept = |it: &&Member| self.programs.get(&it.id) == Some(&Program::Unknown);
        let kept: Vec<_> = self.members.iter().filter(is_kept).collect();
        for finding in self.findings.iter_mut().filter(|it| it.cause == Cause::Down) {
            if finding.member.is_some_and(|member| !kept.contains(&member)) {
                finding.remedy += if_lost;
            }
        }
    }

    /// The time since the last sign that a member runs.
    fn last_sign(&self, member: &Member) -> Option<u64> {
        let links = self.links_to(member).into_iter();
        let heard =
            links.filter_map(|(_, facts, link)| Some(link.heard_ms?.saturating_add(facts.age_ms)));
        heard.chain(member.facts.as_ref().map(|facts| facts.age_ms)).min()
    }

    /// Whether a member is known to run, but not to answer clients. etcd answers its peers before its first election.
    fn keeps_clients_waiting(&self, member: &Member) -> bool {
        let is_etcd = self.programs.get(&member.id) == Some(&Program::Etcd);
        member.fresh().is_some_and(|facts| facts.is_at_connection_limit)
            || is_etcd && member.contact == Contact::Silent && self.has_sides()
    }

    /// How a member fails to answer; `None` if it runs.
    fn absence(&self, member: &Member) -> Option<Contact> {
        let is_observer = member.facts.as_ref().is_some_and(|facts| facts.age_ms == 0);
        if member.contact == Contact::Silent && !self.keeps_clients_waiting(member) {
            return Some(Contact::Silent);
        }
        let is_etcd = self.program(member) == Some(Program::Etcd);
        if member.contact == Contact::Connected || is_observer || is_etcd {
            return None;
        }
        let (links, last_sign) = (self.links_to(member), self.last_sign(member));
        let failing = links.iter().filter(|(.., link)| fails(link.contact));
        if let Some((_, facts, link)) = failing.min_by_key(|(_, facts, _)| facts.age_ms) {
            // It is cut off if it has shown a sign of life since the connections began to fail.
            let failing_ms = link.failing_ms.saturating_add(facts.age_ms);
            let runs = last_sign.is_some_and(|ms| ms <= FRESH_MS && ms + 200 < failing_ms)
                || links.iter().any(|(_, other, link)| {
                    link.contact == Contact::Connected
                        && other.age_ms + 200 < failing_ms
                        && link.probed_ms.is_some_and(|ms| {
                            ms <= PROBED_MS && ms + other.age_ms + 200 < failing_ms
                        })
                });
            let contact = if fails(member.contact) { member.contact } else { link.contact };
            return (!runs).then_some(contact);
        }
        if links.is_empty() {
            return fails(member.contact).then_some(member.contact);
        }
        let is_hung = links.iter().any(|(_, facts, link)| {
            silence(facts, link).is_some_and(|silent_ms| {
                !answers_probes(link, silent_ms)
                    && last_sign.is_none_or(|ms| ms + 1000 > silent_ms || ms > FRESH_MS)
            })
        });
        is_hung.then_some(Contact::Silent)
    }

    pub(super) fn cut_off(&mut self) {
        let mut cuts = self.cuts();
        let leader = self.leader().map(|(leader, _)| &leader.id);
        // The member at the end of the most cuts explains them. Only the leader talks to all others, so
        // it is at the end of any cut: it is blamed only for those of most members.
        while let Some(member) =
            (self.members.iter().filter(|_| !cuts.is_empty())).max_by_key(|it| {
                let inbound = cuts.iter().filter(|(_, to)| to.id == it.id).count();
                let outbound = cuts.iter().filter(|(from, _)| from.id == it.id).count();
                let leads = Some(&it.id) == leader;
                let is_excused = leads && 2 * inbound.max(outbound) < self.members.len();
                (if is_excused { 0 } else { inbound + outbound }, !leads, inbound)
            })
        {
            let callers = cuts.iter().filter(|(_, to)| to.id == member.id);
            let callers = list(callers.map(|(from, _)| from.label()));
            let called = cuts.iter().filter(|(from, _)| from.id == member.id);
            let called = list(called.map(|(_, to)| to.label()));
            let name = member.label();
            let text = match (callers.is_empty(), called.is_empty()) {
                (false, true) => {
                    format!("{name} is cut off in one direction: {callers} cannot reach it.")
                }
                (true, false) => {
                    format!("{name} is cut off in one direction: it cannot reach {called}.")
                }
                _ => format!(
                    "{name} is cut off: it cannot reach {called}, and {callers} cannot reach it."
                ),
            };
            let remedy = "Check the firewall, the peer URLs and the peer certificates. The members' \
                          logs name the error.";
            self.add(Cause::CutOff, Some(member), text, remedy);
            cuts.retain(|(from, to)| from.id != member.id && to.id != member.id);
        }
        for member in self.members {
            if fails(member.contact)
                && !self.keeps_clients_waiting(member)
                && self.runs(member)
                && !self.has(member, &[Cause::CutOff])
            {
                let text = format!("{} runs, but cannot be reached from here.", member.label());
                let remedy = "Check its --advertise-client-urls, and the firewall and the certificate \
                              of that port.";
                self.add(Cause::CutOff, Some(member), text, remedy);
            }
        }
    }

    /// The pairs of running members of which the first cannot send to the second.
    fn cuts(&self) -> Vec<(&'a Member, &'a Member)> {
        let mut cuts = Vec::new();
        for peer in self.members.iter().filter(|member| self.runs(member) && has_settled(member)) {
            for (reporter, facts, link) in self.links_to(peer) {
                match (LinkReport { reporter, facts, link, peer }).cut() {
                    Some(Cut::ToPeer) => cuts.push((reporter, peer)),
                    Some(Cut::FromPeer) => cuts.push((peer, reporter)),
                    None => {}
                }
            }
        }

        // Both ends may have noticed the same cut.
        cuts.sort_by_key(|(from, to)| (&from.name, &from.id, &to.name, &to.id));
        cuts.dedup_by_key(|(from, to)| (&from.id, &to.id));
        cuts
    }
}

/// Whether a member has run for long enough that failed connections mean a cut.
fn has_settled(member: &Member) -> bool {
    member
        .fresh()
        .is_none_or(|facts| facts.version.is_empty() || facts.uptime_s * 1000 >= SETTLED_MS)
}

/// The direction in which messages are lost.
enum Cut {
    ToPeer,
    FromPeer,
}

/// A member's report on its link to a running peer.
struct LinkReport<'a> {
    reporter: &'a Member,
    /// The facts of the reporter.
    facts: &'a Facts,
    link: &'a Link,
    peer: &'a Member,
}

impl LinkReport<'_> {
    fn cut(&self) -> Option<Cut> {
        if self.has_failing_connections()
            || self.is_peer_deaf()
            || self.lacks_probes_between_followers()
        {
            return Some(Cut::ToPeer);
        }

        // The connections are open, but something on the way drops their packets.
        let silent_ms = silence(self.facts, self.link)?;
        let Some(peer_facts) = self.peer.fresh() else {
            return answers_probes(self.link, silent_ms).then_some(Cut::FromPeer);
        };
        if !self.peer.votes || !self.is_current() || self.facts.age_ms > peer_facts.age_ms {
            return None;
        }

        let link_back = peer_facts.links.iter().find(|link| link.to == self.reporter.id)?;
        let peer_hears_reporter = link_back.heard_ms.is_some_and(|ms| ms < silent_ms / 2);
        Some(if peer_hears_reporter { Cut::FromPeer } else { Cut::ToPeer })
    }

    fn has_failing_connections(&self) -> bool {
        fails(self.link.contact) && self.link.failing_ms >= SETTLED_MS && self.is_current()
    }

    /// Whether the report is newer than the start of the peer. An older one may describe the peer's restart.
    fn is_current(&self) -> bool {
        self.peer.fresh().is_none_or(|peer| peer.uptime_s * 1000 > self.facts.age_ms + SETTLED_MS)
    }

    /// Whether the peer still asks for votes, but has stopped reporting, and probes do not reach it.
    fn is_peer_deaf(&self) -> bool {
        let has_stopped_reporting = self.peer.facts.is_some() && self.peer.fresh().is_none();
        let still_sends =
            !self.facts.is_idle && self.link.heard_ms.is_some_and(|ms| ms <= FRESH_MS);
        let unprobed_ms = self.link.probed_ms.unwrap_or(self.facts.uptime_s * 1000);
        has_stopped_reporting && still_sends && unprobed_ms > 2 * PROBED_MS
    }

    /// Followers need each other only in an election. Until then, only unanswered probes show a cut. A refusal
    /// is an answer.
    fn lacks_probes_between_followers(&self) -> bool {
        let follows = |facts: &Facts| facts.role == "follower" && facts.leader.is_some();
        follows(self.facts)
            && self
                .peer
                .fresh()
                .is_some_and(|peer| follows(peer) && peer.uptime_s * 1000 > 2 * PROBED_MS)
            && self.link.probed_ms.is_some_and(|ms| ms > 2 * PROBED_MS)
            && self.link.refused.is_none()
    }
}

/// Whether a member has answered a probe since it fell silent on its own connection.
fn answers_probes(link: &Link, silent_ms: u64) -> bool {
    link.probed_ms.is_some_and(|ms| ms <= PROBED_MS && ms + 1000 < silent_ms)
}
