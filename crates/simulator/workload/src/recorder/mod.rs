//! Records simulations for the page "Watch Raft decide": translates what the simulator reports into the
//! steps of the page.

use driftless_kv::{Command, PutRequest, RequestOp};
use driftless_node::codec::{Entry, EntryKind, PeerFrame};
use driftless_node::command_in;
use driftless_node::log::Record;
use driftless_node::raft::{Note, Ticket};
use driftless_play::recording::{Content, Letter, Trigger, Write};
use driftless_play::{DiskView, ProcessView, Recording, ServerView};
use driftless_sim::internal::{EventKind, MemberView, Observation, Observer, StepInput};
use driftless_sim::{Failure, Property, Scenario};
use serde_json::{Map, Value, json};

/// As many steps as the page shows without a delay: a few seconds of a run.
pub const STEPS_MAX: usize = 6_000;

/// A fault is still in the recording of an election if at most this many observations lie between them.
const FAULT_AGE_MAX: usize = STEPS_MAX / 4;
/// The observations after that election.
const AFTER_ELECTION: usize = STEPS_MAX / 20;

/// The part of a run that is recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordedPart {
    /// The end, where a run fails.
    End,
    /// The first fault that an election follows. The end, if there is none.
    Failover,
}

/// An observer that records a part of a simulation.
pub struct SimRecorder {
    recording: Recording,
    part: RecordedPart,
    /// The number of observations so far, and at the last fault.
    observed: usize,
    last_fault: Option<usize>,
    /// The number of the last observation that is recorded.
    last_recorded: Option<usize>,
    about: Map<String, Value>,
}

impl SimRecorder {
    /// `command` repeats the run.
    pub fn new(scenario: &Scenario, command: &str) -> Self {
        let longest_us = 2 * scenario.election_timeout_us;
        let about = [
            ("format", json!(1)),
            ("seed", json!(scenario.seed.to_string())),
            ("command", json!(command)),
            ("electionTimeout", json!([scenario.election_timeout_us, longest_us])),
        ];
        let about = about.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        let recording = Recording::new(STEPS_MAX);
        Self {
            recording,
            part: RecordedPart::End,
            observed: 0,
            last_fault: None,
            last_recorded: None,
            about,
        }
    }

    /// Records this part instead of the end.
    #[must_use]
    pub fn of_part(self, part: RecordedPart) -> Self {
        Self { part, ..self }
    }

    /// Counts an observation, and returns whether it is recorded.
    fn admits(&mut self, what: &Observation<'_>) -> bool {
        self.observed += 1;
        let follows_fault = self.last_fault.is_some_and(|at| self.observed - at <= FAULT_AGE_MAX);
        match what {
            Observation::Event { kind: EventKind::Fault, .. } => {
                self.last_fault = Some(self.observed);
            }
            Observation::Step { notes, .. }
                if self.part == RecordedPart::Failover && follows_fault =>
            {
                let is_failover =
                    |note: &Note| matches!(note, Note::Elected { term, .. } if term.0 > 1);
                if notes.iter().any(is_failover) {
                    self.last_recorded.get_or_insert(self.observed + AFTER_ELECTION);
                }
            }
            _ => {}
        }
        self.last_recorded.is_none_or(|last| self.observed <= last)
    }

    /// The recording, as the page loads it.
    pub fn into_json(self) -> String {
        self.recording.into_json(self.about).to_string()
    }

    fn failed(&mut self, at_us: u64, failure: &Failure) {
        let name = format!("{:?}", failure.property);
        // The page has its own names.
        let property = match failure.property {
            Property::ReadIsFresh => "readsAreFresh".to_owned(),
            _ => name[..1].to_lowercase() + &name[1..],
        };
        let kind = failure.stall.map_or_default(|_| failure.kind() + ": ");
        let text = for_page(&(kind + &failure.detail));
        self.about.insert("failure".to_owned(), json!({ "property": property, "text": text }));
        self.recording.broken(at_us, &property, &text);
    }
}

impl Observer for SimRecorder {
    fn observe(&mut self, at_us: u64, what: Observation<'_>) {
        if !self.admits(&what) {
            return;
        }
        let recording = &mut self.recording;
        match what {
            Observation::Step { member, input, notes, records } => {
                let writes: Vec<Write> = records
                    .into_iter()
                    .map(|(ticket, record)| write(recording, ticket, record))
                    .collect();
                let trigger = match input {
                    StepInput::Frame(Some(number)) => Trigger::Message(number),
                    StepInput::Wake => Trigger::Clock,
                    StepInput::Durable(Ticket(number)) => Trigger::Durable(number),
                    StepInput::Request(token) => Trigger::Request(token),
                    _ => Trigger::Other,
                };
                view(&member, at_us, |server| {
                    recording.step(at_us, member.id, server, trigger, notes, &writes);
                });
            }
            Observation::Member(member) if member.is_removed => {
                recording.changed(at_us, member.id, None);
            }
            Observation::Member(member) => view(&member, at_us, |server| {
                recording.changed(at_us, member.id, Some(server));
            }),
            Observation::Frame { number, from, to, frame, arrives_at_us } => {
                if let Some(letter) = PeerFrame::decode(frame).ok().and_then(|(_, it)| letter(it)) {
                    recording.sent(at_us, number, (from, to), &letter, arrives_at_us);
                }
            }
            Observation::FrameLost(number) => recording.lost(at_us, number),
            Observation::Cut(links) => recording.cut(at_us, links),
            Observation::Event { kind, text } => {
                let kind = match kind {
                    EventKind::Fault => "fault",
                    EventKind::Repair => "repair",
                    EventKind::Phase => "phase",
                };
                recording.event(at_us, kind, &for_page(&text));
            }
            Observation::Request { token, client, member, text } => {
                recording.asked(at_us, token, client, member, &text);
            }
            Observation::Answer { token, text } => recording.answered(at_us, token, &text),
            Observation::Failed(failure) => self.failed(at_us, failure),
            _ => {}
        }
    }
}

/// Passes the state of a member to `show`.
fn view(member: &MemberView<'_>, at_us: u64, show: impl FnOnce(&ServerView<'_>)) {
    let when = |time| Some(member.when(time));
    let process = member.node.map(|node| ProcessView {
        raft: node.raft(),
        is_suspended: member.is_paused,
        applied: node.applied_position().index,
        now: member.time_at(at_us),
        when: &when,
    });
    let disk = DiskView {
        hard_state: member.hard_state,
        log: member.log,
        writes: member.pending_records,
        factor: member.disk_slowness as f64,
        is_replaced: member.has_lost_data,
    };
    // Most clocks are off by less than the page needs to show.
    let clock = (member.clock_rate_ppm() as f64 / 10_000.0).round() / 100.0;
    show(&ServerView { process, disk, clock });
}

/// A record that the log is about to write. Also records the contents of its entries.
fn write(recording: &mut Recording, ticket: Ticket, record: &Record) -> Write {
    for entry in &record.entries {
        if let Some(content) = content(entry) {
            recording.entry(entry.position, &content);
        }
    }
    let ends = record.entries.first().zip(record.entries.last());
    Write {
        number: ticket.0,
        hard_state: record.hard_state,
        truncate_from: record.truncate_from,
        entries: ends.map(|(first, last)| (first.position.index, last.position.index)),
        snapshot: record.snapshot.as_ref().map(|snapshot| snapshot.last),
    }
}

/// The content of an entry. `None` if this member, a witness, does not store it.
fn content(entry: &Entry) -> Option<Content> {
    let text = match entry.kind {
        EntryKind::Noop => return Some(Content::Noop),
        EntryKind::Placeholder => return None,
        EntryKind::Membership => {
            return entry.membership().map(|entry| Content::Membership(entry.membership));
        }
        EntryKind::Command => command_in(entry).and_then(|bytes| Command::decode(&bytes).ok())?,
        EntryKind::Session => return Some(Content::Text("session".to_owned())),
        EntryKind::PeerAddress => return Some(Content::Text("address".to_owned())),
        EntryKind::Founders => return Some(Content::Text("founders".to_owned())),
        EntryKind::Versions => return Some(Content::Text("versions".to_owned())),
    };
    Some(Content::Text(command(&text)))
}

/// `k3=17` for a put, as short as a cell of the log.
fn command(command: &Command) -> String {
    let put = |put: &PutRequest| format!("{}={}", key(&put.key), value(&put.value));
    match command {
        Command::Put(request) => put(request),
        Command::DeleteRange(request) => format!("del {}", key(&request.key)),
        Command::Txn(txn) => match txn.success.first() {
            Some(RequestOp::Put(request)) => put(request) + "?",
            _ => "txn".to_owned(),
        },
        Command::Compact(_) => "compact".to_owned(),
        Command::Lease(_) => "lease".to_owned(),
        _ => "other".to_owned(),
    }
}

fn key(key: &[u8]) -> String {
    String::from_utf8_lossy(key).replacen("key/", "k", 1)
}

/// The clients of the simulator write numbers.
fn value(value: &[u8]) -> u64 {
    value.first_chunk().map_or(0, |number| u64::from_be_bytes(*number))
}

/// The message in a frame. `None` for those that only open connections.
fn letter(frame: PeerFrame) -> Option<Letter> {
    let other = match frame.into_message() {
        Ok((message, _)) => return Some(Letter::Raft(message)),
        Err(other) => other,
    };
    let text = match other {
        PeerFrame::Forward { entries } if entries.len() == 1 => "a forwarded command".to_owned(),
        PeerFrame::Forward { entries } => format!("{} forwarded commands", entries.len()),
        PeerFrame::ForwardRefused { .. } => "a refusal of forwarded commands".to_owned(),
        PeerFrame::SnapshotChunk { last, .. } => {
            format!("a part of the snapshot up to entry {}", last.index)
        }
        PeerFrame::SnapshotAck { last, .. } => {
            format!("the confirmation of a part of the snapshot up to entry {}", last.index)
        }
        PeerFrame::AskChange { .. } => "a request for a membership change".to_owned(),
        PeerFrame::ChangeAnswer { .. } => "the answer to a membership change".to_owned(),
        PeerFrame::AskEntries { .. } => "a request for entries that are damaged".to_owned(),
        PeerFrame::GiveEntries { .. } => "entries for a repair".to_owned(),
        PeerFrame::AskSnapshot { .. } => "a request for a snapshot".to_owned(),
        PeerFrame::LeaderRequests { .. } => "a request to the leader's application".to_owned(),
        PeerFrame::Migrations(_) => "the hash of its migrations".to_owned(),
        PeerFrame::CompleteUpgrade => "the request to complete the upgrade".to_owned(),
        PeerFrame::Outcomes(_) => "the hash of its outcomes".to_owned(),
        PeerFrame::LeaderReplies { .. } => "a reply of the leader's application".to_owned(),
        PeerFrame::ApplyProbe(_) => "a check of which entries are applied".to_owned(),
        PeerFrame::Disputed => "a notice that the states are disputed".to_owned(),
        PeerFrame::SnapshotClaim(_) => "a place in the queue for saving snapshots".to_owned(),
        PeerFrame::DiskFull => "the notice of a full disk".to_owned(),
        PeerFrame::Fitness(_) => "a report on how well the sender would lead".to_owned(),
        PeerFrame::Bootstrap(_) => "the bootstrap ID of the cluster".to_owned(),
        PeerFrame::Ping(_) => "a ping".to_owned(),
        PeerFrame::Pong(_) => "the answer to a ping".to_owned(),
        _ => return None,
    };
    Some(Letter::Text(text))
}

/// The page calls members servers, and their numbers are decimal there.
fn for_page(text: &str) -> String {
    let mut follows_member = false;
    let words = text.split(' ').map(|word| {
        let is_id = std::mem::replace(&mut follows_member, word == "member");
        let id = word.trim_end_matches([',', ':', ';', '.']);
        match id.parse::<u64>().is_err().then(|| u64::from_str_radix(id, 16)) {
            Some(Ok(number)) if is_id => word.replacen(id, &number.to_string(), 1),
            _ if word.starts_with("member") && !word.starts_with("membership") => {
                word.replacen("member", "server", 1)
            }
            _ => word.to_owned(),
        }
    });
    words.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::for_page;

    #[test]
    fn texts_name_servers_as_the_page_does() {
        let text = "member a and member 3: the membership of members {1, 2} is not in force";
        let shown = "server 10 and server 3: the membership of servers {1, 2} is not in force";
        assert_eq!(for_page(text), shown);
    }
}
