//! A move to hosts whose state machines block.

use super::Hosts;
use crate::directory::{Command, DIRECTORY};
use crate::port::HostAction;
use driftless_node::raft::{GroupId, NodeId, Promotion};

const GROUP: GroupId = GroupId(7);
const OLD: NodeId = NodeId(1);
const NEW: [NodeId; 2] = [NodeId(2), NodeId(3)];

#[test]
fn a_move_under_load_ends_once_all_new_members_work_at_the_same_time() {
    for promotion in [Promotion::ByHand, Promotion::All] {
        let mut hosts = Hosts::start(0);
        hosts.host(OLD).core.shared.settings.options.raft.promotion = promotion;
        hosts.propose(DIRECTORY, Command::Create(GROUP, [OLD].into()).encode());
        hosts.advance_ms(3_000);
        hosts.propose(DIRECTORY, Command::Move(GROUP, NEW.into()).encode());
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

    fn voters_known_to(&self, host: NodeId) -> Vec<NodeId> {
        self.all[&host].core.node(GROUP).unwrap().raft().membership().every_voter().collect()
    }
}
