//! Logs the reports of a node, and limits repetitions.

use crate::LEADERSHIP_LOG_TARGET;
use crate::metrics::{Counters, add};
use driftless_node::codec::frame::HelloRefusal;
use driftless_node::raft::{GroupId, NodeId, Role};
use driftless_node::{Election, Report, Status};
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

/// A message is repeated only after this time: a peer that is refused reconnects twice a
/// second.
const REPEAT_AFTER: Duration = Duration::from_secs(60);

/// The maximum number of messages that are stored, to recognise repetitions.
const RECENT_MAX: usize = 64;

/// Returns a hint for operators about a report, if there is one.
pub(crate) type Hints = Box<dyn Fn(&Report, &Status) -> Option<&'static str> + Send>;

/// Returns the label of a report, if it has one. The log record has it as the key `label`.
pub(crate) type Labels = fn(&Report) -> Option<&'static str>;

/// Logs the reports of a node.
#[derive(Default)]
pub(crate) struct ReportLogger {
    recent: VecDeque<(String, Instant)>,
    hints: Option<Hints>,
    labels: Option<Labels>,
    /// When each hint last applied.
    applied_at: BTreeMap<&'static str, Instant>,
}

impl ReportLogger {
    pub(crate) fn new(hints: Option<Hints>, labels: Option<Labels>) -> Self {
        Self { hints, labels, ..Self::default() }
    }

    /// Logs a report. `from` is the remote address of the link, if the report concerns one.
    pub(crate) fn report(&mut self, status: &Status, report: &Report, from: Option<&str>) {
        let (text, now) = (report.to_string(), Instant::now());
        let level = match level(report) {
            log::Level::Warn if self.is_repeated(&text, now) => log::Level::Debug,
            level => level,
        };
        let from = from.map_or_else(String::new, |from| format!(" (from {from})"));
        let line = format!("member {}: {text}{from}", status.node_id);
        match self.labels.and_then(|labels| labels(report)) {
            Some(label) => log::log!(level, label; "{line}"),
            None => log::log!(level, "{line}"),
        }
        let hint = self.hints.as_ref().and_then(|hints| hints(report, status));
        if let Some(hint) = hint.filter(|hint| self.is_new_hint(hint, now)) {
            log::warn!("{hint}");
        }
    }

    /// Logs a report of one of many groups. A warning that several groups have is logged for the first.
    pub(crate) fn report_of_group(&mut self, group: GroupId, report: &Report) {
        let is_warning = level(report) == log::Level::Warn
            && !self.is_repeated(&report.to_string(), Instant::now());
        let level = if is_warning { log::Level::Warn } else { log::Level::Debug };
        log::log!(level, "group {}: {report}", group.0);
    }

    /// A hint is logged once, as long as it applies without a long interruption.
    fn is_new_hint(&mut self, hint: &'static str, now: Instant) -> bool {
        let before = self.applied_at.insert(hint, now);
        before.is_none_or(|before| now.duration_since(before) >= REPEAT_AFTER)
    }

    fn is_repeated(&mut self, text: &str, now: Instant) -> bool {
        self.recent.retain(|(_, when)| now.duration_since(*when) < REPEAT_AFTER);
        if self.recent.iter().any(|(recent, _)| recent == text) {
            return true;
        }
        if self.recent.len() == RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back((text.to_owned(), now));
        false
    }
}

fn level(report: &Report) -> log::Level {
    match report {
        Report::PeerReached { .. }
        | Report::PeerLost { .. }
        | Report::SnapshotSaved { .. }
        | Report::SnapshotInstalled { .. }
        | Report::SnapshotSent { .. }
        | Report::Agreed(_)
        // The member calls again. After a restart, the peer first checks that the earlier process has ended.
        | Report::RefusedBy { refusal: HelloRefusal::Crowded, .. }
        | Report::Members(_) => log::Level::Info,
        _ => log::Level::Warn,
    }
}

/// Logs that a timer is handled very `late`. Requests have then waited in their sockets, where no
/// other measurement sees them.
pub(crate) fn log_pause(late: Duration, id: impl FnOnce() -> NodeId) {
    if late >= Duration::from_millis(500) {
        log::warn!(
            "member {}: did not run for at least {late:.1?}, which delayed all requests: the \
             process was suspended, or lacks CPU or memory",
            id()
        );
    }
}

/// Logs and counts a change of role, term or leader. `election` is the election that caused it.
pub(crate) fn log_leadership(
    group: Option<GroupId>,
    before: &Status,
    now: &Status,
    election: Option<Election>,
    counters: &Counters,
) {
    if now.role == Role::Leader && (before.role, before.term) != (now.role, now.term) {
        add(&counters.elections_won, 1);
    }
    if now.leader.is_some() && (before.leader, before.term) != (now.leader, now.term) {
        add(&counters.leader_changes, 1);
    }
    if (before.role, before.term, before.leader) == (now.role, now.term, now.leader) {
        return;
    }
    // Thousands of groups can change their leaders at once.
    let level = if group.is_some() { log::Level::Debug } else { log::Level::Info };
    if !log::log_enabled!(target: LEADERSHIP_LOG_TARGET, level) {
        return;
    }
    let what = match now.leader {
        Some(leader) if leader == now.node_id => "leads".to_owned(),
        Some(leader) => format!("follows member {leader}"),
        None => format!("knows no leader and is {}", role(now.role)),
    };
    let reason = election
        .filter(|election| election.term == now.term)
        .map_or_else(String::new, |it| format!(": {}", it.reason(|id| format!("member {id}"))));
    let (id, term) = (now.node_id, now.term);
    let group = group.map_or_else(String::new, |group| format!("group {}: ", group.0));
    log::log!(target: LEADERSHIP_LOG_TARGET, level, "{group}member {id} {what}, in term {term}{reason}");
}

fn role(role: Role) -> &'static str {
    match role {
        Role::Follower => "a follower",
        Role::PreCandidate => "a pre-candidate",
        Role::Candidate => "a candidate",
        Role::Leader => "the leader",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_repeated_once_a_minute() {
        let (mut report_logger, now) = (ReportLogger::default(), Instant::now());
        assert!(!report_logger.is_repeated("a", now));
        assert!(!report_logger.is_repeated("b", now));
        assert!(report_logger.is_repeated("a", now + REPEAT_AFTER / 2));
        assert!(!report_logger.is_repeated("a", now + REPEAT_AFTER));
        for n in 0..10 * RECENT_MAX {
            assert!(!report_logger.is_repeated(&format!("{n}"), now + REPEAT_AFTER));
        }
        assert_eq!(report_logger.recent.len(), RECENT_MAX);
    }

    #[test]
    fn a_hint_is_logged_once_while_its_cause_lasts() {
        let (mut report_logger, now) = (ReportLogger::default(), Instant::now());
        assert!(report_logger.is_new_hint("a", now));
        assert!(report_logger.is_new_hint("b", now));
        for n in 1..10 {
            assert!(!report_logger.is_new_hint("a", now + n * REPEAT_AFTER / 2));
        }
        assert!(
            report_logger.is_new_hint("b", now + 10 * REPEAT_AFTER),
            "the hint applies again after an interruption"
        );
    }
}
