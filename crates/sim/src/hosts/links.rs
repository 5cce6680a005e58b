//! The connections between hosts. A cut direction only stalls them, so the hosts must notice it themselves.

use super::{Event, Step, World};
use crate::engine::network::{Call, ConnectionId, End, Process};
use crate::property::Check;
use bytes::Bytes;
use driftless_host::internal::HostEvent;
use driftless_node::LinkId;
use driftless_node::raft::NodeId;

impl World<'_> {
    fn travel_us(&mut self) -> u64 {
        let jitter_us = self.plan.latency_jitter_us / if self.random.chance(3, 4) { 8 } else { 1 };
        (self.plan.latency_us + self.random.below(jitter_us + 1)) * self.network.slowness
    }

    pub(super) fn dial(&mut self, from: Process, peer: NodeId) {
        let is_own = |it: &crate::engine::network::Connection| {
            (it.call.from, it.call.peer) == (from, peer) && it.open[0]
        };
        if self.running(from).is_none_or(|it| !it.dials.contains(&peer))
            || !self.network.find(is_own).is_empty()
        {
            return;
        }
        let is_cut =
            self.network.is_cut(from.member, peer) || self.network.is_cut(peer, from.member);
        let Some(called) = self.hosts[&peer].running.as_ref().filter(|_| !is_cut) else {
            let again_us = self.random.below(100_000);
            return self.after(again_us, Event::Dial(from, peer));
        };
        let (processes, travel_us) = ([from, called.process], self.travel_us());
        self.network.next_call += 1;
        let (number, link) = (self.network.next_call, LinkId(self.network.next_call));
        let id = self.network.connect(Call { from, peer, number }, processes, [link; 2]);
        for (process, event) in
            processes.into_iter().zip([HostEvent::Connected(link, peer), HostEvent::Accepted(link)])
        {
            self.running(process).expect("it runs").links.insert(link, id);
            self.after(travel_us, Event::Process(process, Step::Event(event)));
        }
    }

    pub(super) fn hang_up(&mut self, from: Process, peer: NodeId) {
        self.running(from).expect("it runs").dials.remove(&peer);
        for id in self.network.find(|it| (it.call.from, it.call.peer) == (from, peer)) {
            self.after(0, Event::LinkEnds(id, End::Dialer));
        }
    }

    fn end_of(&mut self, process: Process, link: LinkId) -> Option<(ConnectionId, End)> {
        let id = *self.running(process)?.links.get(&link)?;
        Some((id, self.network.get(id)?.end_of(process)?))
    }

    pub(super) fn write(&mut self, process: Process, link: LinkId, frame: Bytes) {
        let Some((id, end)) = self.end_of(process, link) else { return };
        let (now, travel_us) = (self.now, self.travel_us());
        let connection = self.network.get_mut(id).expect("it was found");
        connection.send(end.other(), 0, frame, now, travel_us);
        self.expect_frames(id, end.other());
    }

    pub(super) fn close(&mut self, process: Process, link: LinkId) {
        if let Some((id, end)) = self.end_of(process, link) {
            self.after(0, Event::LinkEnds(id, end));
        }
    }

    /// Schedules the next arrival at `reader`.
    pub(super) fn expect_frames(&mut self, id: ConnectionId, reader: End) {
        let Some(lane) = self.network.get_mut(id).map(|it| &mut it.towards[reader as usize]) else {
            return;
        };
        if let Some(due) = lane.next_due().or(lane.ends_at()).filter(|_| !lane.scheduled) {
            lane.scheduled = true;
            self.schedule.add(due.max(self.now), Event::FramesArrive(id, reader));
        }
    }

    pub(super) fn frames_arrive(&mut self, id: ConnectionId, reader: End) -> Check {
        let (now, at) = (self.now, reader as usize);
        let Some(connection) = self.network.get_mut(id) else { return Ok(()) };
        connection.towards[at].scheduled = false;
        let (process, link, writer) =
            (connection.process[at], connection.link[at], connection.process[1 - at]);
        if !connection.open[at] || self.network.is_cut(writer.member, process.member) {
            return Ok(());
        }
        while let Some((frame, _)) =
            self.network.get_mut(id).and_then(|it| it.towards[at].take(now))
        {
            self.trace.digest.bytes(&frame);
            self.step(process, Step::Event(HostEvent::Frame(link, frame)))?;
        }
        match self.network.get(id).map(|it| &it.towards[at]) {
            Some(lane)
                if lane.next_due().is_none() && lane.ends_at().is_some_and(|at| at <= now) =>
            {
                return self.link_ends(id, reader);
            }
            _ => self.expect_frames(id, reader),
        }
        Ok(())
    }

    /// This end is closed. The other end learns of it after the frames that are in flight.
    pub(super) fn link_ends(&mut self, id: ConnectionId, end: End) -> Check {
        let (at, arrives_at) = (end as usize, self.now + self.travel_us());
        let Some(connection) = self.network.get_mut(id).filter(|it| it.open[at]) else {
            return Ok(());
        };
        connection.open[at] = false;
        connection.towards[1 - at].end(arrives_at);
        let (process, link, call) = (connection.process[at], connection.link[at], connection.call);
        self.network.forget_if_dead(id);
        self.expect_frames(id, end.other());
        let again_us = self.random.below(100_000);
        if end == End::Dialer {
            self.after(again_us, Event::Dial(call.from, call.peer));
        }
        self.running(process).into_iter().for_each(|running| _ = running.links.remove(&link));
        self.step(process, Step::Event(HostEvent::Closed(link)))
    }

    /// Breaks the connections of two hosts, with the loss of frames.
    pub(super) fn break_links(&mut self, one: NodeId, other: NodeId) {
        for id in self.network.find(|it| it.is_between(one, other)) {
            self.network.get_mut(id).expect("it was found").break_now(self.now, &mut self.random);
            for end in End::BOTH {
                let notices_us = self.random.below(1_500_000) >> self.random.below(12);
                self.expect_frames(id, end);
                self.after(notices_us, Event::LinkEnds(id, end));
            }
        }
    }

    /// The kernel of a killed process closes its connections. A machine without power does not.
    pub(super) fn end_links(&mut self, process: Process, is_silent: bool) {
        for id in self.network.find(|it| it.end_of(process).is_some()) {
            let connection = self.network.get_mut(id).expect("it was found");
            let end = connection.end_of(process).expect("it was found");
            if is_silent {
                connection.open[end as usize] = false;
                self.network.forget_if_dead(id);
            } else {
                self.after(0, Event::LinkEnds(id, end));
            }
        }
    }
}
