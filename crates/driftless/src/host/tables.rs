//! The tables of hosts and of groups that `driftless app` prints.

use super::handle::Host;
use driftless_host::{State, Survey, name_hosts};
use driftless_node::raft::NodeId;
use std::collections::BTreeMap;
use std::fmt::Write as _;

const OTHER_CLUSTER: &str = "\nA host of another cluster has another history. It has another name or list of hosts, or was not restored \
    from the same file, or one side has begun again on empty disks. Find out which side has the right data before you replace a disk.\n";

impl Host {
    pub(super) fn table_of_groups(&self, survey: &Survey) -> String {
        let problems = survey.health(self.id()).problems;
        let mut table = "GROUP     HOSTS         LEADER  STATE\n".to_owned();
        for (group, record) in survey.metadata().groups() {
            let hosts: Vec<String> = record.hosts().iter().map(|host| host.0.to_string()).collect();
            let leader = survey
                .leading_host(group)
                .map_or_else(|| "-".to_owned(), |host| host.0.to_string());
            let state = problems.get(&group).map_or("whole", String::as_str);
            let _ = writeln!(table, "{:<8}  {:12}  {leader:6}  {state}", group.0, hosts.join(","));
        }
        table
    }

    pub(super) fn table_of_hosts(&self, survey: &Survey) -> String {
        let members = self.read_metadata(count_members);
        let mut table = "HOST    MEMBERS  STATE          ADDRESS\n".to_owned();
        let mut hint = "";
        for (id, host) in self.hosts().members {
            let contact =
                self.metadata.shared.counters.known_contact(id).map(|contact| contact.read());
            let state = match self.metadata.reached_for(id) {
                _ if id == self.id() => "this host",
                Some(_) => "connected",
                None if contact.is_some_and(|contact| contact.is_in_other_cluster) => {
                    hint = OTHER_CLUSTER;
                    "OTHER CLUSTER"
                }
                None => "not connected",
            };
            let _ = writeln!(
                table,
                "{:<6}  {:<7}  {state:13}  {}",
                id.0,
                members.get(&id).unwrap_or(&0),
                host.address.unwrap_or_default()
            );
        }
        let mut zones: BTreeMap<_, Vec<NodeId>> = BTreeMap::new();
        for host in self.hosts().members.into_keys() {
            if let Some(zone) = survey.zone_of(host) {
                zones.entry(zone).or_default().push(host);
            }
        }
        if zones.len() > 1 {
            table.push('\n');
            for (zone, hosts) in &zones {
                let _ = writeln!(table, "zone {}: {}", zone.0, name_hosts(hosts));
            }
        }
        table + hint
    }
}

fn count_members(metadata: &State) -> BTreeMap<NodeId, usize> {
    let mut counts = BTreeMap::new();
    for host in metadata.groups().flat_map(|(_, record)| record.hosts()) {
        *counts.entry(host).or_default() += 1;
    }
    counts
}
