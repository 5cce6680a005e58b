//! Finds out what each member runs, from its client port and from the reports of the others.

use super::answer::{Answer, Reported};
use driftless_diagnosis::{Contact, Program, Programs, StatusReport};
use driftless_etcd_client::{Connector, Endpoint};
use std::time::Duration;
use tokio::time::timeout;

/// The programs that members report for the peer ports. Members of two clusters accuse each other, so the
/// first page decides which one is meant.
pub(super) fn reported<'a>(pages: impl Iterator<Item = &'a StatusReport>) -> Programs {
    let mut programs = Programs::new();
    for page in pages {
        if programs.get(&page.observer) == Some(&Program::OtherCluster) {
            continue;
        }
        for (id, program) in &page.programs {
            let known = programs.entry(id.clone()).or_insert(*program);
            if *known == Program::Unknown {
                *known = *program;
            }
        }
    }
    programs
}

/// Adds what the client ports have shown, which is newer than the reports.
pub(super) async fn complete(
    programs: &mut Programs,
    answers: &[Answer],
    connector: &Connector,
    within: Duration,
) {
    let is_etcd = |it: &&Answer| it.etcd_id == Some(it.member.id);
    let etcd: Vec<&Answer> = answers.iter().filter(is_etcd).collect();
    for answer in answers {
        let id = answer.id();
        let own_page = answer.page.as_ref().filter(|page| page.observer == id);
        match programs.get(&id) {
            Some(Program::OtherCluster) => {}
            _ if is_etcd(&answer) => drop(programs.insert(id, Program::Etcd)),
            // Its facts say whether it waits.
            _ if own_page.is_some() || matches!(answer.status, Ok(Reported::Status(_))) => {
                programs.remove(&id);
            }
            None | Some(Program::Unknown)
                if timeout(within, forwards(answer, &etcd, connector)).await == Ok(true) =>
            {
                programs.insert(id, Program::Waiting);
            }
            _ => {}
        }
    }
}

/// Whether one of these members of etcd answers at the address of a member, as it does for one that waits.
async fn forwards(answer: &Answer, etcd: &[&Answer], connector: &Connector) -> bool {
    let Ok(own) = answer.endpoint.parse::<Endpoint>() else { return false };
    // Members may share a URL, such as that of a load balancer.
    for other in etcd.iter().filter(|other| other.endpoint != answer.endpoint) {
        if answer.etcd_id == Some(other.member.id) {
            return true;
        }
        // With TLS, the connection fails if the certificate of etcd lacks the name of this member.
        if let (Contact::Failed, Ok(other)) = (answer.contact, other.endpoint.parse())
            && connector.has_certificate_of(&own, &other).await
            && !connector.has_certificate_of(&own, &own).await
        {
            return true;
        }
    }
    false
}
