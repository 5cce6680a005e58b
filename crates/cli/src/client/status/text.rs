//! The text of `status`: the verdict first, and then the members.

use super::answer::{Answer, Reported};
use super::load::Load;
use super::{apart, role};
use crate::failure::Failure;
use crate::output::{Table, human_bytes, print, print_bytes};
use driftless_diagnosis::{Contact, MANUAL, Member, State, Verdict, duration};
use driftless_etcd_api as pb;
use driftless_etcd_api::escape::escape_controls;
use std::io::IsTerminal as _;

const COLUMNS: usize = 80;

/// Longer names are shortened in the table of measurements.
const NAME_MAX: usize = 23;

pub(super) fn print_status(
    verdict: &Verdict,
    answers: &[Answer],
    members: &[Member],
    load: &Load,
) -> Result<(), Failure> {
    let word = verdict.state.name().to_uppercase();
    let colour = match verdict.state {
        State::Healthy => 32,
        State::Degraded => 33,
        State::Unavailable => 31,
    };
    let is_wanted = std::env::var_os("NO_COLOR").is_none_or(|it| it.is_empty())
        && std::env::var_os("TERM").is_none_or(|it| it != "dumb");
    if is_wanted && std::io::stdout().is_terminal() {
        print_bytes(format!("\x1b[1;{colour}m{word}\x1b[0m").as_bytes())?;
    } else {
        print(&word)?;
    }
    let parts = [
        format!("  {}\n{}", verdict.summary, problems(verdict)),
        states(answers, verdict).render(""),
        measurements(answers, members).render("  "),
        versions(answers),
    ];
    let parts: Vec<String> = parts.into_iter().filter(|part| !part.is_empty()).collect();
    print(&(parts.join("\n") + &load.text()))
}

fn problems(verdict: &Verdict) -> String {
    let mut text = String::new();
    for problem in &verdict.problems {
        text += &wrap("* ", &problem.text);
        text += &wrap("  ", &problem.remedy);
        text += &wrap("  ", &format!("See {MANUAL}#{}", problem.cause.name()));
    }
    text
}

/// A paragraph whose first line begins with `first`. The others are indented as far.
fn wrap(first: &str, paragraph: &str) -> String {
    let (mut text, mut column) = (first.to_owned(), first.len());
    for word in escape_controls(paragraph).split_whitespace() {
        let length = word.chars().count();
        if column > first.len() && column + 1 + length > COLUMNS {
            text = text + "\n" + &" ".repeat(first.len());
            column = first.len();
        } else if column > first.len() {
            text.push(' ');
            column += 1;
        }
        text.push_str(word);
        column += length;
    }
    text + "\n"
}

fn dash() -> String {
    "-".to_owned()
}

fn status(answer: &Answer) -> Option<&pb::StatusResponse> {
    match &answer.status {
        Ok(Reported::Status(status)) => Some(status),
        _ => None,
    }
}

/// Scripts find the row of a member by its name, so the rows of this table must begin differently.
fn measurements(answers: &[Answer], members: &[Member]) -> Table {
    let mut table = Table::new(["MEMBER", "LAG", "CONTACT", "SYNC", "ROUND TRIP", "SIZE"]);
    for (answer, member) in answers.iter().zip(members) {
        let name = if member.name.is_empty() { &member.id } else { &member.name };
        let mut name = escape_controls(name).into_owned();
        if name.chars().count() > NAME_MAX {
            name = name.chars().take(NAME_MAX - 1).chain(['…']).collect();
        }
        let facts = member.fresh();
        table.row([
            name + ":",
            member.lag.map_or_else(dash, |lag| lag.to_string()),
            member.last_contact_ms.map_or_else(dash, |ms| duration(ms as f64)),
            facts.and_then(|facts| facts.disk.sync_ms).map_or_else(dash, duration),
            facts.and_then(|facts| facts.round_trip_ms).map_or_else(dash, duration),
            status(answer).map_or_else(dash, |status| human_bytes(status.db_size.max(0) as u64)),
        ]);
    }
    table
}

/// Scripts rely on the order of these columns.
fn states(answers: &[Answer], verdict: &Verdict) -> Table {
    let mut table = Table::new(["NAME", "ENDPOINT", "ID", "ROLE", "TERM", "COMMITTED", "APPLIED"]);
    for answer in answers {
        let Answer { member, endpoint, .. } = answer;
        let role = match &answer.status {
            Ok(Reported::Status(status)) => role(member.id, status),
            Ok(Reported::Witness(_)) => "witness",
            Err(_) if answer.contact == Contact::Connected => "unknown",
            Err(_) => "unreachable",
        };
        let role = apart(answer, verdict).map_or(role, |problem| problem.cause.name());
        let number = |of: fn(&pb::StatusResponse) -> u64| {
            status(answer).map_or_else(dash, |status| of(status).to_string())
        };
        table.row([
            member.name.clone(),
            if endpoint.is_empty() { dash() } else { endpoint.clone() },
            format!("{:x}", member.id),
            role.to_owned(),
            number(|status| status.raft_term),
            number(|status| status.raft_index),
            number(|status| status.raft_applied_index),
        ]);
    }
    table
}

/// One line, or one for each member if they differ.
fn versions(answers: &[Answer]) -> String {
    let version = |agreed, supported| {
        if agreed == supported {
            format!("{agreed}")
        } else {
            format!("{agreed} (supports {supported})")
        }
    };
    let of = |answer: &Answer| {
        let status = status(answer)?;
        let ours = status.versions.as_ref().map_or_else(String::new, |it| {
            let protocol = version(it.protocol_agreed, it.protocol_supported);
            format!(", protocol {protocol}, store {}", version(it.store_agreed, it.store_supported))
        });
        let api = if answer.etcd_id.is_some() { "" } else { " API" };
        Some((answer.member.name.clone(), format!("etcd{api} {}{ours}", status.version)))
    };
    let all: Vec<(String, String)> = answers.iter().filter_map(of).collect();
    match all.first() {
        Some((_, first)) if all.iter().all(|(_, it)| it == first) => {
            wrap("", &format!("Versions: {first}"))
        }
        _ => all.iter().map(|(name, it)| wrap("", &format!("Versions of {name}: {it}"))).collect(),
    }
}
