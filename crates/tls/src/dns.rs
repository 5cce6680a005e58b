//! The DNS lookups that the C library cannot do: SRV records (RFC 2782), all names of an address, and
//! addresses without the search list. `hickory-resolver` reads the hosts file and encodes the messages. Its
//! client is not used: it hides the flags of a reply, and ignores a reply that is truncated within a record.

use hickory_resolver::Hosts;
use hickory_resolver::proto::op::{Edns, Message, MessageType, Query, ResponseCode};
use hickory_resolver::proto::rr::{Name, RData, Record, RecordType};
use std::collections::BTreeSet;
use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

/// The flag TC in the third byte of a message (RFC 1035, 4.1.1).
const TRUNCATED: u8 = 0x02;

/// The size of a reply over UDP that avoids fragments.
const EDNS_BYTES: u16 = 1232;

const PORT: u16 = 53;

/// Asks name servers as resolv.conf(5) describes. Its methods block the thread.
///
/// An empty result means that a name server has denied the records. An error means that they are unknown.
#[derive(Debug)]
pub struct Resolver {
    servers: Vec<SocketAddr>,
    config: resolv_conf::Config,
}

impl Resolver {
    /// The resolver that `/etc/resolv.conf` describes.
    pub fn of_system() -> Self {
        let mut this = Self::new(&std::fs::read("/etc/resolv.conf").unwrap_or_default(), vec![]);
        let servers = this.config.get_nameservers_or_local().into_iter();
        this.servers = servers.map(|ip| SocketAddr::new(ip.into(), PORT)).collect();
        this
    }

    /// A resolver with the options in the text of a `resolv.conf`, and with these name servers.
    pub fn new(resolv_conf: &[u8], servers: Vec<SocketAddr>) -> Self {
        Self { servers, config: resolv_conf::Config::parse_with_errors(resolv_conf).0 }
    }

    /// The domains in which to look for the services of `domain`, in the order of the search list.
    pub fn domains(&self, domain: &str) -> Vec<String> {
        let search = self.config.get_last_search_or_domain();
        let search = search.filter(|suffix| !domain.ends_with('.') && *suffix != ".");
        let mut domains: Vec<_> = search.map(|suffix| format!("{domain}.{suffix}")).collect();
        // The name of a service has two more labels.
        let is_first = domain.matches('.').count() + 2 >= self.config.ndots as usize;
        domains.insert(if is_first { 0 } else { domains.len() }, domain.to_owned());
        domains
    }

    /// The hosts and ports in the SRV records of an absolute name.
    pub fn targets(&self, service: &str) -> io::Result<BTreeSet<(String, u16)>> {
        let is_host = |host: &str| {
            let is_allowed = |it: char| it.is_ascii_alphanumeric() || "-_.".contains(it);
            !host.is_empty() && host.chars().all(is_allowed)
        };
        let records = self.records(&absolute(service)?, RecordType::SRV)?;
        let targets = records.iter().filter_map(|record| match record {
            RData::SRV(srv) => Some((text(&srv.target), srv.port)),
            _ => None,
        });
        Ok(targets.filter(|(host, _)| is_host(host)).collect())
    }

    /// The addresses of an absolute name. One family suffices if the lookup of the other fails.
    pub fn addresses(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        let name = absolute(host)?;
        // RFC 6761, 6.3.
        if name.is_localhost() {
            return Ok(vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]);
        }
        let [v4, v6] = [RecordType::A, RecordType::AAAA].map(|kind| self.records(&name, kind));
        let found: Vec<_> = v4.iter().chain(&v6).flatten().filter_map(RData::ip_addr).collect();
        if found.is_empty() { v4.and(v6).map(|_| found) } else { Ok(found) }
    }

    /// All names of an address. The C library returns only the first, and a pod behind two services has two.
    pub fn names(&self, address: IpAddr) -> io::Result<Vec<String>> {
        let records = self.records(&address.into(), RecordType::PTR)?;
        let names = records.iter().filter_map(|record| match record {
            RData::PTR(name) => Some(text(&name.0)),
            _ => None,
        });
        Ok(names.collect())
    }

    fn records(&self, name: &Name, kind: RecordType) -> io::Result<Vec<RData>> {
        let query = Query::query(name.clone(), kind);
        let data = |records: &[Record]| records.iter().map(|it| it.data.clone()).collect();
        if let Some(found) = Hosts::from_system().ok().and_then(|it| it.lookup_static_host(&query))
        {
            return Ok(data(found.answers()));
        }
        let mut failure = io::Error::other("no name server is configured");
        for server in (0..self.config.attempts.clamp(1, 5)).flat_map(|_| &self.servers) {
            match self.ask(*server, &query).and_then(answers) {
                Ok(found) => return Ok(data(&found)),
                Err(error) => failure = io::Error::other(format!("name server {server}: {error}")),
            }
        }
        Err(failure)
    }

    fn ask(&self, server: SocketAddr, query: &Query) -> io::Result<Message> {
        let mut request = Message::query();
        request.metadata.recursion_desired = true;
        request.add_query(query.clone());
        if self.config.edns0 {
            let mut edns = Edns::new();
            edns.set_max_payload(EDNS_BYTES);
            request.set_edns(edns);
        }
        let timeout = Duration::from_secs(self.config.timeout.clamp(1, 30).into());
        if !self.config.use_vc
            && let Some(reply) = ask_over_udp(server, &request, timeout)?
        {
            return Ok(reply);
        }
        ask_over_tcp(server, &request, timeout)
    }
}

/// The records in a reply. An error means that the next name server must be asked.
fn answers(reply: Message) -> io::Result<Vec<Record>> {
    let may_deny = reply.metadata.authoritative || reply.metadata.recursion_available;
    match reply.metadata.response_code {
        ResponseCode::NoError if reply.answers.is_empty() && !may_deny => {
            Err(io::Error::other("it does not know the name, and does not ask other servers"))
        }
        ResponseCode::NoError => Ok(reply.answers),
        ResponseCode::NXDomain => Ok(Vec::new()),
        code => Err(io::Error::other(code.to_string())),
    }
}

/// `None` if the reply is truncated.
fn ask_over_udp(
    server: SocketAddr,
    request: &Message,
    timeout: Duration,
) -> io::Result<Option<Message>> {
    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(server)?;
    let sent = request.to_vec().map_err(io::Error::other)?;
    socket.send(&sent)?;
    let (deadline, mut buffer) = (Instant::now() + timeout, vec![0; u16::MAX.into()]);
    while let Some(left) = deadline.checked_duration_since(Instant::now()) {
        socket.set_read_timeout(Some(left))?;
        let bytes = match socket.recv(&mut buffer) {
            Ok(length) => &buffer[..length],
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            Err(error) => return Err(error),
        };
        // A truncated reply may end anywhere, so only its ID and its flags are read.
        if bytes.starts_with(&sent[..2]) && bytes.get(2).is_some_and(|it| it & TRUNCATED != 0) {
            return Ok(None);
        }
        if let Some(reply) = reply_to(request, bytes) {
            return Ok(Some(reply));
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}

fn ask_over_tcp(server: SocketAddr, request: &Message, timeout: Duration) -> io::Result<Message> {
    let mut stream = TcpStream::connect_timeout(&server, timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    let sent = request.to_vec().map_err(io::Error::other)?;
    let length = u16::try_from(sent.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), &sent[..]].concat())?;
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut bytes = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut bytes)?;
    let reply = reply_to(request, &bytes).filter(|reply| !reply.metadata.truncation);
    reply.ok_or_else(|| io::Error::other("its reply is invalid"))
}

fn reply_to(request: &Message, bytes: &[u8]) -> Option<Message> {
    let reply = Message::from_vec(bytes).ok()?;
    let is_answer = reply.metadata.message_type == MessageType::Response;
    (is_answer && reply.metadata.id == request.metadata.id && reply.queries == request.queries)
        .then_some(reply)
}

fn absolute(name: &str) -> io::Result<Name> {
    let mut name = Name::from_ascii(name).map_err(io::Error::other)?;
    name.set_fqdn(true);
    Ok(name)
}

fn text(name: &Name) -> String {
    name.to_ascii().trim_end_matches('.').to_owned()
}
