//! A relay that delays the bytes of TCP connections, as a network between zones does.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

/// Passes the connections to `address` on to `target`, with `delay` in each direction, until the process ends.
pub(crate) fn start(address: &str, target: String, delay: Duration) {
    let listener = TcpListener::bind(address).expect("the port is reserved");
    thread::spawn(move || {
        for near in listener.incoming().flatten() {
            // The member may not listen yet. Its peer calls again.
            if let Ok(far) = TcpStream::connect(&target) {
                carry(&near, &far, delay);
                carry(&far, &near, delay);
            }
        }
    });
}

fn carry(from: &TcpStream, to: &TcpStream, delay: Duration) {
    let [mut from, mut to] = [from, to].map(|it| it.try_clone().expect("a further descriptor"));
    to.set_nodelay(true).expect("it is a TCP socket");
    let (sender, pieces) = mpsc::channel();

    thread::spawn(move || {
        let mut buffer = vec![0; 256 << 10];
        while let Ok(bytes @ 1..) = from.read(&mut buffer)
            && sender.send((Instant::now() + delay, buffer[..bytes].to_vec())).is_ok()
        {}
    });
    thread::spawn(move || {
        for (due, piece) in pieces {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if to.write_all(&piece).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}
