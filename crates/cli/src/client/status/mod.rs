//! `status`: the verdict, and the state of each member.

mod answer;
mod load;
mod may_stop;
mod programs;
pub(super) mod survey;
mod text;

use super::Connection;
use super::inspect::member_json;
use crate::failure::Failure;
use crate::output::{join_lines, notify, print_json};
use answer::{Answer, Reported};
use clap::Args;
use driftless_diagnosis::{Contact, Member, Problem, State, Verdict, judge};
use driftless_etcd_api as pb;
use load::Load;
use serde_json::{Value, json};
use std::time::Duration;
use survey::{Survey, survey};

/// Say whether the cluster is healthy, what is wrong, and what to do
#[derive(Args)]
#[command(after_help = "\
Asks all members. Without --check and --may-stop, the exit code is 1 if a member does not answer,
knows no leader, has an alarm, or is on the side of a migration that does not serve.

LAG counts the committed entries that a member has not applied. CONTACT is the time since the
leader heard from it. SYNC is the mean time of its writes to the log in the last 10 s, and
ROUND TRIP that to the leader.

The versions of the protocol and the store are those that all members use. If a member supports a
newer one, it is shown too. It is used as soon as all members support it.

CLIENT and KEYS show the load of the last minute: the heaviest clients, by the common name in their
certificate or their address, and the prefixes of their keys. TIME is the sum of the durations of their
requests.

Examples:
  driftless status
  driftless status --check || echo \"see docs/operators/troubleshooting.md\"
  driftless status --may-stop n1 --wait 10m && ssh n1 sudo systemctl restart driftless
  driftless status --endpoints 10.0.0.1:2379 --json")]
pub(crate) struct StatusArguments {
    /// Exit with the verdict: 0 healthy, 6 degraded, 7 unavailable
    #[arg(long)]
    check: bool,
    /// Say whether the others keep a quorum if this member stops: exit with 0 if so, otherwise with 6
    #[arg(long, value_name = "MEMBER", conflicts_with = "check")]
    may_stop: Option<String>,
    /// With --may-stop: wait for up to this long until the member may stop, such as 10m
    #[arg(long, value_name = "TIME", requires = "may_stop", value_parser = crate::duration::seconds)]
    wait: Option<Duration>,
    #[command(flatten)]
    connection: Connection,
}

pub(super) async fn run(arguments: &StatusArguments) -> Result<(), Failure> {
    if let Some(name) = &arguments.may_stop {
        return may_stop::run(&arguments.connection, name, arguments.wait.unwrap_or_default())
            .await;
    }
    let cluster = arguments.connection.cluster()?;
    let Survey { answers, mut members, programs, strangers, .. } =
        survey(&arguments.connection, &cluster).await?;
    let mut verdict = judge(&mut members, &programs);
    for endpoint in strangers {
        verdict.add_stranger(endpoint.as_str());
    }
    let load = Load::of(answers.iter().map(|answer| &answer.load));
    if arguments.connection.json {
        let members: Vec<Value> = answers.iter().zip(&members).map(answer_json).collect();
        let (clients, prefixes) = (load.clients_json(), load.prefixes_json());
        print_json(&json!({
            "verdict": verdict, "members": members, "clients": clients, "prefixes": prefixes,
        }))?;
    } else {
        text::print_status(&verdict, &answers, &members, &load)?;
    }
    // The verdict explains the members that do not answer, but not a call that was refused.
    let mut running =
        answers.iter().filter(|it| arguments.check && it.contact == Contact::Connected);
    if let Some(reason) = running.find_map(|it| it.status.as_ref().err()) {
        notify(&format!("status: some columns are unknown: {reason}"));
    }
    match verdict.state {
        _ if !arguments.check => {
            errors(&answers, &verdict).map_or(Ok(()), |errors| Err(Failure::new(errors)))
        }
        State::Healthy => Ok(()),
        State::Degraded => Err(Failure::Command(6)),
        State::Unavailable => Err(Failure::Command(7)),
    }
}

fn role(member_id: u64, status: &pb::StatusResponse) -> &'static str {
    match status.leader {
        0 => "no leader",
        leader if leader == member_id => "leader",
        _ if status.is_learner => "learner",
        _ if status.role() == pb::MemberRole::Witness => "witness",
        _ => "follower",
    }
}

/// The problem of a member that runs, but not as a part of the cluster that is judged.
fn apart<'a>(answer: &Answer, verdict: &'a Verdict) -> Option<&'a Problem> {
    let name = if answer.member.name.is_empty() { answer.id() } else { answer.member.name.clone() };
    let mut own = verdict.problems.iter().filter(|it| it.member.as_ref() == Some(&name));
    own.find(|it| it.cause.is_apart())
}

fn errors(answers: &[Answer], verdict: &Verdict) -> Option<String> {
    let mut errors = Vec::new();
    for answer @ Answer { member, endpoint, status, .. } in answers {
        if let Some(problem) = apart(answer, verdict) {
            errors.push(problem.text.clone());
            continue;
        }
        let name = if member.name.is_empty() { endpoint } else { &member.name };
        match status {
            Ok(Reported::Witness(_)) => {}
            Err(reason) => errors.push(format!("{name} does not answer: {reason}")),
            Ok(Reported::Status(status)) if status.leader == 0 => {
                errors.push(format!("{name} knows no leader. Is a majority of the members up?"));
            }
            Ok(Reported::Status(status)) => {
                errors.extend(status.errors.iter().map(|error| format!("{name}: {error}")));
            }
        }
    }
    (!errors.is_empty()).then(|| join_lines(errors))
}

fn answer_json((answer, judged): (&Answer, &Member)) -> Value {
    let mut object = member_json(&answer.member);
    object["endpoint"] = answer.endpoint.clone().into();
    match &answer.status {
        Ok(Reported::Status(status)) => {
            object["role"] = role(answer.member.id, status).into();
            object["leader"] = format!("{:x}", status.leader).into();
            object["term"] = status.raft_term.into();
            object["committed"] = status.raft_index.into();
            object["applied"] = status.raft_applied_index.into();
            object["size_bytes"] = status.db_size.into();
            object["version"] = status.version.clone().into();
            object["errors"] = status.errors.clone().into();
            if let Some(versions) = &status.versions {
                let pair = |agreed, supported| json!({ "agreed": agreed, "supported": supported });
                object["protocol"] = pair(versions.protocol_agreed, versions.protocol_supported);
                object["store"] = pair(versions.store_agreed, versions.store_supported);
            }
        }
        Ok(Reported::Witness(role)) => object["role"] = (*role).into(),
        Err(reason) => object["silent"] = reason.clone().into(),
    }
    object["is_working"] = judged.is_working.into();
    object["lag"] = judged.lag.into();
    object["last_contact_ms"] = judged.last_contact_ms.into();
    object["facts"] = json!(judged.facts);
    object
}
