//! Opens the data directories that an earlier release wrote, and repeats the commands whose replies
//! were recorded then. Some keys are in the snapshot, and the others only in the log.

use crate::processes::{ask, program};
use crate::support::{Client, Reply, encoded, eventually};
use driftless_harness::{Process, hold_port, reserve_port};
use serde_json::Value;
use std::fs::{self, File};
use tempfile::TempDir;

/// The releases run one at a time, because their members have the same ports.
#[test]
fn the_directories_of_each_release_can_be_opened() {
    let _held = hold_peer_ports(27511);
    check_release("c6999dd3", ["INCR n", ":98251"], ["DECR n", ":98250"]);
    check_release("fe0b28bd", ["RPUSH list e", ":4"], ["RPOP list", "$e"]);
    check_release("854875d8", ["RPUSH list e", ":4"], ["RPOP list", "$e"]);
    check_release("9e371ddb", ["RPUSH list e", ":4"], ["RPOP list", "$e"]);
    check_release("44e09251", ["RPUSH list e", ":4"], ["RPOP list", "$e"]);
    check_release("7efe1abc", ["RPUSH list e", ":4"], ["RPOP list", "$e"]);
}

/// `write` and `undo` are commands with their replies. `undo` restores the recorded state.
fn check_release(release: &str, write: [&str; 2], undo: [&str; 2]) {
    let released = Released::unpack(release, 27511);
    let (members, ports) = (released.start(), released.ports);
    for port in ports {
        assert_replies(port, &released.expected);
    }
    // The cluster continues from there, and a new write survives SIGKILL.
    assert_eq!(ask(ports[0], write[0]), write[1]);
    drop(members);
    let _members = released.start();
    assert_eq!(ask(ports[1], undo[0]), undo[1]);
    assert_replies(ports[2], &released.expected);
}

/// These scripts have failed at `LPUSH`, at `bit` and at both limits, and have stored how far they came.
#[test]
#[ignore = "long: .ci/run runs it"]
fn the_scripts_in_a_log_of_c6999dd3_are_replayed_as_they_ran() {
    let _held = hold_peer_ports(27514);
    let released = Released::unpack("c6999dd3-scripts", 27514);
    let (members, [port, ..]) = (released.start(), released.ports);
    assert_replies(port, &released.expected);
    // Once the members have agreed on their version, the same call works. It does in a replay too.
    eventually("lists", || (ask(port, "LPOP list") == "_$").then_some(()));
    let script = "redis.call('select', 1) return redis.call('lpush', 'list', bit.bor(1, 2))";
    assert_eq!(ask(port, &format!("EVAL \"{script}\" 0")), ":1");
    drop(members);
    let _members = released.start();
    assert_replies(port, &released.expected);
    let mut client = Client::connect(port).unwrap();
    assert_eq!([client.ask("SELECT 1"), client.ask("LRANGE list 0 -1")], ["+OK", "*[$3]"]);
}

/// Waits for three ports, which another run of this test may have.
fn hold_peer_ports(first: u16) -> Vec<socket2::Socket> {
    eventually("the peer ports are free", || {
        (first..first + 3).map(hold_port).collect::<Result<Vec<_>, _>>().ok()
    })
}

struct Released {
    home: TempDir,
    expected: String,
    ports: [u16; 3],
    /// The logs contain these ports.
    peer_ports: [u16; 3],
}

impl Released {
    fn unpack(name: &str, first_peer_port: u16) -> Self {
        let archive =
            format!("{}/../../checks/released/redis/{name}.tar.gz", env!("CARGO_MANIFEST_DIR"));
        let (archive, home) = (File::open(archive).unwrap(), TempDir::new().unwrap());
        tar::Archive::new(flate2::read::GzDecoder::new(archive)).unpack(&home).unwrap();
        let expected = fs::read_to_string(home.path().join("expected.txt")).unwrap();
        let peer_ports = [0, 1, 2].map(|it| first_peer_port + it);
        Self { home, expected, ports: [(); 3].map(|()| reserve_port()), peer_ports }
    }

    fn start(&self) -> [Process; 3] {
        let list = |ports: [u16; 3]| ports.map(|port| format!("127.0.0.1:{port}")).join(",");
        let (addresses, peers) = (list(self.ports), list(self.peer_ports));
        [1, 2, 3].map(|id| {
            let arguments =
                format!("serve --id {id} --dir {id} --addresses {addresses} --peers {peers}");
            Process::spawn(program(self.home.path(), &arguments))
        })
    }
}

/// Each line of `expected` has a command, a tab and the reply, in JSON. A character is one byte.
fn assert_replies(port: u16, expected: &str) {
    assert!(ask(port, "DBSIZE").starts_with(':'));
    let mut client = Client::connect(port).unwrap();
    for line in expected.lines().filter(|line| !line.starts_with('#')) {
        let (command, reply) = line.split_once('\t').unwrap();
        let words: Vec<String> = serde_json::from_str(command).unwrap();
        let bytes = |word: &String| word.chars().map(|it| u8::try_from(it).unwrap()).collect();
        let request = encoded(&[words.iter().map(bytes).collect::<Vec<Vec<u8>>>()]);
        let found = eventually(command, || {
            client.write(&request);
            Some(client.reply().unwrap()).filter(|it| !it.to_string().starts_with("-TRYAGAIN"))
        });
        assert_eq!(as_json(&found), serde_json::from_str::<Value>(reply).unwrap(), "{command}");
    }
}

fn as_json(reply: &Reply) -> Value {
    match reply {
        Reply::One('_', _) => Value::Null,
        Reply::One(':', digits) => serde_json::from_slice(digits).unwrap(),
        Reply::One(_, bytes) => bytes.iter().copied().map(char::from).collect::<String>().into(),
        Reply::Many(_, replies) => replies.iter().map(as_json).collect(),
    }
}
