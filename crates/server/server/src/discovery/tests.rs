//! Discovery with a name server on loopback.

use super::*;
use crate::config::{CommandLine, InitialCluster};
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::rdata::{PTR, SRV};
use hickory_proto::rr::{Name, RData, Record};
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, UdpSocket};

/// The records of each name.
fn records(name: &str) -> Result<Vec<RData>, ResponseCode> {
    let host = |host: &str| Name::from_ascii(host).unwrap();
    let srv = |target, port| RData::SRV(SRV::new(0, 0, port, host(target)));
    let local = |count| (1..=count).rev().map(|port| srv("localhost.", port)).collect();
    Ok(match name.trim_end_matches('.') {
        "_etcd-server._tcp.plain.test" | "_etcd-server-ssl-blue._tcp.secure.test" => local(3),
        "_etcd-server._tcp.large.test" => local(39),
        "_etcd-server._tcp.half.test" => local(1),
        "_etcd-server._tcp.failing.test" => vec![srv("localhost.", 1), srv("fails.test.", 2)],
        "_etcd-server._tcp.early.test" => vec![srv("localhost.", 1), srv("absent.test.", 2)],
        "_etcd-server._tcp.short.test" => vec![srv("localhost.", 1), srv("searched.", 2)],
        "_etcd-server._tcp.named.test" => vec![srv("searched.test.", 1)],
        "9.0.0.127.in-addr.arpa" => (0..9)
            .map(|n| RData::PTR(PTR(host(&format!("m.{}.test.", n.to_string().repeat(60))))))
            .collect(),
        "searched.test" => vec![RData::A(std::net::Ipv4Addr::LOCALHOST.into())],
        "7.2.0.192.in-addr.arpa" => {
            (0..60).map(|n| RData::PTR(PTR(host(&format!("m.service-{n}.test."))))).collect()
        }
        "_etcd-server-ssl._tcp.half.test" | "fails.test" => return Err(ResponseCode::ServFail),
        _ => return Err(ResponseCode::NXDomain),
    })
}

fn reply(query: &[u8], bytes_max: usize) -> Vec<u8> {
    let mut reply = Message::from_vec(query).unwrap().into_response();
    let (name, kind) = (reply.queries[0].name().to_lowercase(), reply.queries[0].query_type());
    // Some name servers do not keep the case of the question.
    reply.queries[0].set_name(name.clone());
    reply.metadata.recursion_available = true;
    match records(&name.to_ascii()) {
        Ok(records) => {
            let records = records.into_iter().filter(|data| data.record_type() == kind);
            reply.add_answers(records.map(|data| Record::from_rdata(name.clone(), 60, data)));
        }
        Err(code) => reply.metadata.response_code = code,
    }
    reply.metadata.truncation = reply.to_vec().unwrap().len() > bytes_max;
    // Most name servers drop whole records. With another limit, this one cuts the reply anywhere.
    while bytes_max == 512 && reply.to_vec().unwrap().len() > bytes_max {
        reply.answers.pop();
    }
    let mut bytes = reply.to_vec().unwrap();
    bytes.truncate(bytes_max);
    bytes
}

/// The first two name servers have no TCP. One refuses each query, and the other sends empty replies, because
/// it does not recurse. The third one sends at most `udp_bytes_max` over UDP.
fn resolver(resolv_conf: &str, udp_bytes_max: usize) -> Resolver {
    let bind = |_| {
        let tcp = TcpListener::bind("127.0.0.1:0").ok()?;
        Some((UdpSocket::bind(tcp.local_addr().ok()?).ok()?, tcp))
    };
    let (udp, tcp) = (0..100).find_map(bind).unwrap();
    let broken = |code| (UdpSocket::bind("127.0.0.1:0").unwrap(), Some(code));
    let sockets = [broken(ResponseCode::Refused), broken(ResponseCode::NoError), (udp, None)];
    let servers = sockets.iter().map(|(socket, _)| socket.local_addr().unwrap()).collect();
    for (socket, code) in sockets {
        std::thread::spawn(move || {
            let mut query = [0; 512];
            while let Ok((length, from)) = socket.recv_from(&mut query) {
                let mut refusal = Message::from_vec(&query[..length]).unwrap().into_response();
                refusal.metadata.response_code = code.unwrap_or(ResponseCode::NoError);
                let answer = reply(&query[..length], udp_bytes_max);
                let answer = if code.is_some() { refusal.to_vec().unwrap() } else { answer };
                socket.send_to(&answer, from).unwrap();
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
    Resolver::new(resolv_conf.as_bytes(), servers)
}

fn discovered(own: &str, more: &str) -> Result<MemberConfig, ServeError> {
    let line = format!("--name=me --initial-advertise-peer-urls={own} {more}");
    let Ok(CommandLine::Serve(config)) = CommandLine::read(line.split(' ').map(str::to_owned), [])
    else {
        panic!("the options are valid")
    };
    discover_with(*config, &resolver("search test", 512))
}

#[test]
fn members_find_the_cluster_that_a_static_list_gives() {
    let list = "a=http://localhost:1,b=http://localhost:2,c=http://localhost:3";
    let expected = InitialCluster::parse(list, "etcd-cluster").unwrap();
    for (port, domain) in [(1, "plain.test"), (2, "Plain.TEST."), (3, "plain")] {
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
    for udp_bytes_max in [512, 500] {
        let names = resolver("options timeout:2", udp_bytes_max).names([192, 0, 2, 7].into());
        assert_eq!(names.unwrap().len(), 60);
    }
}

/// The handshake of a peer ends before a lookup times out.
#[test]
fn all_names_of_a_peer_are_found_without_a_timeout() {
    let started = std::time::Instant::now();
    for udp_bytes_max in [512, 500] {
        let names = resolver("options timeout:30", udp_bytes_max).names([127, 0, 0, 9].into());
        assert_eq!(names.unwrap().len(), 9);
    }
    assert!(started.elapsed().as_secs() < 30, "it has waited for UDP");
}

/// The system's resolver does not know the target.
#[test]
fn a_member_finds_itself_without_a_second_lookup_of_the_target() {
    for own in ["http://127.0.0.1:1", "http://[::ffff:7f00:1]:1", "http://Searched.test:1"] {
        let config = discovered(own, "--discovery-srv=named.test").unwrap();
        let cluster = config.initial.bootstrap("me").unwrap().cluster;
        assert_eq!(cluster.members[0].peer_urls[0].to_string(), "http://searched.test:1");
    }
}

#[test]
fn the_options_of_resolv_conf_apply() {
    let service = "_etcd-server._tcp.plain.test";
    let started = std::time::Instant::now();
    assert_eq!(resolver("options use-vc timeout:30", 3).targets(service).unwrap().len(), 3);
    assert!(started.elapsed().as_secs() < 30, "it has waited for UDP");
    assert_eq!(resolver("search a\noptions ndots:5", 3).domains("b.c"), ["b.c.a", "b.c"]);
}

#[test]
fn a_part_of_the_list_bootstraps_no_cluster() {
    for (domain, cause) in [
        ("failing.test", "cannot look up fails.test: name server"),
        ("half.test", "cannot look up _etcd-server-ssl._tcp.half.test: name server"),
        ("early.test", "cannot look up absent.test: the host has no address"),
        // The search list does not apply to a target.
        ("short.test", "cannot look up searched: the host has no address"),
    ] {
        let error = discovered("http://localhost:1", &format!("--discovery-srv={domain}"));
        let error = error.unwrap_err();
        assert!(error.to_string().contains(cause) && !error.is_wrong_configuration(), "{error}");
    }
    let joins = "--discovery-srv=early.test --initial-cluster-state=existing";
    discovered("http://localhost:1", joins).unwrap();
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
