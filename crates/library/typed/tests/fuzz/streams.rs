//! Drives one end of a connection between a client and a host with any bytes from the other end. The
//! tests and the fuzz target `typed_streams` share this file.
//!
//! The first byte of an input chooses the end. The rest is a script, whose steps have an operation, a
//! stream and a size. So a short input can fill a window of 256 KiB.

use driftless_node::Lineage;
use driftless_node::raft::{GroupId, NodeId, Time};
use driftless_typed::wire::{Frame, WELCOME};
use driftless_typed::{
    Acceptor, ConnectionId, InvalidFrame, KnownHosts, Multiplexer, StreamId, StreamRead,
};
use std::collections::{BTreeMap, BTreeSet};

const CLUSTER: u64 = 7;
const STREAMS_MAX: usize = 16;
const WINDOW_BYTES: usize = Multiplexer::WINDOW_BYTES;

// The operations of the other end.
const RAW_BYTES: u8 = 0;
const ANY_FRAME: u8 = 1;
const DATA_FRAME: u8 = 2;
const CREDIT_FRAME: u8 = 3;
// The operations of this end. On a host, it is the other end that opens a stream.
const OPEN: u8 = 4;
const WRITE: u8 = 5;
const READ: u8 = 6;
const CLOSE: u8 = 7;
const TAKE_OUTPUT: u8 = 8;

enum Role {
    Client(KnownHosts),
    Host(Acceptor),
}

struct End {
    role: Role,
    multiplexer: Multiplexer,
    streams: BTreeSet<StreamId>,
}

/// A valid script with every operation, for each end.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let steps: [&[u8]; 13] = [
        &[OPEN, 1, 0],
        &[OPEN, 2, 0],
        &[ANY_FRAME, 0, 4, 9, b'a', b',', b'b'],
        &[WRITE, 1, 255],
        &[CREDIT_FRAME, 1, 100],
        &[DATA_FRAME, 1, 200],
        &[DATA_FRAME, 2, 200],
        &[READ, 1, 200],
        &[DATA_FRAME, 1, 200],
        &[TAKE_OUTPUT, 0, 0],
        &[RAW_BYTES, 0, 9, 1, 0, 0, 0, 2, 0, 0, 0, 4],
        &[CLOSE, 2, 0],
        &[ANY_FRAME, 255, 1, 0],
    ];
    [0, 1].map(|role| [vec![role], steps.concat()].concat()).into()
}

/// Runs a script up to its first invalid frame. Nothing may panic, and all buffers must stay bounded.
pub(crate) fn check_input(input: &[u8]) -> Result<(), InvalidFrame> {
    let Some((role, script)) = input.split_first() else { return Ok(()) };
    let role = match role % 2 {
        0 => Role::Client(KnownHosts::new(CLUSTER, vec!["given:1".into()])),
        _ => Role::Host(Acceptor::new(CLUSTER, NodeId(1))),
    };
    let mut end = End { role, multiplexer: Multiplexer::default(), streams: BTreeSet::new() };
    let outcome = end.run(script);
    end.check_buffers();
    outcome
}

impl End {
    fn run(&mut self, mut script: &[u8]) -> Result<(), InvalidFrame> {
        while let Some((&[operation, number, size], rest)) = script.split_first_chunk() {
            script = rest;
            let stream = StreamId(if number == u8::MAX { WELCOME } else { number.into() });
            let exists = self.streams.contains(&stream);
            // From nothing to a little more than a window.
            let bytes = 5 * usize::from(size).pow(2);
            match operation % (TAKE_OUTPUT + 1) {
                RAW_BYTES => self.receive(take(&mut script, size))?,
                ANY_FRAME => self.receive_frame(stream, &[take(&mut script, size)])?,
                DATA_FRAME => self.receive_frame(stream, &[&[2], &vec![0; bytes]])?,
                CREDIT_FRAME => {
                    self.receive_frame(stream, &[&[3], &(bytes as u32).to_le_bytes()])?;
                }
                OPEN if self.streams.len() < STREAMS_MAX => self.open(stream)?,
                WRITE if exists => {
                    let written = self.multiplexer.write(stream, &vec![0; bytes]);
                    assert!(written.is_none_or(|count| count <= bytes));
                }
                READ if exists => {
                    if let StreamRead::Data(data) = self.multiplexer.read(stream, bytes) {
                        assert!(data.len() <= bytes);
                    }
                }
                CLOSE if exists => {
                    self.multiplexer.close(stream);
                    self.streams.remove(&stream);
                }
                TAKE_OUTPUT => self.check_output(),
                _ => {}
            }
        }
        Ok(())
    }

    fn open(&mut self, stream: StreamId) -> Result<(), InvalidFrame> {
        if let Role::Host(_) = self.role {
            return self.receive_frame(stream, &[&[1], &CLUSTER.to_le_bytes(), &[0; 8]]);
        }
        assert!(self.streams.insert(self.multiplexer.open(CLUSTER, GroupId(0))));
        Ok(())
    }

    fn receive_frame(&mut self, stream: StreamId, body: &[&[u8]]) -> Result<(), InvalidFrame> {
        let mut frame = Vec::new();
        Frame::put(&mut frame, stream.0, |out| out.extend(body.concat()));
        self.receive(&frame)
    }

    fn receive(&mut self, bytes: &[u8]) -> Result<(), InvalidFrame> {
        self.multiplexer.receive(bytes);
        match &mut self.role {
            Role::Client(known_hosts) => {
                known_hosts.handle_frames(Time(0), ConnectionId(0), &mut self.multiplexer)?;
            }
            Role::Host(acceptor) => {
                while let Some(accepted) =
                    acceptor.accept(&mut self.multiplexer, Lineage::default(), BTreeMap::new)?
                {
                    assert!(self.streams.insert(accepted.id), "a stream was accepted twice");
                }
            }
        }
        Ok(())
    }

    fn check_output(&mut self) {
        let mut output = self.multiplexer.take_output().as_slice().into();
        let mut data_bytes = 0;
        while let Some(Frame::Whole(_, body)) = Frame::take(&mut output, 1 + WINDOW_BYTES) {
            data_bytes += body.strip_prefix(&[2]).map_or(0, <[u8]>::len);
        }
        assert!(output.is_empty(), "the output has an incomplete or oversized frame");
        assert!(data_bytes < Multiplexer::OUTPUT_BYTES_MAX + WINDOW_BYTES);
    }

    fn check_buffers(&mut self) {
        self.check_output();
        // The refusal of a single group's member is one further frame for each stream.
        let refusal_bytes = if self.multiplexer.is_shut_down() { 9 + WINDOW_BYTES } else { 0 };
        self.multiplexer.shut_down();
        for &stream in &self.streams {
            assert_eq!(self.multiplexer.next_readable(), Some(stream));
            assert_eq!(self.multiplexer.next_writable(), Some(stream));
            if let StreamRead::Data(data) = self.multiplexer.read(stream, usize::MAX) {
                assert!(data.len() <= WINDOW_BYTES + refusal_bytes);
            }
            assert_eq!(self.multiplexer.read(stream, 1), StreamRead::Ended);
        }
        assert_eq!(self.multiplexer.next_readable(), None, "a stream has no owner");
        assert!(!self.multiplexer.has_output(), "a frame was sent after the shutdown");
    }
}

fn take<'a>(script: &mut &'a [u8], count: u8) -> &'a [u8] {
    let (taken, rest) = script.split_at(script.len().min(count.into()));
    *script = rest;
    taken
}
