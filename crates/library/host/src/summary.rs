//! Text about thousands of groups that fits on a screen.

use driftless_node::raft::{GroupId, NodeId};
use std::collections::BTreeMap;
use std::fmt::Write as _;

const LINES_MAX: usize = 20;
const IDS_MAX: usize = 8;

/// One line for each different text, with the first of its groups.
pub fn summarise(texts: &BTreeMap<GroupId, String>) -> String {
    let mut by_text: BTreeMap<&str, Vec<GroupId>> = BTreeMap::new();
    for (group, text) in texts {
        by_text.entry(text).or_default().push(*group);
    }
    let mut lines = String::new();
    for (text, groups) in by_text.iter().take(LINES_MAX) {
        let _ = writeln!(lines, "{}: {text}", name_groups(groups));
    }
    let others: Vec<GroupId> = by_text.into_values().skip(LINES_MAX).flatten().collect();
    if !others.is_empty() {
        let _ = writeln!(lines, "{}: not shown", name_groups(&others));
    }
    lines
}

/// For example, "groups 1, 2, 3". A long list ends with the number of the others.
pub(crate) fn name_groups(groups: &[GroupId]) -> String {
    let first = name("group", groups.iter().take(IDS_MAX).map(|group| group.0));
    if groups.len() > IDS_MAX {
        format!("{first} and {} more", groups.len() - IDS_MAX)
    } else {
        first
    }
}

/// For example, "hosts 1, 2, 3".
pub fn name_hosts<'a>(hosts: impl IntoIterator<Item = &'a NodeId>) -> String {
    name("host", hosts.into_iter().map(|host| host.0))
}

fn name(kind: &str, ids: impl Iterator<Item = u64>) -> String {
    let ids: Vec<String> = ids.map(|id| id.to_string()).collect();
    format!("{kind}{} {}", if ids.len() == 1 { "" } else { "s" }, ids.join(", "))
}
