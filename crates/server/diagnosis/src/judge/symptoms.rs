//! The symptoms that clients experience, whatever the cause: requests that fail, and repeated interruptions.

use super::{Case, list};
use crate::{Cause, MEMORY_S, Service};
use std::collections::BTreeSet;

/// Fewer failovers, or restarts of one member, may be a rolling restart. So may one failover for each voter.
const FAILOVERS_MIN: usize = 4;
const RESTARTS_MIN: u32 = 3;

pub(super) const UNKNOWN_CAUSE: &str =
    "The cause is unknown. The server log shows what slow requests wait for.";

impl Case<'_> {
    pub(super) fn connections(&mut self) {
        for (member, _) in self.reporting().into_iter().filter(|it| it.1.is_at_connection_limit) {
            let text = format!("{} has reached its limit of connections.", member.label());
            let remedy =
                "Find the client that leaks connections, or raise the limit of open files.";
            self.add(Cause::ConnectionLimit, Some(member), text, remedy);
        }
    }

    pub(super) fn failing(&mut self) {
        use Cause::{Behind, CutOff, Differs, FullDisk, LittleCpu, Overloaded, Quota, SlowDisk};
        let explaining =
            [Behind, CutOff, Differs, FullDisk, LittleCpu, Overloaded, Quota, SlowDisk];
        let has_outage = self.outage().is_some();
        for (member, facts) in self.reporting().into_iter().filter(|_| !has_outage) {
            if facts.failing.is_empty()
                || self.has(member, &explaining)
                || self.has(member, &[Cause::Failing])
            {
                continue;
            }
            let what = list(facts.failing.iter().map(|service| match service {
                Service::Reads => "reads fail",
                Service::Writes => "writes fail",
                Service::Logins => "logins are refused or time out",
                Service::Other => "some calls fail",
            }));
            let remedy = match facts.failing[..] {
                [Service::Logins] => "Let clients keep their tokens, or use client certificates.",
                _ => UNKNOWN_CAUSE,
            };
            self.add(
                Cause::Failing,
                Some(member),
                format!("At {}, {what}.", member.label()),
                remedy,
            );
        }
    }

    pub(super) fn unstable(&mut self) {
        let (minutes, mut has_restarts) = (MEMORY_S / 60, false);
        for member in self.members {
            let restarts = self.links_to(member).iter().map(|(.., link)| link.restarts).max();
            if let Some(restarts) = restarts.filter(|restarts| *restarts >= RESTARTS_MIN) {
                let name = member.label();
                let text = format!("{name} has restarted {restarts} times in {minutes} minutes.");
                let remedy = "Read its server log before each start, and check its memory limit.";
                self.add(Cause::Unstable, Some(member), text, remedy);
                has_restarts = true;
            }
        }
        let reporting = self.reporting();
        let terms: BTreeSet<_> = reporting.iter().flat_map(|(_, facts)| &facts.failovers).collect();
        let voters = self.members.iter().filter(|member| member.votes).count();
        if terms.len() >= FAILOVERS_MIN.max(voters + 1) && !has_restarts {
            let text = format!("The leader has failed {} times in {minutes} minutes.", terms.len());
            let remedy = "The dashboard and the server logs give the reason for each election.";
            self.add(Cause::Unstable, None, text, remedy);
        }
    }
}
