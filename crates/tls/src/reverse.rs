//! All names of an address. The C library returns only the first, and a pod behind two services has two.

use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, TYPE};
use std::hash::{BuildHasher as _, RandomState};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

/// How long a name server may take.
const TIMEOUT: Duration = Duration::from_secs(2);

/// As in Go: the names in the hosts file, or else those that the first answering name server knows.
pub(crate) fn names(address: IpAddr) -> Vec<String> {
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    let listed = values(&read("/etc/hosts"), |first| first.parse() == Ok(address));
    if !listed.is_empty() {
        return listed;
    }
    let servers = values(&read("/etc/resolv.conf"), |first| first == "nameserver");
    let mut servers = servers.iter().filter_map(|it| Some(SocketAddr::new(it.parse().ok()?, 53)));
    servers.find_map(|server| ask(server, address)).unwrap_or_default()
}

/// The further words of the lines whose first word is accepted.
fn values(file: &str, accepts: impl Fn(&str) -> bool) -> Vec<String> {
    let lines = file.lines().filter_map(|line| {
        let mut words = line.split('#').next()?.split_whitespace();
        accepts(words.next()?).then_some(words)
    });
    lines.flatten().map(str::to_owned).collect()
}

/// The PTR records of an address (RFC 1035, section 3.5, and RFC 3596, section 2.5).
fn ask(server: SocketAddr, address: IpAddr) -> Option<Vec<String>> {
    let name = match address {
        IpAddr::V4(v4) => format!("{}.in-addr.arpa", Ipv4Addr::from(v4.to_bits().swap_bytes())),
        IpAddr::V6(v6) => {
            let digits = format!("{:032x}", v6.to_bits());
            digits.chars().rev().flat_map(|digit| [digit, '.']).collect::<String>() + "ip6.arpa"
        }
    };
    let mut query = Packet::new_query(RandomState::new().hash_one(address) as u16);
    query.set_flags(PacketFlag::RECURSION_DESIRED);
    let name = Name::new(&name).ok()?;
    query.questions.push(Question::new(name, TYPE::PTR.into(), CLASS::IN.into(), false));
    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(server).and_then(|()| socket.set_read_timeout(Some(TIMEOUT))).ok()?;
    socket.send(&query.build_bytes_vec().ok()?).ok()?;
    let mut buffer = [0; 4096];
    let length = socket.recv(&mut buffer).ok()?;
    let reply = Packet::parse(&buffer[..length]).ok().filter(|reply| reply.id() == query.id())?;
    let names = reply.answers.iter().filter_map(|record| match &record.rdata {
        RData::PTR(name) => Some(name.0.to_string()),
        _ => None,
    });
    Some(names.collect::<Vec<_>>()).filter(|names| !names.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use simple_dns::{ResourceRecord, rdata::PTR};

    #[test]
    fn all_lines_and_aliases_of_a_hosts_file_count() {
        let file = "10.0.0.1 a b # c\n# 10.0.0.1 d\n10.0.0.2 e\n\n 10.0.0.1\tf\n";
        assert_eq!(values(file, |first| first == "10.0.0.1"), ["a", "b", "f"]);
    }

    #[test]
    fn all_records_of_a_name_server_count() {
        let server = UdpSocket::bind("127.0.0.1:0").unwrap();
        let at = server.local_addr().unwrap();
        let client = std::thread::spawn(move || ask(at, [10, 0, 0, 7].into()));
        let mut buffer = [0; 512];
        let (length, from) = server.recv_from(&mut buffer).unwrap();
        let mut reply = Packet::parse(&buffer[..length]).unwrap().into_reply();
        let asked = reply.questions[0].qname.clone();
        assert_eq!(asked.to_string(), "7.0.0.10.in-addr.arpa");
        for name in ["m1.clients.test", "m1.peers.test"] {
            let data = RData::PTR(PTR(Name::new(name).unwrap()));
            reply.answers.push(ResourceRecord::new(asked.clone(), CLASS::IN, 30, data));
        }
        server.send_to(&reply.build_bytes_vec().unwrap(), from).unwrap();
        assert_eq!(client.join().unwrap().unwrap(), ["m1.clients.test", "m1.peers.test"]);
    }
}
