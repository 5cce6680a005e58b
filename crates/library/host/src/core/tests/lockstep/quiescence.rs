//! Idle groups keep their leaders.

use super::{HostEvent, Hosts, IDS};
use driftless_node::LinkId;
use driftless_node::raft::{GroupId, Role, Term};
use std::collections::BTreeMap;

const GROUPS: u64 = 30;

#[test]
fn a_broken_connection_between_two_followers_causes_no_election() {
    let mut hosts = Hosts::start(GROUPS);
    let led_by_first = |hosts: &Hosts| -> BTreeMap<u64, Term> {
        let raft = |group| hosts.all[&IDS[0]].core.node(GroupId(group)).unwrap().raft();
        let led = (0..GROUPS).filter(|group| raft(*group).role() == Role::Leader);
        led.map(|group| (group, raft(group).term())).collect()
    };
    let before = led_by_first(&hosts);
    assert!(!before.is_empty());

    hosts.has_faults = true;
    let link = hosts.links.iter().rposition(|ends| !ends.contains(&IDS[0])).unwrap();
    for id in hosts.links[link] {
        hosts.host(id).events.push(HostEvent::Closed(LinkId(link as u64)));
    }
    // As a dialler does.
    let [from, to] = hosts.links[link];
    let link = LinkId(hosts.links.len() as u64);
    hosts.links.push([from, to]);
    hosts.host(from).events.push(HostEvent::Connected(link, to));
    hosts.host(to).events.push(HostEvent::Accepted(link));
    hosts.advance_ms(10_000);

    let mut after = led_by_first(&hosts);
    after.retain(|group, _| before.contains_key(group));
    assert_eq!(after, before);
}
