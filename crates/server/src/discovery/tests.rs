//! Discovery with a name server on loopback.

use super::*;
use crate::config::{CommandLine, InitialCluster};
use simple_dns::rdata::{RData, SRV};
use simple_dns::{CLASS, Name, Packet, PacketFlag, RCODE, ResourceRecord};
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, UdpSocket};

/// The ports on `localhost` of each name.
fn ports(name: &str) -> std::ops::Range<u16> {
    match name {
        "_etcd-server._tcp.plain.test" | "_etcd-server-ssl-blue._tcp.secure.test" => 1..4,
        "_etcd-server._tcp.large.test" => 1..40,
        _ => 0..0,
    }
}

fn reply(query: &[u8], bytes_max: usize) -> Vec<u8> {
    let mut reply = Packet::parse(query).unwrap().into_reply();
    let name = reply.questions[0].qname.clone();
    for port in ports(&name.to_string()).rev() {
        let srv = SRV { priority: 0, weight: 0, port, target: Name::new("localhost").unwrap() };
        reply.answers.push(ResourceRecord::new(name.clone(), CLASS::IN, 60, RData::SRV(srv)));
    }
    if reply.answers.is_empty() {
        *reply.rcode_mut() = RCODE::NameError;
    }
    if reply.build_bytes_vec().unwrap().len() > bytes_max {
        reply.set_flags(PacketFlag::TRUNCATION);
    }
    let mut bytes = reply.build_bytes_vec().unwrap();
    bytes.truncate(bytes_max);
    bytes
}

/// The first of its two name servers sends garbage.
fn resolver() -> Resolver {
    let bind = |_| {
        let tcp = TcpListener::bind("127.0.0.1:0").ok()?;
        Some((UdpSocket::bind(tcp.local_addr().ok()?).ok()?, tcp))
    };
    let (udp, tcp) = (0..100).find_map(bind).unwrap();
    let broken = UdpSocket::bind("127.0.0.1:0").unwrap();
    let servers = vec![broken.local_addr().unwrap(), udp.local_addr().unwrap()];
    for (socket, bytes_max) in [(broken, 3), (udp, 512)] {
        std::thread::spawn(move || {
            let mut query = [0; 512];
            while let Ok((length, from)) = socket.recv_from(&mut query) {
                socket.send_to(&reply(&query[..length], bytes_max), from).unwrap();
            }
        });
    }
    std::thread::spawn(move || {
        for mut stream in tcp.incoming().flatten() {
            let mut length = [0; 2];
            stream.read_exact(&mut length).unwrap();
            let mut query = vec![0; u16::from_be_bytes(length).into()];
            stream.read_exact(&mut query).unwrap();
            let reply = reply(&query, usize::MAX);
            stream.write_all(&[&(reply.len() as u16).to_be_bytes(), &reply[..]].concat()).unwrap();
        }
    });
    Resolver { servers, config: resolv_conf::Config::parse("search test").unwrap() }
}

fn discovered(own: &str, more: &str) -> Result<MemberConfig, ServeError> {
    let line = format!("--name=me --initial-advertise-peer-urls={own} {more}");
    let Ok(CommandLine::Serve(config)) = CommandLine::read(line.split(' ').map(str::to_owned), [])
    else {
        panic!("the options are valid")
    };
    discover_with(*config, &resolver())
}

#[test]
fn members_find_the_cluster_that_a_static_list_gives() {
    let list = "a=http://localhost:1,b=http://localhost:2,c=http://localhost:3";
    let expected = InitialCluster::parse(list, "etcd-cluster").unwrap();
    for (port, domain) in [(1, "plain.test"), (2, "plain.test."), (3, "plain")] {
        let own = format!("http://127.0.0.1:{port}");
        let config = discovered(&own, &format!("--discovery-srv={domain}")).unwrap();
        let cluster = config.initial.bootstrap("me").unwrap().cluster;
        assert_eq!(
            (cluster.id, cluster.member("me").unwrap().peer_urls[0].port),
            (expected.id, port)
        );
    }
}

#[test]
fn a_truncated_reply_is_requested_again_over_tcp() {
    let config = discovered("http://localhost:1", "--discovery-srv=large.test").unwrap();
    assert_eq!(config.initial.bootstrap("me").unwrap().cluster.members.len(), 39);
}

#[test]
fn without_a_ca_file_peers_need_a_certificate_for_the_domain() {
    let options = "--discovery-srv=secure.test --discovery-srv-name=blue";
    let config = discovered("https://localhost:2", options).unwrap();
    let members = "0=https://localhost:1,me=https://localhost:2,1=https://localhost:3";
    assert_eq!(config.initial.cluster.as_deref(), Some(members));
    assert_eq!(config.peer_tls.options.server_name.as_deref(), Some("secure.test"));
    let options =
        format!("{options} --peer-cert-file=c --peer-key-file=k --peer-trusted-ca-file=a");
    let config = discovered("https://localhost:2", &options).unwrap();
    assert_eq!(config.peer_tls.options.server_name, None);
}

#[test]
fn a_failed_discovery_names_its_cause() {
    for (own, options, cause) in [
        ("http://localhost:9", "--discovery-srv=plain.test", "found 0=http://localhost:1"),
        ("https://localhost:1", "--discovery-srv=plain.test", "has another scheme"),
        ("http://localhost:1", "--discovery-srv=none.test", "none.test: no SRV records"),
        ("http://localhost:1", "--discovery-srv=x --initial-cluster=a=b", "only one of"),
    ] {
        let text = discovered(own, options).unwrap_err().to_string();
        assert!(text.contains(cause), "{text}");
    }
}
