//! The guarantees of a connection while members are cut off.

use crate::support::{Cluster, eventually};
use driftless::NodeId;
use driftless_sim::random::Random;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

#[test]
fn a_member_without_a_majority_gives_no_answer_that_could_be_wrong() {
    let cluster = Cluster::start_with(None, Duration::from_millis(500));
    let old = cluster.leader();
    let mut client = cluster.client(old);
    eventually("the key is watched", || (client.ask("WATCH b") == "+OK").then_some(()));
    cluster.members.isolate(NodeId(old));

    let mut writer = cluster.client(old);
    writer.write(b"INCR lost\r\nGET lost\r\nPING\r\nINCR later\r\n");
    let replies = [(); 3].map(|()| writer.shown());
    assert!(replies[..2].iter().all(|reply| reply.starts_with("-UNKNOWN")), "{replies:?}");
    assert_eq!(replies[2], "closed");

    let other = old % 3 + 1;
    eventually("a write", || (cluster.client(other).ask("SET a new") == "+OK").then_some(()));
    for request in [
        "GET a",
        "DBSIZE",
        "BLPOP l 0",
        "SUBSCRIBE c",
        "SENTINEL get-master-addr-by-name mymaster",
        "WATCH a",
    ] {
        assert!(client.ask(request).starts_with("-TRYAGAIN"), "{request}");
    }
    assert_eq!(client.ask("SENTINEL masters"), "*[]");
    let master = eventually("a master", || {
        let reply = cluster.client(other).ask("SENTINEL get-master-addr-by-name mymaster");
        cluster.ports.iter().position(|port| reply == format!("*[$127.0.0.1 ${port}]"))
    });
    assert_ne!(master as u64 + 1, old);

    cluster.members.heal_all();
    eventually("a read", || (client.ask("MGET a later") == "*[$new _$]").then_some(()));
    // The refused `WATCH` protects its transaction.
    assert_eq!([client.ask("MULTI"), client.ask("SET a 1")], ["+OK", "+QUEUED"]);
    assert!(client.ask("EXEC").starts_with("-EXECABORT"));
}

/// The values that one connection has sent to its own log, and the replies.
#[derive(Default)]
struct History {
    acknowledged: Vec<u64>,
    refused: Vec<u64>,
}

/// The model: a counter that never goes back for any observer, and a log for each connection that has its
/// acknowledged requests once and in order, and no refused one.
#[test]
fn pipelines_keep_their_order_and_reads_are_linearizable_during_partitions() {
    let cluster = &Cluster::start_with(None, Duration::from_millis(150));
    let (is_over, highest, successes) =
        (&AtomicBool::new(false), &AtomicU64::new(0), &AtomicU64::new(0));
    let connection = |key: &str, id, random: &mut Random| {
        let (mut client, mut history, mut sent) = (cluster.client(id), History::default(), 0);
        while !is_over.load(SeqCst) && sent < 200 {
            let requests: Vec<(u64, String)> = (0..=random.below(6))
                .map(|_| {
                    sent += 1;
                    let append = format!("APPEND {key} {sent},");
                    let choices =
                        [&append, "INCR count", "GET count", "GET count", "CLIENT SETNAME a"];
                    (sent, format!("{}\r\n", crate::generator::pick(random, &choices)))
                })
                .collect();
            let mut floor = highest.load(SeqCst);
            client.write(requests.iter().map(|it| it.1.as_str()).collect::<String>().as_bytes());
            for (number, request) in requests {
                let reply = client.shown();
                let count = reply[1..].parse::<u64>().unwrap_or(0);
                match (&request[..3], reply.as_str()) {
                    (_, "closed") => return history,
                    (_, reply) if reply.starts_with("-UNKNOWN") => {}
                    (_, reply) if reply.starts_with("-TRYAGAIN") => history.refused.push(number),
                    ("APP", _) => history.acknowledged.push(number),
                    ("CLI", _) => assert_eq!(reply, "+OK"),
                    (name, _) => {
                        assert!(
                            count >= floor + u64::from(name == "INC"),
                            "{request}: {reply} after {floor}"
                        );
                        floor = count;
                        highest.fetch_max(count, SeqCst);
                        successes.fetch_add(1, SeqCst);
                    }
                }
            }
        }
        history
    };
    let histories: Vec<(String, History)> = thread::scope(|scope| {
        let clients = [0, 1, 2, 3, 4, 5].map(|seed| {
            scope.spawn(move || {
                let random = &mut Random::new(seed);
                let keys = (0..)
                    .map(|number| format!("log-{seed}-{number}"))
                    .take_while(|_| !is_over.load(SeqCst));
                keys.map(|key| (key.clone(), connection(&key, seed % 3 + 1, random)))
                    .collect::<Vec<_>>()
            })
        });
        let faults = scope.spawn(|| {
            for _ in 0..5 {
                let old = cluster.leader();
                cluster.members.isolate(NodeId(old));
                eventually("another leader", || (cluster.leader() != old).then_some(()));
                let before = successes.load(SeqCst);
                eventually("progress", || (successes.load(SeqCst) > before + 300).then_some(()));
                cluster.members.heal_all();
            }
        });
        let faults = faults.join();
        is_over.store(true, SeqCst);
        let histories = clients.into_iter().flat_map(|client| client.join().unwrap()).collect();
        faults.map(|()| histories).unwrap()
    });
    let mut client = cluster.client(1);
    for (key, history) in histories {
        let log = eventually("a read", || {
            Some(client.ask(&format!("GET {key}"))).filter(|it| !it.starts_with('-'))
        });
        let log: Vec<u64> = log[1..].split(',').filter_map(|number| number.parse().ok()).collect();
        assert!(log.is_sorted_by(|one, other| one < other), "{log:?}");
        let log = BTreeSet::from_iter(log);
        assert!(history.acknowledged.iter().all(|number| log.contains(number)));
        assert!(!history.refused.iter().any(|number| log.contains(number)));
    }
}
