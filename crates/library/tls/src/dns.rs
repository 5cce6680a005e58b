//! The DNS lookups that the C library cannot do: SRV records (RFC 2782), all names of an address, and
//! addresses without the search list. `simple-dns` encodes and decodes the messages.

use crate::system::HOSTS_FILE;
use simple_dns::rdata::{OPT, RData};
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE};
use std::collections::BTreeSet;
use std::fmt::Write as _;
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

    /// The host names and ports in the SRV records of an absolute name.
    pub fn targets(&self, service: &str) -> io::Result<BTreeSet<(String, u16)>> {
        let is_host = |host: &str| {
            let is_allowed = |it: char| it.is_ascii_alphanumeric() || "-_.".contains(it);
            !host.is_empty() && host.chars().all(is_allowed)
        };
        let records = self.records(service, TYPE::SRV)?;
        let targets = records.iter().filter_map(|record| match record {
            RData::SRV(srv) => Some((srv.target.to_string(), srv.port)),
            _ => None,
        });
        Ok(targets.filter(|(host, _)| is_host(host)).collect())
    }

    /// The addresses of an absolute name. One family suffices if the lookup of the other fails.
    pub fn addresses(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        // RFC 6761, 6.3.
        if host.rsplit('.').next() == Some("localhost") {
            return Ok(vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]);
        }
        let [v4, v6] = [TYPE::A, TYPE::AAAA].map(|kind| self.addresses_of_kind(&host, kind));
        let found: Vec<_> = v4.iter().chain(&v6).flatten().copied().collect();
        if found.is_empty() { v4.and(v6) } else { Ok(found) }
    }

    fn addresses_of_kind(&self, host: &str, kind: TYPE) -> io::Result<Vec<IpAddr>> {
        let mut listed = listed_hosts();
        listed.retain(|(address, name)| name == host && address.is_ipv4() == (kind == TYPE::A));
        if !listed.is_empty() {
            return Ok(listed.into_iter().map(|(address, _)| address).collect());
        }
        let addresses = self.records(host, kind)?.into_iter().filter_map(|record| match record {
            RData::A(record) => Some(IpAddr::V4(record.into())),
            RData::AAAA(record) => Some(IpAddr::V6(record.into())),
            _ => None,
        });
        Ok(addresses.collect())
    }

    /// All names of an address. The C library returns only the first, and a pod behind two services has two.
    pub fn names(&self, address: IpAddr) -> io::Result<Vec<String>> {
        let mut listed = listed_hosts();
        listed.retain(|(own, _)| *own == address);
        if !listed.is_empty() {
            return Ok(listed.into_iter().map(|(_, name)| name).collect());
        }
        let records = self.records(&reverse_name(address), TYPE::PTR)?;
        let names = records.iter().filter_map(|record| match record {
            RData::PTR(name) => Some(name.0.to_string()),
            _ => None,
        });
        Ok(names.collect())
    }

    fn records(&self, name: &str, kind: TYPE) -> io::Result<Vec<RData<'static>>> {
        let name = Name::new(name).map_err(io::Error::other)?;
        let question = Question::new(name, kind.into(), CLASS::IN.into(), false);
        let mut failure = io::Error::other("no name server is configured");
        for server in (0..self.config.attempts.clamp(1, 5)).flat_map(|_| &self.servers) {
            match self.ask(*server, &question).and_then(answers) {
                Ok(found) => return Ok(found),
                Err(error) => failure = io::Error::other(format!("name server {server}: {error}")),
            }
        }
        Err(failure)
    }

    fn ask(&self, server: SocketAddr, question: &Question<'_>) -> io::Result<Reply> {
        // A forged reply would have to guess the ID.
        let mut request = Packet::new_query(getrandom::u32()? as u16);
        request.set_flags(PacketFlag::RECURSION_DESIRED);
        request.questions.push(question.clone());
        if self.config.edns0 {
            let edns =
                OPT { opt_codes: Vec::new(), udp_packet_size: EDNS_BYTES, version: 0, flags: 0 };
            *request.opt_mut() = Some(edns);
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

/// The complete reply to a question.
struct Reply {
    code: RCODE,
    /// Whether the name server knows the zone, or asks other servers.
    may_deny: bool,
    records: Vec<RData<'static>>,
}

/// The records in a reply. An error means that the next name server must be asked.
fn answers(reply: Reply) -> io::Result<Vec<RData<'static>>> {
    match reply.code {
        RCODE::NoError if reply.records.is_empty() && !reply.may_deny => {
            Err(io::Error::other("it does not know the name, and does not ask other servers"))
        }
        RCODE::NoError => Ok(reply.records),
        RCODE::NameError => Ok(Vec::new()),
        code => Err(io::Error::other(format!("it answers with the code {code:?}"))),
    }
}

/// `None` if the reply is truncated.
fn ask_over_udp(
    server: SocketAddr,
    request: &Packet<'_>,
    timeout: Duration,
) -> io::Result<Option<Reply>> {
    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(server)?;
    let sent = request.build_bytes_vec().map_err(io::Error::other)?;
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

fn ask_over_tcp(server: SocketAddr, request: &Packet<'_>, timeout: Duration) -> io::Result<Reply> {
    let mut stream = TcpStream::connect_timeout(&server, timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    let sent = request.build_bytes_vec().map_err(io::Error::other)?;
    let length = u16::try_from(sent.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), &sent[..]].concat())?;
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut bytes = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut bytes)?;
    reply_to(request, &bytes).ok_or_else(|| io::Error::other("its reply is invalid"))
}

fn reply_to(request: &Packet<'_>, bytes: &[u8]) -> Option<Reply> {
    let reply = Packet::parse(bytes).ok()?;
    let ([asked], [answered]) = (&request.questions[..], &reply.questions[..]) else { return None };
    let is_answer = reply.has_flags(PacketFlag::RESPONSE)
        && reply.id() == request.id()
        // A name server may change the case of a name (RFC 4343, 3).
        && answered.qname.to_string().eq_ignore_ascii_case(&asked.qname.to_string())
        && answered.qtype == asked.qtype
        && answered.qclass == asked.qclass;
    if !is_answer || reply.has_flags(PacketFlag::TRUNCATION) {
        return None;
    }
    Some(Reply {
        code: reply.rcode(),
        may_deny: reply.has_flags(PacketFlag::AUTHORITATIVE_ANSWER)
            || reply.has_flags(PacketFlag::RECURSION_AVAILABLE),
        records: reply.answers.into_iter().map(|record| record.rdata.into_owned()).collect(),
    })
}

/// The name under which the names of an address are listed (RFC 1035, 3.5; RFC 3596, 2.5).
fn reverse_name(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => {
            format!("{}.in-addr.arpa", Ipv4Addr::from(address.to_bits().swap_bytes()))
        }
        IpAddr::V6(address) => {
            let mut name = String::new();
            for byte in address.octets().into_iter().rev() {
                write!(name, "{:x}.{:x}.", byte & 0xf, byte >> 4).expect("writing to a String");
            }
            name + "ip6.arpa"
        }
    }
}

/// Each address in the hosts file, with each of its names in lowercase.
fn listed_hosts() -> Vec<(IpAddr, String)> {
    hosts_in(&String::from_utf8_lossy(&std::fs::read(HOSTS_FILE).unwrap_or_default()))
}

fn hosts_in(text: &str) -> Vec<(IpAddr, String)> {
    let mut hosts = Vec::new();
    for line in text.trim_start_matches('\u{feff}').lines() {
        let mut words = line.split('#').next().unwrap_or(line).split_whitespace();
        if let Some(Ok(address)) = words.next().map(str::parse) {
            hosts.extend(words.map(|name| (address, name.trim_end_matches('.').to_lowercase())));
        }
    }
    hosts
}

#[cfg(test)]
mod tests {
    use super::{hosts_in, reverse_name};

    #[test]
    fn the_hosts_file_is_read_as_people_write_it() {
        let text =
            "\u{feff}10.0.0.1\tOne one.test. # two\r\n# 10.0.0.2 three\n\nno address\n ::1 six";
        let found: Vec<_> =
            hosts_in(text).iter().map(|(ip, name)| format!("{ip} {name}")).collect();
        assert_eq!(found, ["10.0.0.1 one", "10.0.0.1 one.test", "::1 six"]);
    }

    #[test]
    fn an_address_is_reversed_in_its_name() {
        assert_eq!(reverse_name([192, 0, 2, 7].into()), "7.2.0.192.in-addr.arpa");
        let name = reverse_name("2001:db8::1a".parse().unwrap());
        assert_eq!(name, format!("a.1.{}8.b.d.0.1.0.0.2.ip6.arpa", "0.".repeat(22)));
    }
}
