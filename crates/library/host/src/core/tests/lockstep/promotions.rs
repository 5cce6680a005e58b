//! Moves and hand-overs to hosts whose state machines block.

use super::{Hosts, IDS};
use crate::metadata::{Command, METADATA_GROUP, host_of};
use crate::port::HostAction;
use driftless_node::raft::{GroupId, NodeId, Promotion, Raft, Term};

const GROUP: GroupId = GroupId(7);
const OLD: NodeId = NodeId(1);
const NEW: [NodeId; 2] = [NodeId(2), NodeId(3)];

#[test]
fn a_move_under_load_ends_once_all_new_members_work_at_the_same_time() {
    for promotion in [Promotion::ByHand, Promotion::All] {
        let mut hosts = Hosts::start(0);
        hosts.host(OLD).core.shared.settings.options.raft.promotion = promotion;
        hosts.propose(METADATA_GROUP, Command::Create(GROUP, [OLD].into()).encode());
        hosts.advance_ms(3_000);
        hosts.propose(METADATA_GROUP, Command::Move(GROUP, NEW.into()).encode());
        for host in NEW {
            hosts.host(host).blocked = Some(Vec::new());
            hosts.run_commands();
            assert_eq!(hosts.voters_known_to(OLD), [OLD], "{promotion:?}");
        }
        // The other new member had worked before.
        hosts.unblock(NEW[0]);
        hosts.run_commands();
        assert_eq!(hosts.voters_known_to(OLD), [OLD], "{promotion:?}");
        hosts.unblock(NEW[1]);
        hosts.run_commands();
        assert_eq!(hosts.voters_known_to(NEW[0]), NEW, "{promotion:?}");
    }
}

#[test]
fn a_leader_leaves_followers_that_do_not_serve_only_for_a_successor_that_does() {
    let spare = NodeId(4);
    for has_successor in [false, true] {
        let mut hosts = Hosts::new(&[IDS[0], IDS[1], IDS[2], spare]);
        hosts.propose(METADATA_GROUP, Command::Create(GROUP, IDS.into()).encode());
        hosts.advance_ms(10_000);
        let leader = hosts.leader_known_to(OLD);
        let mut target: Vec<NodeId> = IDS.into_iter().filter(|id| *id != leader).collect();
        for &follower in &target {
            hosts.host(follower).blocked = Some(Vec::new());
        }
        hosts.run_commands();

        if has_successor {
            target.push(spare);
        }
        hosts.propose(
            METADATA_GROUP,
            Command::Move(GROUP, target.iter().copied().collect()).encode(),
        );
        hosts.advance_ms(10_000);
        let expected = if has_successor { &target[..] } else { &IDS };
        assert_eq!(hosts.voters_known_to(target[0]), expected);
    }
}

#[test]
fn the_preferred_voter_gets_the_leadership_only_while_it_is_fit() {
    let mut hosts = Hosts::start(0);
    hosts.propose(METADATA_GROUP, Command::Create(GROUP, IDS.into()).encode());
    hosts.advance_ms(10_000);
    let preferred = hosts.leader_known_to(OLD);
    let others: Vec<NodeId> = IDS.into_iter().filter(|id| *id != preferred).collect();
    hosts.propose(METADATA_GROUP, Command::Move(GROUP, others.iter().copied().collect()).encode());
    hosts.advance_ms(10_000);

    hosts.propose(METADATA_GROUP, Command::Move(GROUP, IDS.into()).encode());
    while hosts.voters_known_to(others[0]).len() < IDS.len() {
        hosts.advance_ms(10);
    }
    hosts.host(preferred).blocked = Some(Vec::new());
    let term = hosts.term_known_to(others[0]);
    hosts.run_commands();
    assert_eq!(hosts.term_known_to(others[0]), term);

    hosts.unblock(preferred);
    hosts.advance_ms(30_000);
    assert_eq!(hosts.leader_known_to(others[0]), preferred);
}

impl Hosts {
    fn run_commands(&mut self) {
        for _ in 0..200 {
            self.propose(GROUP, "a command".into());
            self.settle();
            self.advance_ms(50);
        }
    }

    fn unblock(&mut self, host: NodeId) {
        for job in self.host(host).blocked.take().unwrap() {
            self.execute(host, HostAction::Run(job), &mut Vec::new());
        }
    }

    fn raft_on(&self, host: NodeId) -> &Raft {
        self.all[&host].core.node(GROUP).unwrap().raft()
    }

    fn leader_known_to(&self, host: NodeId) -> NodeId {
        host_of(self.raft_on(host).leader().unwrap())
    }

    fn term_known_to(&self, host: NodeId) -> Term {
        self.raft_on(host).term()
    }

    fn voters_known_to(&self, host: NodeId) -> Vec<NodeId> {
        self.raft_on(host).membership().every_voter().map(host_of).collect()
    }
}
