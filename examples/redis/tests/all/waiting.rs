//! Clients that wait: for lists, for messages and for a failover.

use crate::support::{Client, Cluster, encoded, eventually};
use driftless::NodeId;
use driftless_harness::{TIMEOUT, with_stretched_times};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// A client whose `request` waits. Its member has read it when the reply to the `PING` before it arrives.
fn blocked(cluster: &Cluster, id: u64, request: &str) -> Client {
    let mut client = cluster.client(id);
    assert_eq!(client.ask(&format!("PING\r\n{request}")), "+PONG");
    client
}

#[test]
fn each_element_reaches_one_of_many_clients_and_waiting_adds_no_entries() {
    let cluster = Cluster::start();
    let mut producer = cluster.client(1);
    assert_eq!(producer.ask("SET a 1"), "+OK");
    let commands =
        || (1..=3).map(|id| cluster.members.handle(NodeId(id)).metrics().proposals).sum::<u64>();
    let before = commands();
    let requests = ["BLPOP other jobs 0", "BRPOP jobs 0", "BLMOVE jobs done left right 0"];
    let mut clients: Vec<_> =
        (0..150).map(|it| blocked(&cluster, it % 3 + 1, requests[it as usize / 50])).collect();
    assert_eq!(producer.ask("BLPOP jobs 0.05"), "_*");
    assert_eq!(commands(), before);

    for job in 0..30 {
        assert!(producer.ask(&format!("RPUSH jobs {job}")).starts_with(':'));
        eventually("the job is taken", || (producer.ask("EXISTS jobs") == ":0").then_some(()));
    }
    assert!(commands() - before < 30 * 20, "{} commands", commands() - before);
    let rest: Vec<_> = (30..150).map(|job| job.to_string()).collect();
    assert!(producer.ask(&format!("RPUSH jobs {}", rest.join(" "))).starts_with(':'));
    let job = |client: &mut Client| {
        client.shown().trim_matches(|it: char| !it.is_numeric()).parse().unwrap()
    };
    assert_eq!(clients.iter_mut().map(job).collect::<BTreeSet<u32>>(), (0..150).collect());
}

#[test]
fn every_way_to_create_a_list_wakes_its_client_and_the_pipeline_continues() {
    let cluster = Cluster::start();
    for requests in [
        "LPUSH l a",
        "LPUSH x a|RENAME x l",
        "LPUSH x a|LMOVE x l left left",
        "SELECT 1|LPUSH l a|MOVE l 0",
        "SELECT 1|LPUSH l b|SELECT 0|SET l c|DEL l|MULTI|LPUSH l d|DEL l|EXEC|LPUSH l a",
        "EVAL \"return redis.call('rpush', 'l', 'a')\" 0",
    ] {
        let (mut client, mut producer) =
            (blocked(&cluster, 2, "BLPOP l 0\r\nECHO next"), cluster.client(1));
        // This read passes the same queue of the member as the first check of the client.
        assert_eq!([(); 3].map(|()| cluster.client(2).ask("EXISTS l")), [":0"; 3]);
        for request in requests.split('|') {
            assert!(!producer.ask(request).starts_with('-'), "{request}");
        }
        assert_eq!([client.shown(), client.shown()], ["*[$l $a]", "$next"], "{requests}");
    }
}

#[test]
fn a_client_that_has_gone_or_timed_out_gets_no_element() {
    let cluster = Cluster::start();
    drop(blocked(&cluster, 1, "BLPOP l 0"));
    let (mut client, began) = (cluster.client(1), Instant::now());
    assert_eq!(client.ask("BRPOPLPUSH l x 0.2"), "_*");
    assert!(began.elapsed() >= Duration::from_millis(200));
    let mut last = blocked(&cluster, 1, "BLPOP l 0");
    assert_eq!(client.ask("RPUSH l a b"), ":2");
    assert_eq!(last.shown(), "*[$l $a]");
    assert_eq!(client.ask("LRANGE l 0 -1"), "*[$b]");
}

#[test]
fn waiting_clients_continue_through_a_failover_unless_their_member_is_cut_off() {
    with_stretched_times(|stretch| {
        let cluster =
            Cluster::start_with(None, (Duration::from_secs(4) * stretch).min(TIMEOUT / 2));
        let old = cluster.leader();
        let other = old % 3 + 1;
        let [mut stranded, mut waiting] = [old, other].map(|id| blocked(&cluster, id, "BLPOP l 0"));
        let [mut deaf, mut subscriber, mut watcher] =
            [(old, "c"), (other, "c"), (other, "+switch-master")].map(|(id, channel)| {
                let mut client = cluster.client(id);
                assert_eq!(
                    client.call(&["SUBSCRIBE", channel]),
                    format!("*[$subscribe ${channel} :1]")
                );
                client
            });
        cluster.members.isolate(NodeId(old));

        let from = format!("mymaster 127.0.0.1 {} 127.0.0.1 ", cluster.ports[old as usize - 1]);
        let announced = watcher.shown();
        assert!(
            announced.starts_with(&format!("*[$message $+switch-master ${from}")),
            "{announced}"
        );
        let mut producer = cluster.client(other);
        assert_eq!([producer.ask("PUBLISH c a"), producer.ask("LPUSH l b")], [":1", ":1"]);
        assert_eq!([subscriber.shown(), waiting.shown()], ["*[$message $c $a]", "*[$l $b]"]);
        assert!(stranded.shown().starts_with("-TRYAGAIN"));
        assert_eq!(deaf.shown(), "closed");
    });
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_subscriber_gets_the_messages_of_all_members_in_order_until_it_is_too_slow() {
    let cluster = Cluster::start();
    let [mut fast, mut slow] = [2, 2].map(|id| cluster.client(id));
    let mut publishers = [1, 3].map(|id| cluster.client(id));
    assert_eq!(publishers[0].ask("PUBLISH c early"), ":0");
    assert_eq!([fast.ask("SUBSCRIBE c"), slow.ask("SUBSCRIBE c")], ["*[$subscribe $c :1]"; 2]);
    let message = |number: usize| format!("{number}{}", "x".repeat(1 << 20));
    for number in 0..60 {
        let script = "return redis.call('publish', 'c', ARGV[1])";
        let (publisher, message) = (&mut publishers[number % 2], message(number));
        if number % 10 == 0 {
            publisher.write(&encoded(&[["EVAL", script, "0", &message]]));
        } else {
            publisher.write(&encoded(&[["PUBLISH", "c", &message]]));
        }
        assert_eq!(publisher.shown(), ":0");
        assert!(fast.shown() == format!("*[$message $c ${message}]"), "{number}");
    }
    let mut observer = cluster.client(2);
    eventually("the slow one is closed", || {
        (observer.ask("PUBSUB NUMSUB c") == "*[$c :1]").then_some(())
    });
    let received: Vec<_> = std::iter::from_fn(|| slow.reply()).collect();
    assert!(received.len() < 40);
    for (number, reply) in received.iter().enumerate() {
        assert!(reply.to_string() == format!("*[$message $c ${}]", message(number)));
    }
}

#[test]
fn a_client_that_does_not_read_holds_up_no_other_one() {
    let cluster = Cluster::start();
    let (mut stuck, mut producer) = (cluster.client(1), cluster.client(1));
    assert!(stuck.ask("HELLO 3").starts_with('%') && stuck.ask("SUBSCRIBE c").starts_with('>'));
    assert_eq!(stuck.ask("PING\r\nBLPOP l 0"), "+PONG");
    let mut second = blocked(&cluster, 1, "BLPOP l 0");
    for _ in 0..20 {
        assert_eq!(producer.call(&["PUBLISH", "c", &"x".repeat(1 << 20)]), ":1");
    }
    assert_eq!(producer.ask("RPUSH l a b"), ":2");
    assert!(second.shown().starts_with("*[$l $"));
}

#[test]
fn an_acknowledged_message_arrives_before_the_end_of_its_subscription() {
    let cluster = Cluster::start();
    let (mut publisher, mut subscriber) =
        (cluster.client(cluster.leader()), cluster.client(cluster.leader() % 3 + 1));
    for round in 0..200 {
        assert_eq!(subscriber.ask("SUBSCRIBE c"), "*[$subscribe $c :1]");
        assert!(publisher.ask(&format!("PUBLISH c {round}")).starts_with(':'));
        assert_eq!(subscriber.ask("UNSUBSCRIBE"), format!("*[$message $c ${round}]"));
        assert_eq!(subscriber.shown(), "*[$unsubscribe $c :0]");
    }
}
