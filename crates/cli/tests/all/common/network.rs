//! A network between real members that can be cut: peer connections are proxied by the test.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

/// The first bytes of a connection, up to the caller's ID in its hello: the header, the magic
/// number and the cluster ID precede it (`driftless-codec`, `frame.rs` and `hello.rs`).
const HELLO_BYTES: usize = 40;
const CALLER_AT: usize = 32;

/// The connections between members, and the member that is isolated.
#[derive(Clone, Default)]
pub(crate) struct Network {
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    cut: Option<u64>,
    /// The port on which each member listens.
    ports: Vec<(u64, u16)>,
    /// Both ends of each connection, with the IDs of the members.
    open: Vec<(u64, u64, [TcpStream; 2])>,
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
        caller.read_exact(&mut hello).ok()?;
        let from = u64::from_le_bytes(hello[CALLER_AT..].try_into().expect("eight bytes"));
        let mut callee = TcpStream::connect(("127.0.0.1", to)).ok()?;
        {
            let mut state = self.state.lock().expect("unpoisoned lock");
            if state.cut.is_some_and(|cut| cut == from || cut == id) {
                return None;
            }
            let ends = [caller.try_clone().ok()?, callee.try_clone().ok()?];
            state.open.push((from, id, ends));
        }
        callee.write_all(&hello).ok()?;
        let (caller_too, callee_too) = (caller.try_clone().ok()?, callee.try_clone().ok()?);
        thread::spawn(move || pass_on(callee_too, caller_too));
        pass_on(caller, callee);
        Some(())
    }

    /// Isolates one member: its connections break, and new ones are refused.
    pub(crate) fn cut(&self, id: u64) {
        let mut state = self.state.lock().expect("unpoisoned lock");
        state.cut = Some(id);
        let of_it = |(from, to, _): &mut (u64, u64, _)| *from == id || *to == id;
        for (_, _, ends) in state.open.extract_if(.., of_it) {
            for end in ends {
                let _ = end.shutdown(Shutdown::Both);
            }
        }
    }

    /// Ends the isolation.
    pub(crate) fn heal(&self) {
        self.state.lock().expect("unpoisoned lock").cut = None;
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
