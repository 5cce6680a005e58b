//! Recoveries from the disks of hosts that fail while a group moves.

use super::{Hosts, Work};
use crate::backup::Salvage;
use crate::files::Files;
use crate::metadata::{Command, METADATA_GROUP};
use crate::survivor::Risk;
use driftless_node::log::memory::MemoryDisk;
use driftless_node::log::{Log, Options};
use driftless_node::raft::{GroupId, NodeId, Raft, Role, Time};
use driftless_node::{ClientRequest, RequestToken};

const HOSTS: [NodeId; 5] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4), NodeId(5)];
const LEADER: NodeId = NodeId(2);
const GROUP: GroupId = GroupId(7);
const COMMAND: &[u8] = b"an acknowledged command";

#[test]
fn a_majority_keeps_the_command() {
    let mut hosts = Hosts::with_group_on(&[1, 2, 3]);
    let mut disks = hosts.cut_power(&[1]);
    hosts.commit_command();
    disks.extend(hosts.cut_power(&[3]));
    assert_eq!(recover(disks), Outcome { risk: Risk::None, has_command: true });
}

#[test]
fn logs_that_end_with_a_joint_membership_may_lose_commands() {
    let mut hosts = Hosts::with_group_on(&[1, 2, 3]);
    hosts.move_until(&[1, 2, 4], |leader| !leader.membership().contains(NodeId(3)));
    let disks = hosts.cut_power(&[1, 3]);
    hosts.commit_command();
    assert_eq!(recover(disks), Outcome { risk: Risk::MissedCommands, has_command: false });
}

#[test]
fn one_of_two_voters_may_have_been_removed() {
    let mut hosts = Hosts::with_group_on(&[1, 2]);
    let disks = hosts.cut_power(&[1]);
    hosts.advance_ms(500);
    hosts.propose(METADATA_GROUP, Command::Move(GROUP, [LEADER].into()).encode());
    hosts.commit_command();
    assert_eq!(recover(disks), Outcome { risk: Risk::MissedChange, has_command: false });
}

#[test]
fn a_leader_that_has_stored_its_removal_has_usable_data() {
    let mut hosts = Hosts::with_group_on(&[1, 2, 3]);
    hosts.commit_command();
    hosts.move_until(&[1, 3, 4], |leader| !leader.membership().contains(LEADER));
    assert_eq!(
        recover(hosts.cut_power(&[2])),
        Outcome { risk: Risk::MissedCommands, has_command: true }
    );
}

#[derive(Debug, PartialEq)]
struct Outcome {
    risk: Risk,
    has_command: bool,
}

fn recover(disks: Vec<MemoryDisk>) -> Outcome {
    let open = |disk| {
        let files = Files::open(disk).unwrap();
        let opened = Log::open(files.for_log(), None, Options::small(1 << 20)).unwrap();
        (files, opened)
    };
    let salvage = Salvage::plan(disks.into_iter().map(open).collect()).unwrap();
    let mut file = Vec::new();
    salvage.write(1, &mut file).unwrap();
    let (_, survivor) = salvage.groups().next().unwrap();
    Outcome {
        risk: survivor.expect("the group has data").risk,
        has_command: file.windows(COMMAND.len()).any(|bytes| bytes == COMMAND),
    }
}

impl Hosts {
    /// [`LEADER`] leads the group and the metadata group.
    fn with_group_on(ids: &[u64]) -> Self {
        let mut hosts = Self::new(&HOSTS);
        hosts.advance_ms(10_000);
        hosts.propose(
            METADATA_GROUP,
            Command::Create(GROUP, ids.iter().copied().map(NodeId).collect()).encode(),
        );
        hosts.advance_ms(20_000);
        for group in [METADATA_GROUP, GROUP] {
            if hosts.raft(LEADER, group).role() != Role::Leader {
                let transfer = ClientRequest::Transfer {
                    token: RequestToken(0),
                    to: LEADER,
                    deadline: Time(u64::MAX),
                };
                hosts.request(group, Role::Leader, transfer);
                hosts.advance_ms(1_000);
            }
        }
        hosts
    }

    fn raft(&self, host: NodeId, group: GroupId) -> &Raft {
        self.all[&host].core.node(group).unwrap().raft()
    }

    fn move_until(&mut self, ids: &[u64], is_reached: impl Fn(&Raft) -> bool) {
        self.propose(
            METADATA_GROUP,
            Command::Move(GROUP, ids.iter().copied().map(NodeId).collect()).encode(),
        );
        for id in HOSTS.into_iter().cycle().take(100_000) {
            self.now = self.now.after(200);
            self.flush(id);
            if is_reached(self.raft(LEADER, GROUP)) {
                return;
            }
        }
        panic!("the move does not reach this step");
    }

    fn cut_power(&mut self, ids: &[u64]) -> Vec<MemoryDisk> {
        self.has_faults = true;
        ids.iter().map(|id| self.all.remove(&NodeId(*id)).unwrap().disk.fork()).collect()
    }

    fn commit_command(&mut self) {
        self.advance_ms(1_000);
        self.work = Work::default();
        self.propose(GROUP, COMMAND.into());
        self.advance_ms(1_000);
        assert_eq!(self.work.answers, 1);
    }
}
