//! Asks the name servers of `/etc/resolv.conf` for SRV records (RFC 2782), which `getaddrinfo`
//! cannot do. `simple-dns` encodes and parses the messages.

use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE};
use std::collections::BTreeSet;
use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

const PORT: u16 = 53;

pub(super) struct Resolver {
    pub(super) servers: Vec<SocketAddr>,
    pub(super) config: resolv_conf::Config,
}

impl Resolver {
    pub(super) fn of_system() -> Self {
        let text = std::fs::read("/etc/resolv.conf").unwrap_or_default();
        let (config, _) = resolv_conf::Config::parse_with_errors(&text);
        let servers = config.get_nameservers_or_local().into_iter();
        Self { servers: servers.map(|ip| SocketAddr::new(ip.into(), PORT)).collect(), config }
    }

    /// The targets of a name as `host:port`. The search list applies as in resolv.conf(5).
    pub(super) fn srv(&self, name: &str) -> io::Result<BTreeSet<String>> {
        let search = self.config.get_last_search_or_domain().filter(|_| !name.ends_with('.'));
        let mut names: Vec<_> = search.map(|domain| format!("{name}.{domain}")).collect();
        let is_first = name.matches('.').count() >= self.config.ndots as usize;
        names.insert(if is_first { 0 } else { names.len() }, name.to_owned());
        let mut failure = io::Error::other("no SRV records");
        for name in names {
            match self.ask_any(&name) {
                Ok(targets) if targets.is_empty() => {}
                Ok(targets) => return Ok(targets),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    fn ask_any(&self, name: &str) -> io::Result<BTreeSet<String>> {
        let timeout = Duration::from_secs(self.config.timeout.clamp(1, 30).into());
        let mut failure = io::Error::other("no name server is configured");
        for server in (0..self.config.attempts.clamp(1, 5)).flat_map(|_| &self.servers) {
            match ask(*server, name, timeout) {
                Ok(targets) => return Ok(targets),
                Err(error) => failure = io::Error::other(format!("name server {server}: {error}")),
            }
        }
        Err(failure)
    }
}

fn ask(server: SocketAddr, name: &str, timeout: Duration) -> io::Result<BTreeSet<String>> {
    let id = getrandom::u32()? as u16;
    let mut query = Packet::new_query(id);
    query.set_flags(PacketFlag::RECURSION_DESIRED);
    let name = Name::new(name).map_err(io::Error::other)?;
    query.questions.push(Question::new(name, TYPE::SRV.into(), CLASS::IN.into(), false));
    let query = query.build_bytes_vec().map_err(io::Error::other)?;
    let mut reply = over_udp(server, &query, timeout)?;
    // A truncated reply may end within a record, so only its header is read.
    if simple_dns::header_buffer::has_flags(&reply, PacketFlag::TRUNCATION).unwrap_or(false) {
        reply = over_tcp(server, &query, timeout)?;
    }
    let reply = Packet::parse(&reply).map_err(io::Error::other)?;
    if reply.id() != id || !reply.has_flags(PacketFlag::RESPONSE) {
        return Err(io::Error::other("the reply does not match the query"));
    }
    if !matches!(reply.rcode(), RCODE::NoError | RCODE::NameError) {
        return Err(io::Error::other(format!("{:?}", reply.rcode())));
    }
    let is_host = |host: &str| {
        !host.is_empty() && host.chars().all(|it| it.is_ascii_alphanumeric() || "-_.".contains(it))
    };
    let targets = reply.answers.iter().filter_map(|record| {
        let RData::SRV(srv) = &record.rdata else { return None };
        let host = srv.target.to_string();
        is_host(&host).then(|| format!("{host}:{}", srv.port))
    });
    Ok(targets.collect())
}

fn over_udp(server: SocketAddr, query: &[u8], timeout: Duration) -> io::Result<Vec<u8>> {
    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(server)?;
    socket.set_read_timeout(Some(timeout))?;
    socket.send(query)?;
    let mut reply = vec![0; u16::MAX.into()];
    let length = socket.recv(&mut reply).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => io::ErrorKind::TimedOut.into(),
        _ => error,
    })?;
    // The header has 12 bytes.
    if length < 12 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    reply.truncate(length);
    Ok(reply)
}

fn over_tcp(server: SocketAddr, query: &[u8], timeout: Duration) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect_timeout(&server, timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.write_all(&[&(query.len() as u16).to_be_bytes(), query].concat())?;
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut reply = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut reply)?;
    Ok(reply)
}
