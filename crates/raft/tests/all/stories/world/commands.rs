//! The commands of the stories.
//!
//! | command | effect |
//! |---|---|
//! | `members 3` | start three members, S1 to S3, with empty disks |
//! | `members 3 no-pre-vote no-check-quorum small` | the same with other settings (see below) |
//! | `members 3 ticks` | an election timeout is 4 µs and a heartbeat interval 1 µs, without jitter, and the clock drift of leases is 50 %: for stories that a search found |
//! | `log S1 term 6: 1 1 4` | restart S1 with this term, and entries of these terms |
//! | `log S1 term 6 vote S2: 1 1, 2 is S1 S2` | the same with this vote, and with this membership at entry 2 |
//! | `campaign S1` | S1 starts an election |
//! | `timeout S1` | advance the clock to the deadline of S1, and wake S1 |
//! | `beat S1` | advance the clock by 100 ms, and wake S1: the heartbeat of a leader |
//! | `sleep 500` | advance the clock by milliseconds |
//! | `propose S1 2` | propose two entries to S1 |
//! | `join S4` | start S4 with an empty disk and without a membership |
//! | `change S1 +S4 -S2` | ask S1 to add S4 and to remove S2; also `learner:S4`, `witness:S4`, `promote:S4`, `demote:S4`, `readmit:S4:77` (with disk 77), and `forced` |
//! | `transfer S1 S2 500` | ask S1 to transfer its leadership to S2 within milliseconds |
//! | `stall S1`, `recover S1` | report to S1 that its disk does not respond, or that it responds again |
//! | `pause S1` | report to S1 that its process was suspended |
//! | `read S1` | send a read request to S1 |
//! | `sync S1`, `sync S1 one` | make all writes of S1 durable, or the oldest one |
//! | `slow S1`, `fast S1` | exclude S1 from the syncs of `run`, or include it again |
//! | `deliver S1 S2`, `deliver S1 S2 one` | deliver all messages from S1 to S2, or the oldest one |
//! | `drop S1 S2`, `drop S1 S2 one` | lose all messages from S1 to S2, or the oldest one |
//! | `repeat S1 S2` | deliver the oldest message from S1 to S2, and keep it in flight |
//! | `deliver S1 S2 VoteReply term 1, yes` | deliver the oldest message with this text; also `drop` and `repeat` |
//! | `again S1 S2 Append …` | put a message that was delivered before in flight again |
//! | `cut S1`, `cut S1 S2` | from now on, lose all messages from and to S1, or between both |
//! | `heal` | restore all links |
//! | `live 1500` | run for milliseconds, with all messages, writes and timeouts |
//! | `run` | deliver all messages and complete all writes, until nothing is left to do |
//! | `break S1 S2` | report to S1 that its connection to S2 was lost |
//! | `crash S1`, `restart S1` | stop S1 and lose what is not durable; start it again |
//! | `crash S1 2` | the same after two of its writes are durable |
//! | `clock S1 3` | advance only the clock of S1, by microseconds |
//! | `wipe S1 77` | replace the disk of S1 with an empty one of this incarnation |
//! | `chunk S1 S2 5 900` | report to S1 that S2 has this many bytes of its snapshot up to 5 |
//! | `fail S1 S2` | report to S1 that its snapshot transfer to S2 has failed |
//! | `compact S1 5` | a snapshot of S1 covers the entries up to 5 |
//! | `snapshot S1`, `store S1` | S1 begins a snapshot, which becomes durable: the algorithm is not notified |
//! | `show` | print terms, roles and logs |
//! | `quietly …` | the same command without output |
//!
//! The settings of `members`:
//!
//! | setting | effect |
//! |---|---|
//! | `no-pre-vote`, `no-check-quorum` | without pre-vote or check-quorum |
//! | `small` | one entry per message |
//! | `chunks` | snapshots are sent in chunks |
//! | `delegate` | followers send snapshots on the leader's behalf |
//! | `readmit` | voters that lost their disk are promoted automatically |
//! | `lease` | with leases, and a clock drift of 10 % |
//! | `ranked` | S3 has the first election rank, then S2 |
//! | `quiesce` | idle clusters quiesce after 250 ms |
//! | `zones` | S1 and S2 are in one zone, the others in another, and entries are stored in both |

use super::World;
use driftless_raft::{
    Change, HardState, Index, Input, LogTerms, Membership, MembershipEntry, NodeId, ReadId,
    SnapshotOutcome, Term, TermRange,
};

impl World {
    pub(crate) fn execute(&mut self, command: &str) {
        if let Some(rest) = command.strip_prefix("quietly ") {
            self.execute(rest);
            self.output.clear();
            return;
        }
        if let Some(rest) = command.strip_prefix("log ") {
            return self.preset(rest);
        }
        let words: Vec<&str> = command.split_whitespace().collect();
        match words[..] {
            ["members", size, ref flags @ ..] => self.start_group(size.parse().unwrap(), flags),
            ["join", name] => self.add_member(id(name), &Membership::default()),
            ["change", name, ref changes @ ..] => {
                let forced = changes.contains(&"forced");
                let changes = changes.iter().filter(|&&word| word != "forced");
                let changes = changes.map(|word| change(word)).collect();
                self.step(id(name), Input::ChangeMembership { changes, forced });
            }
            ["transfer", name, to, millis] => {
                let deadline = self.now.after(1_000 * millis.parse::<u64>().unwrap());
                self.step(id(name), Input::TransferLeadership { to: id(to), deadline });
            }
            ["stall", name] => self.step(id(name), Input::DiskStalled),
            ["pause", name] => self.step(id(name), Input::Paused),
            ["recover", name] => self.step(id(name), Input::DiskRecovered),
            ["campaign", name] => self.step(id(name), Input::Campaign),
            ["timeout", name] => {
                let deadline = self.raft(id(name)).deadline().expect("a deadline");
                self.now = self.now.max(deadline);
                self.step(id(name), Input::Wake);
            }
            ["beat", name] => {
                self.now = self.now.after(if self.flag("ticks") { 1 } else { 100_000 });
                self.step(id(name), Input::Wake);
            }
            ["clock", name, micros] => {
                self.member(id(name)).ahead += micros.parse::<u64>().unwrap();
            }
            ["snapshot" | "store", _] => {}
            ["sleep", millis] => self.now = self.now.after(1_000 * millis.parse::<u64>().unwrap()),
            ["propose", name, count] => {
                self.step(id(name), Input::Propose { count: count.parse().unwrap() });
            }
            ["read", name] => {
                self.reads += 1;
                let deadline = self.now.after(5_000_000);
                self.step(id(name), Input::Read { id: ReadId(self.reads), deadline });
            }
            ["sync", name] => while self.sync_one(id(name)) {},
            ["sync", name, "one"] => {
                if !self.sync_one(id(name)) {
                    self.print(id(name), "has nothing to write");
                }
            }
            ["slow", name] => self.member(id(name)).slow = true,
            ["fast", name] => self.member(id(name)).slow = false,
            ["deliver", from, to] => while self.deliver_one(id(from), id(to)) {},
            ["deliver", from, to, "one"] => {
                assert!(self.deliver_one(id(from), id(to)), "nothing to deliver");
            }
            ["drop", from, to] => while self.drop_one(id(from), id(to)) {},
            ["drop", from, to, "one"] => {
                assert!(self.drop_one(id(from), id(to)), "nothing to drop");
            }
            ["repeat", from, to] => {
                let link = self.links.get_mut(&(id(from), id(to))).expect("a message");
                let message = link.front().expect("a message").clone();
                link.push_front(message);
                self.deliver_one(id(from), id(to));
            }
            [verb @ ("deliver" | "drop" | "repeat" | "again"), from, to, ..] => {
                let text = command.splitn(4, ' ').nth(3).unwrap();
                self.pick(verb, id(from), id(to), text);
            }
            ["cut", name] => {
                let others: Vec<NodeId> = self.members.keys().copied().collect();
                for other in others {
                    self.cut.extend([(id(name), other), (other, id(name))]);
                }
            }
            ["cut", one, other] => {
                self.cut.extend([(id(one), id(other)), (id(other), id(one))]);
            }
            ["heal"] => self.cut.clear(),
            ["run"] => self.run(),
            ["live", millis] => self.live(1_000 * millis.parse::<u64>().unwrap()),
            ["break", name, peer] => self.step(id(name), Input::Disconnected { peer: id(peer) }),
            ["wipe", name, incarnation] => self.wipe(id(name), incarnation.parse().unwrap()),
            ["chunk", name, to, index, received] => {
                let term = self.raft(id(name)).term();
                let (to, received) = (id(to), received.parse().unwrap());
                let index = Index(index.parse().unwrap());
                let snapshot = self.raft(id(name)).log_terms().position_at(index).unwrap();
                self.step(id(name), Input::SnapshotProgress { to, term, snapshot, received });
            }
            ["fail", name, to] => {
                let (term, outcome) = (self.raft(id(name)).term(), SnapshotOutcome::Failed);
                self.step(id(name), Input::SnapshotSent { to: id(to), term, outcome });
            }
            ["crash", name] => self.crash(id(name)),
            ["crash", name, done] => {
                for _ in 0..done.parse().unwrap() {
                    self.write_one(id(name));
                }
                self.crash(id(name));
            }
            ["restart", name] => self.restart(id(name)),
            ["compact", name, index] => {
                let index = Index(index.parse().unwrap());
                let through = self.raft(id(name)).log_terms().position_at(index).unwrap();
                self.member(id(name)).disk.trail.compact(through);
                self.step(id(name), Input::Compacted { through });
            }
            ["show"] => self.show(),
            _ => panic!("unknown command: {command:?}"),
        }
    }

    /// `S1 term 6: 1 1 1 4 4`, `S1 term 6 vote S2: 1 1, 2 is S1 S2`
    fn preset(&mut self, words: &str) {
        let (head, tail) = words.split_once(':').unwrap();
        let (name, term) = head.split_once(" term ").unwrap();
        let (term, vote) =
            term.split_once(" vote ").map_or((term, None), |(term, vote)| (term, Some(id(vote))));
        let mut tail = tail.split(", ");
        let terms = tail.next().unwrap();
        let mut log_terms = LogTerms::of(self.raft(id(name)).membership().clone());
        for (term, index) in terms.split_whitespace().zip(1..) {
            log_terms.append(TermRange::new(term.parse().unwrap(), index, index));
        }
        for entry in tail {
            let (index, voters) = entry.split_once(" is ").unwrap();
            let membership = Membership::of(voters.split(' ').map(id));
            let index = Index(index.parse().unwrap());
            log_terms.append_membership(MembershipEntry { index, membership });
        }
        let current_term = Term(term.parse().unwrap());
        let disk = &mut self.member(id(name)).disk;
        disk.hard_state = HardState { current_term, voted_for: vote, ..HardState::default() };
        disk.trail = log_terms;
        self.start(id(name));
    }
}

fn change(word: &str) -> Change {
    match word.split_once(':') {
        Some(("learner", name)) => Change::AddLearner(id(name)),
        Some(("witness", name)) => Change::AddWitness(id(name)),
        Some(("promote", name)) => Change::Promote(id(name)),
        Some(("readmit", name)) => {
            let (name, incarnation) = name.split_once(':').unwrap();
            Change::Readmit { id: id(name), incarnation: incarnation.parse().unwrap() }
        }
        Some(("demote", name)) => Change::Demote(id(name)),
        None if word.starts_with('+') => Change::AddVoter(id(&word[1..])),
        None if word.starts_with('-') => Change::Remove(id(&word[1..])),
        _ => panic!("not a change: {word:?}"),
    }
}

fn id(word: &str) -> NodeId {
    NodeId(word.strip_prefix('S').expect("a member").parse().unwrap())
}
