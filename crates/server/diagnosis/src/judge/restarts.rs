//! Members that have just started. For a moment, they look cut off or behind.

use super::{Case, Finding};
use crate::{Cause, Member, Problem};

/// Within this time after a start, all members have connected, and have reported that.
const RESTART_MS: u64 = 5_000;

impl Case<'_> {
    /// The problem of a finding that a restart explains.
    pub(super) fn as_restart(&self, finding: &Finding<'_>) -> Option<Problem> {
        let member = finding.member?;
        let is_starting = member.fresh().is_some_and(|facts| facts.is_starting);
        let is_explained = match finding.cause {
            Cause::CutOff => self.has_just_started(member),
            Cause::Behind => is_starting || self.has_just_started(member),
            _ => false,
        };
        is_explained.then(|| {
            let name = member.label();
            let text = format!("{name} is restarting: it runs, but does not take part yet.");
            let remedy = "Wait. If this lasts, read its server log.".to_owned();
            Problem::new(Cause::Restarting, Some(name), text, remedy)
        })
    }

    fn has_just_started(&self, member: &Member) -> bool {
        if member
            .fresh()
            .is_some_and(|it| !it.version.is_empty() && it.uptime_s * 1000 < RESTART_MS)
        {
            return true;
        }

        // The first report of its new process may still be on its way.
        self.links_to(member).into_iter().any(|(_, reporter, link)| {
            let Some(connected_ms) = link.connected_ms else { return false };
            let ago_ms = connected_ms.saturating_add(reporter.age_ms);
            ago_ms < RESTART_MS && member.facts.as_ref().is_none_or(|own| own.age_ms > ago_ms)
        })
    }
}
