//! The text of `driftless app status`. It uses only published values, and never waits for the node.

use crate::handle::Handle;
use crate::operations::prometheus::verdict;
use driftless_node::health::StateProblem;
use driftless_node::machine::StateMachine;
use driftless_node::{MemberKind, Readmission, Status, Upgrade};
use std::time::Duration;

/// A consensus thread that is this late counts as blocked.
const BLOCKED_AFTER: Duration = Duration::from_secs(1);

pub(super) fn text<M: StateMachine>(handle: &Handle<M>, is_replacement: bool) -> String {
    let status = handle.status();
    let Status { node_id, term, last, commit_index, applied_index, .. } = status;
    let leader = status.leader.map_or("none".to_owned(), |id| id.to_string());
    let snapshot = status.snapshot.map_or("none".to_owned(), |it| it.index.0.to_string());
    let mut lines = vec![
        format!("member      {node_id}"),
        format!("leader      {leader}, in term {}", term.0),
        format!(
            "entries     last {}, committed {}, applied {}, snapshot {snapshot}",
            last.index.0, commit_index.0, applied_index.0
        ),
        format!("comparison  {}", verdict(&handle.watch_comparison().borrow(), node_id)),
        format!("outcomes    {}", handle.watch_comparison().borrow().confirmation),
    ];
    if !status.is_witness {
        lines.extend(version_lines(&handle.upgrade()));
    }
    let late = handle.shared.inbox.overdue_by(handle.shared.clock.now());
    if late >= BLOCKED_AFTER {
        lines.push(format!(
            "problem     the consensus thread has been blocked for {late:.0?}, so these values are \
             old: check `apply`"
        ));
    }
    let comparison = handle.watch_comparison().borrow().clone();
    let of_own = StateProblem::known_to(node_id, &comparison).filter(|(id, _)| *id == node_id);
    if let Some((_, problem)) = of_own.max().filter(|(_, problem)| problem.stops_service()) {
        lines.push(format!("problem     this member {problem}"));
    }
    if status.low_space {
        lines.push("problem     the disk is nearly full".to_owned());
    }
    let members = member_lines(handle, &status);
    if !members.is_empty() {
        lines.push(String::new());
        lines.extend(members);
    } else if is_replacement {
        lines.push(format!(
            "problem     this member has a new disk: run `driftless app readmit {node_id}` on \
             another member"
        ));
    } else {
        lines.push("problem     this member waits until the cluster adds it".to_owned());
    }
    lines.join("\n") + "\n"
}

/// The version of the protocol is shown only while it differs.
fn version_lines(upgrade: &Upgrade) -> Vec<String> {
    let agreed = upgrade.agreed;
    let members = upgrade.members.iter().map(|(id, versions)| match versions {
        None => format!(", member {id} is not connected"),
        Some(it) if it.protocol == agreed.protocol => format!(", member {id} has {}", it.machine),
        Some(it) => format!(", member {id} has {} with protocol {}", it.machine, it.protocol),
    });
    let mut lines =
        vec![format!("version     {} is agreed{}", agreed.machine, members.collect::<String>())];
    lines.extend(upgrade.waits_for.as_ref().map(|wait| format!("upgrade     {wait}")));
    lines
}

/// A table of the members, or no lines if this member knows none.
fn member_lines<M: StateMachine>(handle: &Handle<M>, status: &Status) -> Vec<String> {
    let followers = handle.followers().unwrap_or_default();
    let readmissions = handle.shared.views.readmissions.borrow().clone();
    let comparison = handle.watch_comparison().borrow().clone();
    let peers = handle.metrics().peers;
    let is_in_other_cluster =
        |id| peers.get(&id).is_some_and(|peer| peer.contact.is_in_other_cluster);
    let mut rows = vec![["ID", "ROLE", "ADDRESS", "STATE"].map(str::to_owned)];
    for (id, member) in handle.members().members {
        let role = match member.kind {
            _ if status.leader == Some(id) => "leader",
            MemberKind::Voter => "voter",
            MemberKind::Learner => "learner",
            MemberKind::Witness => "witness",
        };
        let mut state = vec![match handle.reached_for(id) {
            _ if id == status.node_id => "this member".to_owned(),
            Some(_) => "connected".to_owned(),
            None if is_in_other_cluster(id) => "belongs to another cluster".to_owned(),
            None => "not connected".to_owned(),
        }];
        let follower = followers.iter().find(|it| it.id == id && it.lag > 0);
        state.extend(follower.map(|it| format!("lacks {} entries", it.lag)));
        state.extend(comparison.differing.contains(&id).then(|| "diverged".to_owned()));
        state.extend(
            comparison.absent.contains(&id).then(|| "takes no part in comparisons".to_owned()),
        );
        state.extend(readmissions.get(&id).map(|stage| match stage {
            Readmission::Waits { .. } => {
                format!("has a new disk: run `driftless app readmit {id}`")
            }
            Readmission::CatchesUp => format!("votes again after `driftless app readmit {id}`"),
        }));
        let address = member.address.unwrap_or_default();
        rows.push([id.to_string(), role.to_owned(), address, state.join(", ")]);
    }
    if rows.len() == 1 {
        return Vec::new();
    }
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let (ids, addresses) = (width(0), width(2));
    let line = |[id, role, address, state]: &[String; 4]| {
        format!("{id:ids$}  {role:7}  {address:addresses$}  {state}")
    };
    rows.iter().map(line).collect()
}
