//! A network between real members that can be cut or slowed: peer connections are proxied by the
//! test.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

/// The first bytes of a connection, up to the caller's ID in its hello: the header, the magic
/// number and the cluster ID precede it (`driftless-codec`, `frame.rs` and `hello.rs`).
const HELLO_BYTES: usize = 40;
const CALLER_AT: usize = 32;

/// The connections between members, and their faults.
#[derive(Clone, Default)]
pub(crate) struct Network {
    state: Arc<Mutex<State>>,
}

/// The fate of a connection.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Fault {
    /// It is closed, as by a firewall that rejects packets.
    Reject,
    /// It stays open and nothing arrives, as with a firewall that drops packets.
    Drop,
    /// Its bytes arrive this much later, in each direction.
    Delay(Duration),
    /// It carries this many bytes per second.
    Narrow(u32),
}

/// The connections that have a fault.
#[derive(Clone, Copy)]
pub(crate) enum Connections {
    /// Those that this member opens. It sends its messages on them.
    From(u64),
    /// Those that the others open to this member.
    To(u64),
    /// Both.
    Of(u64),
    All,
}

#[derive(Default)]
struct State {
    fault: Option<(Connections, Fault)>,
    /// The port on which each member listens.
    ports: Vec<(u64, u16)>,
    /// Both ends of each connection, with the IDs of the members.
    open: Vec<(u64, u64, [TcpStream; 2])>,
}

impl State {
    fn fault(&self, from: u64, to: u64) -> Option<Fault> {
        let (connections, fault) = self.fault?;
        match connections {
            Connections::From(id) => id == from,
            Connections::To(id) => id == to,
            Connections::Of(id) => id == from || id == to,
            Connections::All => true,
        }
        .then_some(fault)
    }
}

impl Network {
    /// Accepts connections for member `id` on `port`, and forwards them to the port `to`.
    pub(crate) fn lead_to(&self, id: u64, port: u16, to: u16) {
        let listener = TcpListener::bind(("127.0.0.1", port)).expect("free port");
        self.state.lock().expect("unpoisoned lock").ports.push((id, to));
        let network = self.clone();
        thread::spawn(move || {
            for caller in listener.incoming().map_while(Result::ok) {
                let network = network.clone();
                // An error has the same effect as a broken connection: members dial again.
                thread::spawn(move || network.connect(caller, id, to));
            }
        });
    }

    /// The option with which a member listens behind this network.
    pub(crate) fn listen_option(&self, id: u64) -> String {
        let state = self.state.lock().expect("unpoisoned lock");
        let (_, port) = state.ports.iter().find(|(known, _)| *known == id).expect("known member");
        format!("--listen-peer-urls=http://127.0.0.1:{port}")
    }

    fn connect(&self, mut caller: TcpStream, id: u64, to: u16) -> Option<()> {
        let mut hello = [0; HELLO_BYTES];
        caller.read_exact(&mut hello[..4]).ok()?;
        // A probe is shorter, and does not name its caller.
        let length = u32::from_le_bytes(hello[..4].try_into().expect("four bytes")) as usize;
        let length = length.min(HELLO_BYTES);
        caller.read_exact(hello.get_mut(4..length)?).ok()?;
        let from = u64::from_le_bytes(hello[CALLER_AT..].try_into().expect("eight bytes"));
        let callee = TcpStream::connect(("127.0.0.1", to)).ok()?;
        {
            let mut state = self.state.lock().expect("unpoisoned lock");
            if state.fault(from, id) == Some(Fault::Reject) {
                return None;
            }
            // Releases the descriptors of connections that have ended.
            state.open.retain(|(_, _, ends)| ends.iter().any(|end| end.peer_addr().is_ok()));
            let ends = [caller.try_clone().ok()?, callee.try_clone().ok()?];
            state.open.push((from, id, ends));
        }
        self.carry((from, id), Vec::new(), callee.try_clone().ok()?, caller.try_clone().ok()?);
        self.carry((from, id), hello[..length].to_vec(), caller, callee);
        Some(())
    }

    /// Forwards `first`, and then the bytes of `source`, with the fault of this connection.
    fn carry(&self, ids: (u64, u64), first: Vec<u8>, mut source: TcpStream, mut sink: TcpStream) {
        let (send, chunks) = sync_channel(64);
        thread::spawn(move || {
            let (mut chunk, mut buffer) = (first, [0; 8192]);
            while send.send((Instant::now(), chunk)).is_ok() {
                let Ok(length @ 1..) = source.read(&mut buffer) else { break };
                chunk = buffer[..length].to_vec();
            }
        });
        let network = self.clone();
        let fault = move || network.state.lock().expect("unpoisoned lock").fault(ids.0, ids.1);
        thread::spawn(move || {
            let _ = sink.set_nodelay(true);
            for (read_at, chunk) in chunks {
                while fault() == Some(Fault::Drop) {
                    thread::sleep(Duration::from_millis(100));
                }
                thread::sleep(match fault() {
                    Some(Fault::Delay(delay)) => delay.saturating_sub(read_at.elapsed()),
                    Some(Fault::Narrow(rate)) => Duration::from_secs(chunk.len() as u64) / rate,
                    _ => Duration::ZERO,
                });
                if sink.write_all(&chunk).is_err() {
                    break;
                }
            }
            let _ = sink.shutdown(Shutdown::Both);
        });
    }

    /// Isolates one member: its connections break, and new ones are refused.
    pub(crate) fn cut(&self, id: u64) {
        self.impair(Connections::Of(id), Fault::Reject);
    }

    /// Gives a fault to open and future connections, in place of the previous fault.
    pub(crate) fn impair(&self, connections: Connections, fault: Fault) {
        let mut state = self.state.lock().expect("unpoisoned lock");
        state.fault = Some((connections, fault));
        for (from, to, ends) in &state.open {
            if state.fault(*from, *to) == Some(Fault::Reject) {
                for end in ends {
                    let _ = end.shutdown(Shutdown::Both);
                }
            }
        }
    }

    /// Ends the fault.
    pub(crate) fn heal(&self) {
        self.state.lock().expect("unpoisoned lock").fault = None;
    }
}

/// A load balancer that leads the connections to these endpoints in turn. Returns its endpoint.
pub(crate) fn balance(endpoints: Vec<String>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("free port");
    let own = listener.local_addr().expect("an address").to_string();
    thread::spawn(move || {
        let callers = listener.incoming().map_while(Result::ok);
        for (caller, endpoint) in callers.zip(endpoints.iter().cycle()) {
            let callee = TcpStream::connect(endpoint).expect("the member listens");
            for ends in [[&caller, &callee], [&callee, &caller]] {
                let [from, to] = ends.map(|end| end.try_clone().expect("a descriptor"));
                thread::spawn(move || pass_on(from, to));
            }
        }
    });
    own
}

/// Forwards bytes until either end is closed.
fn pass_on(mut from: TcpStream, mut to: TcpStream) {
    let _ = std::io::copy(&mut from, &mut to);
    let _ = from.shutdown(Shutdown::Both);
    let _ = to.shutdown(Shutdown::Both);
}
