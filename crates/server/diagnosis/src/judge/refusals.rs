//! Connections that a member refuses. The network is not their cause.

use super::{Case, Finding, list};
use crate::{Cause, Contact, Link, Member, Problem, Refused};

const FIX_CERTIFICATES: &str = "The server logs name the error. Correct the peer certificates or the CA \
                                file; the members load them without a restart.";

const REPLACE: &str = "run `driftless member replace` and `driftless data set-aside`, as \
                       docs/guides/replace-member.md shows";

/// A link, with the members at its ends.
struct Path<'a> {
    from: &'a Member,
    to: &'a Member,
    link: &'a Link,
}

impl<'a> Case<'a> {
    /// Finds the links that are open, but could not be opened again.
    pub(super) fn refused_certificates(&mut self) {
        let paths = self.paths().into_iter().filter(|path| is_last_connection(path.link));
        let named: Vec<_> =
            paths.map(|path| format!("{} to {}", path.from.label(), path.to.label())).collect();
        if named.is_empty() {
            return;
        }
        let text = format!(
            "New connections from {} fail because of the certificates. Only the open ones work.",
            list(named.iter().map(String::as_str))
        );
        self.add(Cause::Certificate, None, text, FIX_CERTIFICATES);
    }

    /// The problem of a member that seems down or cut off, if each of its failing links is refused.
    pub(super) fn as_refusal(&self, finding: &Finding<'_>) -> Option<Problem> {
        let member =
            finding.member.filter(|_| matches!(finding.cause, Cause::Down | Cause::CutOff))?;
        let mut failing = self.paths();
        failing.retain(|Path { from, to, link }| {
            link.contact != Contact::Connected
                && (to.id == member.id || from.id == member.id && self.runs(to))
        });
        if failing.iter().any(|path| path.link.refused.is_none()) {
            return None;
        }

        let Path { from, to, link } = failing.first()?;
        Some(match link.refused? {
            Refused::Tls => fails_handshakes(member),
            Refused::PeerExpectsTls => refused(
                to,
                "its peer port uses TLS, but its peer URL begins with http://",
                "Give it a URL with https://, with `driftless member update`.",
            ),
            Refused::PeerHasNewDisk => awaits_readmission(to),
            Refused::OwnDiskIsNew => awaits_readmission(from),
            Refused::PeerHasOlderDisk => has_older_disk(to),
            Refused::OwnDiskIsOlder => has_older_disk(from),
            Refused::NoMember => refused(
                from,
                "the others do not count it as a member",
                "Compare `driftless member list` on both sides. If it was removed, stop it.",
            ),
            Refused::WrongAddress => refused(
                to,
                "another member answers at its peer URL",
                "Correct the URL with `driftless member update`.",
            ),
            Refused::Other => refused(member, "the server logs give the reason", "Read them."),
        })
    }

    /// The links of the members that have reported recently.
    fn paths(&self) -> Vec<Path<'a>> {
        let paths_to = |to: &'a Member| {
            self.links_to(to).into_iter().map(move |(from, _, link)| Path { from, to, link })
        };
        self.members.iter().flat_map(paths_to).collect()
    }
}

/// Whether `member` has a link with a voter that it could not open again after a restart.
pub(super) fn cannot_reconnect(members: &[Member], member: &Member) -> bool {
    let is_last = |from: &Member, to: &Member| {
        let mut links = from.fresh().into_iter().flat_map(|facts| &facts.links);
        links.any(|link| link.to == to.id && is_last_connection(link))
    };
    members.iter().any(|other| other.votes && (is_last(member, other) || is_last(other, member)))
}

fn is_last_connection(link: &Link) -> bool {
    link.contact == Contact::Connected && link.refused == Some(Refused::Tls)
}

fn fails_handshakes(member: &Member) -> Problem {
    let name = member.label();
    let text = format!("{name} runs, but its TLS handshakes with other members fail.");
    Problem::new(Cause::Certificate, Some(name), text, FIX_CERTIFICATES.to_owned())
}

fn awaits_readmission(member: &Member) -> Problem {
    let name = member.label();
    let text = format!("{name} has a new data directory, and is waiting to be re-admitted.");
    let remedy = format!(
        "A leader with --readmit-lost-disks does that within seconds. Otherwise, stop this member, and \
         {REPLACE}."
    );
    Problem::new(Cause::Readmission, Some(name), text, remedy)
}

fn has_older_disk(member: &Member) -> Problem {
    let remedy = format!(
        "Keep that directory, and stop the member. Start it with its latest data, or {REPLACE}."
    );
    refused(member, "its data directory is an older copy", &remedy)
}

fn refused(member: &Member, reason: &str, remedy: &str) -> Problem {
    let name = member.label();
    let text = format!("The connections of {name} are refused: {reason}.");
    Problem::new(Cause::Refused, Some(name), text, remedy.to_owned())
}
