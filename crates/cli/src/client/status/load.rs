//! The heaviest clients and key prefixes, as `status` shows them.

use crate::output::{Table, human_bytes, readable};
use driftless_diagnosis::SHARES_MAX;
use driftless_etcd_api as pb;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// How many clients, and how many prefixes, are shown.
const ROWS: usize = 5;

/// The sum of the loads of all members, the heaviest first.
pub(super) struct Load {
    clients: Sums,
    prefixes: Sums,
}

struct Sums {
    rows: Vec<pb::LoadRow>,
    /// Whether a member may have left out names.
    are_lower_bounds: bool,
}

impl Load {
    pub(super) fn of<'a>(members: impl Iterator<Item = &'a pb::LoadResponse> + Clone) -> Self {
        Self {
            clients: sum(members.clone().map(|member| &member.clients)),
            prefixes: sum(members.map(|member| &member.prefixes)),
        }
    }

    /// Empty if there were no requests.
    pub(super) fn text(&self) -> String {
        let mut text = String::new();
        for (heading, Sums { rows, are_lower_bounds }) in
            [("CLIENT", &self.clients), ("KEYS", &self.prefixes)]
        {
            if rows.is_empty() {
                continue;
            }
            let mut table = Table::new([heading, "REQUESTS", "DATA", "TIME"]);
            for row in rows {
                table.row([
                    readable(&row.name),
                    row.requests.to_string(),
                    human_bytes(row.bytes),
                    format!("{:.1} s", row.time_us as f64 / 1e6),
                ]);
            }
            text.push('\n');
            text.push_str(&table.render(""));
            if *are_lower_bounds {
                text.push_str(
                    "These are lower bounds, because each member counts only its heaviest.\n",
                );
            }
        }
        text
    }

    pub(super) fn clients_json(&self) -> Value {
        self.clients.rows.iter().map(row_json).collect()
    }

    pub(super) fn prefixes_json(&self) -> Value {
        self.prefixes.rows.iter().map(row_json).collect()
    }
}

fn row_json(row: &pb::LoadRow) -> Value {
    json!({
        "name": readable(&row.name),
        "requests": row.requests,
        "bytes": row.bytes,
        "time_us": row.time_us,
    })
}

fn sum<'a>(lists: impl Iterator<Item = &'a Vec<pb::LoadRow>> + Clone) -> Sums {
    let are_lower_bounds = lists.clone().any(|rows| rows.len() >= SHARES_MAX);
    let mut sums: BTreeMap<&[u8], pb::LoadRow> = BTreeMap::new();
    for row in lists.flatten() {
        let empty = || pb::LoadRow { name: row.name.clone(), ..pb::LoadRow::default() };
        let sum = sums.entry(&row.name).or_insert_with(empty);
        sum.requests += row.requests;
        sum.bytes += row.bytes;
        sum.time_us += row.time_us;
    }
    let mut sums: Vec<pb::LoadRow> = sums.into_values().collect();
    // As the members choose them: a request counts like a KiB.
    sums.sort_by_key(|row| std::cmp::Reverse(row.requests + (row.bytes >> 10)));
    sums.truncate(ROWS);
    Sums { rows: sums, are_lower_bounds }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loads_of_members_are_added() {
        let row = |name: &'static str, requests, bytes| pb::LoadRow {
            name: name.into(),
            requests,
            bytes,
            time_us: 500_000,
        };
        let member = |clients| pb::LoadResponse { clients, ..pb::LoadResponse::default() };
        let members = [
            member(vec![row("10.0.0.7", 9, 100), row("10.0.0.8", 5, 100)]),
            member(vec![row("10.0.0.8", 5, 2_000)]),
        ];
        let load = Load::of(members.iter());
        let expected = "\nCLIENT    REQUESTS  DATA     TIME\n\
                        10.0.0.8  10        2.1 KiB  1.0 s\n\
                        10.0.0.7  9         100 B    0.5 s\n";
        assert_eq!(load.text(), expected);
        assert_eq!(Load::of([].iter()).text(), "");
        let crowded = [member(vec![row("10.0.0.7", 1, 1); SHARES_MAX])];
        assert!(Load::of(crowded.iter()).text().contains("lower bounds"));
    }
}
