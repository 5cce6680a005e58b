//! The first half of a turn: the messages in the inboxes become events of the `HostCore`.

use super::{HostConsensus, Next};
use crate::host::inbox::HostMessage;
use crate::inbox::{ApplicationMessage, LinkMessage};
use crate::metrics::add;
use crate::storage::export_file::OpenReply;
use crate::storage::snapshot_thread::open_newest;
use driftless_host::{HostEvent, JobDone, METADATA_GROUP, MemberEvent};
use driftless_node::Node;
use driftless_node::raft::{GroupId, Time};

impl HostConsensus {
    /// Handles one message of the host's inbox.
    pub(super) fn handle_message(&mut self, now: Time, message: HostMessage) -> Next {
        match message {
            HostMessage::MemberHasMessages(group) => return self.handle_member_inbox(group),
            HostMessage::Link(message) => self.handle_link_message(now, message),
            HostMessage::Log(report) => self.core.handle(now, HostEvent::Log(*report)),
            HostMessage::JobDone { done, busy } => {
                self.record_job(&done);
                let busy_us = busy.as_micros() as u64;
                self.core.handle(now, HostEvent::Done { done, busy_us });
            }
            HostMessage::Request(call) => {
                self.last_call += 1;
                self.calls.insert(self.last_call, call.response);
                self.core.handle(now, HostEvent::Request(self.last_call, call.to, call.request));
            }
            HostMessage::Import(group, import) => {
                self.core.handle(now, HostEvent::Member(group, MemberEvent::Import(import)));
            }
            HostMessage::LogPanicked => panic!("the log's thread panicked: this host must stop"),
        }
        Next::Continue
    }

    /// Passes all messages of the application to the member of `group`.
    fn handle_member_inbox(&mut self, group: GroupId) -> Next {
        // The member may have ended after its inbox woke the host.
        let Some(member) = self.members.get_mut(&group) else { return Next::Continue };
        member.inbox.take(&mut self.member_messages);
        // Read the clock after the messages were sent, so that a lease that has expired is not used.
        let now = self.clock.read();
        let mut must_stop = false;
        for message in self.member_messages.drain(..) {
            let event = match message {
                ApplicationMessage::Request(request) => {
                    MemberEvent::Request(member.front.admit(now, request))
                }
                ApplicationMessage::LeaderReply { to, reply } => {
                    MemberEvent::LeaderReply(to, *reply)
                }
                ApplicationMessage::Snapshot(reply) => {
                    let applied = self.core.node(group).map_or_default(Node::applied_position);
                    member.front.snapshot_demands.add(applied.index, reply);
                    MemberEvent::Snapshot
                }
                ApplicationMessage::NewFile(reply) => {
                    let applied = self.core.node(group).map_or_default(Node::applied_position);
                    member.front.file_demands.add(applied.index, reply);
                    MemberEvent::NewFile
                }
                // A host has only snapshots.
                ApplicationMessage::RenewCheckpoint => MemberEvent::Snapshot,
                ApplicationMessage::OpenSnapshot(reply) => open_snapshot_event(group, reply),
                ApplicationMessage::Handler(handler, runtime) => {
                    member.front.register_handler(handler, runtime);
                    continue;
                }
                ApplicationMessage::Stop => {
                    must_stop = true;
                    continue;
                }
            };
            self.core.handle(now.time, HostEvent::Member(group, event));
        }
        if must_stop { self.stop_member(now.time, group) } else { Next::Continue }
    }

    fn stop_member(&mut self, now: Time, group: GroupId) -> Next {
        // `Host::stop` uses the handle of the metadata group.
        if group == METADATA_GROUP {
            return Next::StopHost;
        }
        self.core.handle(now, HostEvent::Member(group, MemberEvent::Stop));
        self.end_member(group, Ok(()));
        Next::Continue
    }

    fn handle_link_message(&mut self, now: Time, message: LinkMessage) {
        let event = match message {
            LinkMessage::Accepted(link) => {
                let id = link.id();
                self.links.insert(id, link);
                HostEvent::Accepted(id)
            }
            LinkMessage::Connected { link, peer } => {
                let id = link.id();
                self.links.insert(id, link);
                HostEvent::Connected(id, peer)
            }
            LinkMessage::Frame { link, frame } => HostEvent::Frame(link, frame),
            LinkMessage::Closed(link) => {
                self.links.remove(&link);
                HostEvent::Closed(link)
            }
        };
        self.core.handle(now, event);
    }

    /// Counts a job in the metrics of its member, and reports a failed snapshot to its callers.
    fn record_job(&mut self, done: &JobDone) {
        // Jobs also run before the start of their member, and after its end.
        let Some(group) = self.core.group_in(done.slot()) else { return };
        let Some(member) = self.members.get_mut(&group) else { return };
        add(&member.front.counters.applied, done.applied() as u64);
        if let Some(snapshot_done) = done.snapshot_done() {
            member.front.snapshot_done(snapshot_done);
        }
    }
}

/// The event that opens a member's newest snapshot in a job, because that needs the disk.
fn open_snapshot_event(group: GroupId, reply: OpenReply) -> MemberEvent {
    MemberEvent::ReadSnapshots(Box::new(move |snapshots| {
        // The groups of one restore can have the same ID, and the export of one must not replace that of another.
        let opened = open_newest(snapshots).map(|mut export| {
            if export.bootstrap.is_complete() {
                let bytes = [export.bootstrap.0, group.0].map(u64::to_le_bytes).concat();
                export.bootstrap.0 =
                    export.bootstrap.0 >> 32 << 32 | u64::from(crc32c::crc32c(&bytes).max(1));
            }
            export
        });
        // The caller may have stopped waiting.
        let _ = reply.send(opened);
    }))
}
