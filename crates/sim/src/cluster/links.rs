//! Connections between members: dialling, frames, breaks.

use crate::cluster::Cluster;
use crate::cluster::member::SimMember;
use crate::cluster::running::DialTarget;
use crate::engine::clock::WorldTime;
use crate::engine::event::{FaultEnd, Input, LinkEvent, SimEvent, ToProcess};
use crate::engine::event_text::describe_message;
use crate::engine::network::{
    Call, Connection, ConnectionId, End, PeerAddress, Process, parse_addresses,
};
use crate::property::{Breach, ensure};
use crate::scenario::distance::{LATENCY_US_MIN, RETRANSMISSION_US};
use crate::scenario::{Fault, Sabotage};
use crate::situation::Situation;
use bytes::{Bytes, BytesMut};
use driftless_node::codec::PeerFrame;
use driftless_node::codec::frame::{HEADER_BYTES, frame_len};
use driftless_node::raft::{Message, NodeId};
use driftless_node::{Frame, LinkId};

/// A packet is not lost again after this time. The end of a lasting loss is not known in advance.
const STALL_US_MAX: u64 = 100_000_000;

impl Cluster<'_> {
    /// The travel time of a frame between two members.
    fn travel_us(&mut self, [one, other]: [NodeId; 2]) -> u64 {
        let jitter_us = self.random.below(self.scenario.latency_jitter_us + 1);
        // Most frames are fast.
        let jitter_us = if self.random.chance(3, 4) { jitter_us / 8 } else { jitter_us };
        let lasting_us = self.lasting.link_us(one).max(self.lasting.link_us(other));
        (self.scenario.latency_between_us(one, other) + jitter_us) * self.network.slowness
            + lasting_us
    }

    /// The travel time of a frame on a connection.
    fn travel_us_on(&mut self, id: ConnectionId) -> u64 {
        self.travel_us(self.network.get(id).map_or([NodeId(0); 2], Connection::members))
    }

    /// The time by which retransmissions delay a frame that is now written to `reader`.
    fn stall_us(&mut self, id: ConnectionId, reader: End) -> u64 {
        let Some(connection) = self.network.get(id) else { return 0 };
        let [one, other] = connection.members();
        let latency_us = self.scenario.latency_between_us(one, other);
        let leaves_at = connection.towards[reader as usize].free_at().max(self.now);
        let (mut stall_us, mut timeout_us) = (0, 2 * latency_us + RETRANSMISSION_US);
        while stall_us < STALL_US_MAX && self.is_packet_lost(leaves_at + stall_us) {
            stall_us += timeout_us;
            timeout_us *= 2;
        }
        for (situation, occurs) in [
            (Situation::DistantFrame, latency_us >= LATENCY_US_MIN),
            (Situation::NarrowLink, leaves_at - self.now > self.scenario.heartbeat_interval_us),
            (Situation::PacketLost, stall_us > 0),
            (Situation::LongStall, stall_us > self.scenario.election_timeout_us),
        ] {
            if occurs {
                self.count(situation);
            }
        }
        stall_us
    }

    fn is_packet_lost(&mut self, at: WorldTime) -> bool {
        let mut percent = self.lasting.loss_percent;
        for planned in &self.delays {
            if let Fault::PacketLoss { percent: lost, for_us } = planned.fault
                && planned.at_us <= self.now
                && at < (planned.at_us + for_us).min(self.scenario.active_us)
            {
                percent = percent.max(Some(lost));
            }
        }
        percent.is_some_and(|percent| self.random.chance(percent, 100))
    }

    /// A node requests a connection to `peer` at `address`.
    pub(crate) fn on_dial_request(&mut self, process: Process, peer: NodeId, address: &str) {
        let at = parse_addresses(address);
        let number = self.network.next_call;
        let dials = &mut self.running(process).dials;
        if let Some(dialled) = dials.get_mut(&peer) {
            dialled.at = at;
            return;
        }
        dials.insert(peer, DialTarget { at, number });
        self.network.next_call += 1;
        self.dial_later(Call { from: process, peer, number });
    }

    /// A node no longer wants a connection to `peer`.
    pub(crate) fn on_hang_up(&mut self, process: Process, peer: NodeId) {
        let Some(dialled) = self.running(process).dials.remove(&peer) else { return };
        let call = Call { from: process, peer, number: dialled.number };
        for id in self.network.find(|connection| connection.call == call) {
            let Some(connection) = self.network.get(id) else { continue };
            let link = connection.link[End::Dialer as usize];
            self.close(process, link);
        }
    }

    /// Whether the node that made the call still needs the connection.
    fn is_wanted(&self, call: Call) -> bool {
        let running = self.members[&call.from.member].running.as_ref();
        running.is_some_and(|running| {
            let dialled = running.dials.get(&call.peer);
            let is_the_last = dialled.is_some_and(|dialled| dialled.number == call.number);
            is_the_last && running.process == call.from
        })
    }

    /// Whether a member is reachable at `address`.
    fn is_reachable(&self, address: PeerAddress) -> bool {
        let Some(member) = self.members.get(&address.member) else { return false };
        member.address == address || member.next_address == Some(address)
    }

    /// The process that accepts a call.
    fn accepting_process(&self, call: Call) -> Option<Process> {
        let from = call.from.member;
        let running = self.members[&from].running.as_ref()?;
        let answers = |member: &SimMember| {
            let cut = self.network.is_cut(from, member.id) || self.network.is_cut(member.id, from);
            member.process().filter(|_| !cut && member.id != from)
        };
        let at = running.dials.get(&call.peer)?.at.iter();
        let mut listeners =
            at.filter(|to| self.is_reachable(**to)).map(|to| &self.members[&to.member]);
        listeners.find_map(answers)
    }

    fn dial_later(&mut self, call: Call) {
        let is_eager = self.random.chance(1, 3);
        let delay_us = self.random.below(if is_eager { 1_000 } else { 100_000 });
        self.after(delay_us, LinkEvent::Dial(call));
    }

    pub(crate) fn dial(&mut self, call: Call) {
        if self.is_wanted(call) {
            let travel_us = self.travel_us([call.from.member, call.peer]);
            self.after(travel_us, LinkEvent::CallArrives(call));
        }
    }

    /// The call arrives: a connection is made if both directions are open. Returns the event for the
    /// called process.
    pub(crate) fn accept_call(&mut self, call: Call) -> Option<(Process, ToProcess)> {
        if !self.is_wanted(call) {
            return None;
        }
        let Some(called) = self.accepting_process(call) else {
            self.dial_later(call);
            return None;
        };
        let from = call.from;
        let process = [from, called];
        let link = process.map(|process| self.new_link(process));
        let id = self.network.connect(call, process, link);
        for (process, link) in process.into_iter().zip(link) {
            self.running(process).links.insert(link, id);
        }
        let back_us = self.travel_us_on(id);
        let connected = Input::Connected { link: link[0], peer: call.peer };
        self.after(back_us, SimEvent::input(from, connected));
        if let Some(connection) = self.network.get_mut(id) {
            connection.towards[0].not_before(self.now + back_us + 1);
        }
        Some((called, ToProcess::Input(Input::Accepted(link[1]))))
    }

    fn new_link(&mut self, process: Process) -> LinkId {
        let running = self.running(process);
        running.next_link += 1;
        LinkId(running.next_link)
    }

    /// A node writes to a link.
    pub(crate) fn write(
        &mut self,
        process: Process,
        link: LinkId,
        frame: &Frame,
    ) -> Result<(), Breach> {
        let Some(&id) = self.running(process).links.get(&link) else { return Ok(()) };
        let mut joined = BytesMut::with_capacity(frame.len());
        for part in &frame.parts {
            joined.extend_from_slice(part);
        }
        let bytes = joined.freeze();
        let cut_at = bytes.get(..HEADER_BYTES).map(frame_len);
        ensure!(
            cut_at == Some(Ok(bytes.len())),
            NoPanic,
            "member {} writes {} bytes that the other end splits at {cut_at:?}",
            process.member,
            bytes.len()
        );
        let travel_us = self.travel_us_on(id);
        self.log_frame(process, id, &bytes);
        self.misroute_votes(process, id, &bytes);
        let Some(connection) = self.network.get(id) else { return Ok(()) };
        let Some(end) = connection.end_of(process) else { return Ok(()) };
        let stall_us = self.stall_us(id, end.other());
        if !self.transmit(id, end.other(), bytes, stall_us + travel_us) {
            self.count(Situation::FrameLost);
        }
        // A slow network breaks connections occasionally.
        if self.network.slowness > 1 && self.random.chance(1, 200) {
            self.break_link(id);
        }
        Ok(())
    }

    /// Sends a frame over a connection. Returns whether it is in flight.
    fn transmit(&mut self, id: ConnectionId, reader: End, frame: Bytes, travel_us: u64) -> bool {
        let (now, number) = (self.now, self.network.next_frame());
        let observed = self.observing.is_some().then(|| frame.clone());
        let Some(connection) = self.network.get_mut(id) else { return false };
        let is_in_flight = connection.send(reader, number, frame, now, travel_us);
        if let Some(frame) = observed {
            self.observe_frame(id, reader, number, &frame);
        }
        if is_in_flight {
            self.schedule_arrival(id, reader);
        }
        is_in_flight
    }

    /// A mutation: also sends votes to a member that they are not addressed to.
    fn misroute_votes(&mut self, process: Process, id: ConnectionId, bytes: &Bytes) {
        if self.scenario.sabotage != Some(Sabotage::Misroute) {
            return;
        }
        let Some(connection) = self.network.get(id) else { return };
        let to = connection.process[End::Acceptor as usize].member;
        let Ok((_, PeerFrame::Raft(Message::VoteReply { .. }))) = PeerFrame::decode(bytes) else {
            return;
        };
        let has_other_receiver = |other: &Connection| {
            other.process[End::Dialer as usize] == process
                && other.process[End::Acceptor as usize].member != to
        };
        for other in self.network.find(has_other_receiver) {
            let travel_us = self.travel_us_on(other);
            self.transmit(other, End::Acceptor, bytes.clone(), travel_us);
        }
    }

    /// Schedules the next arrival of a lane, if a frame is in flight.
    fn schedule_arrival(&mut self, id: ConnectionId, reader: End) {
        let now = self.now;
        let Some(connection) = self.network.get_mut(id) else { return };
        let lane = &mut connection.towards[reader as usize];
        if lane.scheduled {
            return;
        }
        let due = lane.next_due().or(lane.ends_at());
        if let Some(due) = due {
            lane.scheduled = true;
            self.at(due.max(now), LinkEvent::FramesArrive(id, reader));
        }
    }

    /// Frames to `reader` are due. Returns false if they wait in the sender's kernel, because the
    /// direction is cut.
    pub(crate) fn begin_arrival(&mut self, id: ConnectionId, reader: End) -> bool {
        let Some(connection) = self.network.get_mut(id) else { return false };
        connection.towards[reader as usize].scheduled = false;
        let process = connection.process[reader as usize];
        let writer = connection.process[reader.other() as usize];
        !self.network.is_cut(writer.member, process.member)
    }

    /// Takes the next frame that is due, with the process that receives it.
    pub(crate) fn take_frame(
        &mut self,
        id: ConnectionId,
        reader: End,
    ) -> Option<(Process, ToProcess)> {
        let connection = self.network.get_mut(id).filter(|it| it.open[reader as usize])?;
        let (process, link) =
            (connection.process[reader as usize], connection.link[reader as usize]);
        let (frame, number) = connection.towards[reader as usize].take(self.now)?;
        if self.network.is_superseded(id, reader) {
            self.count(Situation::LateFrame);
        }
        self.trace.digest.bytes(&frame);
        Some((process, ToProcess::Input(Input::Frame { link, frame, number })))
    }

    /// All due frames have arrived. Ends the stream if the sender has closed it, and returns the event for
    /// the reader's process.
    pub(crate) fn end_arrival(
        &mut self,
        id: ConnectionId,
        reader: End,
    ) -> Option<(Process, ToProcess)> {
        let connection = self.network.get(id).filter(|it| it.open[reader as usize])?;
        let lane = &connection.towards[reader as usize];
        if lane.next_due().is_none() && lane.ends_at().is_some_and(|at| at <= self.now) {
            return self.link_ends(id, reader);
        }
        self.schedule_arrival(id, reader);
        None
    }

    /// A node closes its end: frames that it wrote still arrive, then the stream ends.
    pub(crate) fn close(&mut self, process: Process, link: LinkId) {
        let Some(&id) = self.running(process).links.get(&link) else { return };
        let at = self.now + self.travel_us_on(id);
        let Some(connection) = self.network.get_mut(id) else { return };
        let Some(end) = connection.end_of(process) else { return };
        connection.towards[end.other() as usize].end(at);
        self.schedule_arrival(id, end.other());
        self.after(0, LinkEvent::LinkEnds(id, end));
    }

    /// This end learns that its connection is closed, and dials again if it was the dialer. Returns
    /// the event for its process.
    pub(crate) fn link_ends(&mut self, id: ConnectionId, end: End) -> Option<(Process, ToProcess)> {
        let connection = self.network.get_mut(id)?;
        if !std::mem::replace(&mut connection.open[end as usize], false) {
            return None;
        }
        let process = connection.process[end as usize];
        let call = connection.call;
        let link = connection.link[end as usize];
        // The other end learns it with its next write.
        connection.broken = true;
        let learns_by_itself = connection.towards[end.other() as usize].ends_at().is_some();
        let other_is_open = connection.open[end.other() as usize] && !learns_by_itself;
        self.network.forget_if_dead(id);
        if other_is_open {
            let travel_us = self.travel_us_on(id);
            self.after(travel_us, LinkEvent::LinkEnds(id, end.other()));
        }
        if !self.is_running(process) {
            return None;
        }
        self.running(process).links.remove(&link);
        if end == End::Dialer && self.is_wanted(call) {
            self.dial_later(call);
        }
        Some((process, ToProcess::Input(Input::Closed(link))))
    }

    /// Breaks a connection; each end learns of it at its own time.
    pub(crate) fn break_link(&mut self, id: ConnectionId) {
        let now = self.now;
        let Some(connection) = self.network.get_mut(id) else { return };
        if connection.broken {
            return;
        }
        let (lost, repeated) = connection.break_now(now, &mut self.random);
        for _ in 0..lost {
            self.count(Situation::FrameLost);
        }
        for _ in 0..repeated {
            self.count(Situation::RepeatedFrame);
        }
        for end in End::BOTH {
            self.schedule_arrival(id, end);
            let notices_us = match self.random.below(3) {
                0 => self.random.below(1_000),
                1 => self.random.below(50_000),
                _ => self.random.below(1_500_000),
            };
            self.after(notices_us, LinkEvent::LinkEnds(id, end));
        }
    }

    /// Breaks a connection if one of its directions is still cut.
    pub(crate) fn keep_alive(&mut self, id: ConnectionId) {
        let Some(connection) = self.network.get(id) else { return };
        let [one, other] = connection.members();
        if self.network.is_cut(one, other) || self.network.is_cut(other, one) {
            self.break_link(id);
        }
    }

    /// Cuts directions. Connections that use them stall, and some break.
    fn cut(&mut self, ways: &[(NodeId, NodeId)]) {
        for &(from, to) in ways {
            self.network.cut(from, to);
            for id in self.network.find(|connection| connection.is_between(from, to)) {
                if self.scenario.quiesce_after_us.is_some() || self.random.chance(1, 2) {
                    let gives_up_us = self.random.between(200_000, 3_000_000);
                    self.after(gives_up_us, LinkEvent::KeepAlive(id));
                }
            }
        }
    }

    /// Cuts all directions for which `cut` returns true, for a while. Returns whether there is such
    /// a direction.
    pub(crate) fn disconnect(&mut self, for_us: u64, cut: impl Fn(NodeId, NodeId) -> bool) -> bool {
        let all = self.all_members();
        let ways = all.iter().flat_map(|from| all.iter().map(move |to| (*from, *to)));
        let ways: Vec<_> = ways.filter(|(from, to)| from != to && cut(*from, *to)).collect();
        self.cut(&ways);
        let any = !ways.is_empty();
        self.after(for_us, FaultEnd::Reconnect(ways));
        any
    }

    /// Restores directions: stalled frames continue.
    pub(crate) fn reconnect(&mut self, ways: &[(NodeId, NodeId)]) {
        for &(from, to) in ways {
            self.network.reconnect(from, to);
            for id in self.network.find(|connection| connection.is_between(from, to)) {
                for end in End::BOTH {
                    self.schedule_arrival(id, end);
                }
            }
        }
    }

    /// Restores all directions.
    pub(crate) fn reconnect_all(&mut self) {
        self.network.reconnect_all();
        for id in self.network.find(|_| true) {
            for end in End::BOTH {
                self.schedule_arrival(id, end);
            }
        }
    }

    /// The process ended, and its connections with it.
    pub(super) fn close_links(&mut self, process: Process, silently: bool) {
        for id in self.network.find(|connection| connection.end_of(process).is_some()) {
            let Some(connection) = self.network.get_mut(id) else { continue };
            let Some(end) = connection.end_of(process) else { continue };
            connection.open[end as usize] = false;
            connection.broken = true;
            let members = connection.members();
            self.network.forget_if_dead(id);
            // The kernel of a killed process closes its connections; a machine without power
            // does not.
            let notices_us = if silently {
                self.random.between(1_000, 3_000_000)
            } else {
                self.travel_us(members)
            };
            self.after(notices_us, LinkEvent::LinkEnds(id, end.other()));
        }
    }

    /// Logs frames that decide elections. There are too many others.
    fn log_frame(&mut self, from: Process, id: ConnectionId, bytes: &Bytes) {
        if !self.has_event_log() {
            return;
        }
        let Some(connection) = self.network.get(id) else { return };
        let Some(end) = connection.end_of(from) else { return };
        let to = connection.process[end.other() as usize].member;
        let Ok((group, PeerFrame::Raft(message))) = PeerFrame::decode(bytes) else { return };
        if let Some(text) = describe_message(&message) {
            let of_group = if group == self.main_group() {
                String::new()
            } else {
                format!(", group {}", group.0)
            };
            self.log(|| format!("{} → {to}{of_group}: {text}", from.member));
        }
    }
}
