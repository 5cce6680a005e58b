//! A client, members in this process, and a real Redis.

use driftless::{App, LocalCluster, NodeId, Typed};
use driftless_harness::{Process, report_skipped};
use driftless_redis::server::{Address, COMMAND_BYTES_MAX, Server};
use driftless_redis::{Store, request};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::process::Command;
use std::time::Duration;
use std::{fmt, thread};
use tempfile::TempDir;
use tokio::sync::oneshot;

pub(crate) use driftless_harness::{TIMEOUT, eventually};

/// A reply with its type in RESP. It is shown like `*[:1 $a]`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reply {
    One(char, Vec<u8>),
    Many(char, Vec<Reply>),
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::One(kind, text) => write!(f, "{kind}{}", String::from_utf8_lossy(text)),
            Self::Many(kind, replies) => {
                write!(
                    f,
                    "{kind}[{}]",
                    replies.iter().map(Self::to_string).collect::<Vec<_>>().join(" ")
                )
            }
        }
    }
}

pub(crate) trait Stream: Read + Write + Send {}
impl<S: Read + Write + Send> Stream for S {}

pub(crate) struct Client(BufReader<Box<dyn Stream>>);

impl Client {
    pub(crate) fn connect(port: u16) -> Option<Self> {
        let socket = TcpStream::connect(("127.0.0.1", port)).ok()?;
        socket.set_nodelay(true).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket.set_write_timeout(Some(TIMEOUT)).unwrap();
        Some(Self(BufReader::new(Box::new(socket))))
    }

    /// A connection that the server has closed shows at the next reply.
    pub(crate) fn write(&mut self, bytes: &[u8]) {
        let _ = self.0.get_mut().write_all(bytes);
    }

    /// Sends a request in the inline form, and shows its reply.
    pub(crate) fn ask(&mut self, line: &str) -> String {
        self.write(format!("{line}\r\n").as_bytes());
        self.shown()
    }

    pub(crate) fn call(&mut self, words: &[&str]) -> String {
        self.write(&encoded(&[words]));
        self.shown()
    }

    pub(crate) fn shown(&mut self) -> String {
        self.reply().map_or("closed".into(), |reply| reply.to_string())
    }

    /// `None` if the connection is closed.
    pub(crate) fn reply(&mut self) -> Option<Reply> {
        let mut line = Vec::new();
        let read = self.0.read_until(b'\n', &mut line);
        assert!(
            !read.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock),
            "no reply"
        );
        let (&kind, text) = line.strip_suffix(b"\r\n")?.split_first()?;
        let (kind, length) = (char::from(kind), String::from_utf8_lossy(text).parse::<usize>());
        Some(match (kind, length) {
            ('$' | '=', Ok(length)) => {
                let mut string = vec![0; length + 2];
                self.0.read_exact(&mut string).ok()?;
                assert_eq!(string.split_off(length), b"\r\n");
                Reply::One(kind, string)
            }
            ('*' | '%' | '~' | '>', Ok(length)) => {
                let count = if kind == '%' { 2 * length } else { length };
                Reply::Many(kind, (0..count).map(|_| self.reply()).collect::<Option<_>>()?)
            }
            ('$' | '*', Err(_)) => Reply::One('_', vec![kind as u8]),
            _ => Reply::One(kind, text.to_vec()),
        })
    }
}

pub(crate) fn encoded<W: AsRef<[u8]>>(requests: &[impl AsRef<[W]>]) -> Vec<u8> {
    let mut out = Vec::new();
    for words in requests {
        request::encode(words.as_ref(), &mut out);
    }
    out
}

/// Three members in memory, each with its port for clients.
pub(crate) struct Cluster {
    pub(crate) members: LocalCluster<Typed<Store>>,
    pub(crate) ports: Vec<u16>,
    _stop: oneshot::Sender<()>,
}

impl Cluster {
    pub(crate) fn start() -> Self {
        Self::start_with(None, TIMEOUT)
    }

    pub(crate) fn start_with(password: Option<&str>, timeout: Duration) -> Self {
        driftless_harness::limit_test_time();
        let options = |id| {
            let mut options = LocalCluster::<Typed<Store>>::options(id);
            options.command_bytes_max = COMMAND_BYTES_MAX;
            options
        };
        let members = LocalCluster::start_with(3, options, |_| Typed::<Store>::new()).unwrap();
        let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let ports: Vec<u16> = listeners.iter().map(|it| it.local_addr().unwrap().port()).collect();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(members.leader());
        // Until then, scripts run as in version 0.
        eventually("the members agree on their version", || {
            let agreed = |id| members.handle(NodeId(id)).versions().agreed.machine;
            (1..=3).all(|id| agreed(id) == Store::VERSION).then_some(())
        });
        for (listener, id) in listeners.into_iter().zip(1..) {
            let server = Server {
                member: members.handle(NodeId(id)).with_timeout(timeout),
                addresses: ports
                    .iter()
                    .map(|&port| Address { host: "127.0.0.1".into(), port })
                    .collect(),
                name: "mymaster".into(),
                password: password.map(String::from),
                tls: None,
            };
            listener.set_nonblocking(true).unwrap();
            runtime.spawn(async { server.run(listener.try_into().unwrap()).await });
        }
        let (stop, stopped) = oneshot::channel();
        thread::spawn(move || runtime.block_on(stopped));
        Self { members, ports, _stop: stop }
    }

    /// A client of the member 1, 2 or 3.
    pub(crate) fn client(&self, id: u64) -> Client {
        Client::connect(self.ports[id as usize - 1]).unwrap()
    }

    /// The leader with the highest term.
    pub(crate) fn leader(&self) -> u64 {
        eventually("a leader", || {
            let all = (1..=3).map(|id| self.members.handle(NodeId(id)).status());
            all.max_by_key(|status| (status.term, status.leader))?.leader.map(|leader| leader.0)
        })
    }
}

pub(crate) struct RealRedis {
    _process: Process,
    directory: TempDir,
}

impl RealRedis {
    /// Other versions have other messages.
    pub(crate) fn start() -> Option<Self> {
        let version = Command::new("redis-server").arg("--version").output();
        if !version.is_ok_and(|output| String::from_utf8_lossy(&output.stdout).contains("v=8.8.")) {
            report_skipped("the comparison needs redis-server 8.8");
            return None;
        }
        let directory = TempDir::new().unwrap();
        let mut command = Command::new("redis-server");
        command.args(["--port", "0", "--unixsocket", "socket", "--save", ""]);
        Some(Self { _process: Process::spawn(command.current_dir(&directory)), directory })
    }

    pub(crate) fn client(&self) -> Client {
        let path = self.directory.path().join("socket");
        let socket = eventually("Redis listens", || UnixStream::connect(&path).ok());
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        Client(BufReader::new(Box::new(socket)))
    }
}
