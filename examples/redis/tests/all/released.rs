//! Opens the data directories that an earlier release wrote, and repeats the commands whose replies
//! were recorded then. Some keys are in the snapshot, and the others only in the log.

use crate::processes::{ask, program};
use crate::support::{Client, Reply, encoded, eventually};
use driftless_harness::{Process, hold_port, reserve_port};
use serde_json::Value;
use std::fs::{self, File};
use std::path::Path;
use tempfile::TempDir;

/// The logs contain these ports.
const PEER_PORTS: [u16; 3] = [27511, 27512, 27513];

#[test]
fn the_directories_of_c6999dd3_can_be_opened() {
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/../../released/redis/c6999dd3.tar.gz");
    let (archive, home) = (File::open(archive).unwrap(), TempDir::new().unwrap());
    tar::Archive::new(flate2::read::GzDecoder::new(archive)).unpack(&home).unwrap();
    let expected = fs::read_to_string(home.path().join("expected.txt")).unwrap();
    // Another run of this test may have the ports.
    let _held = eventually("the peer ports are free", || {
        PEER_PORTS.into_iter().map(hold_port).collect::<Result<Vec<_>, _>>().ok()
    });
    let ports = [(); 3].map(|()| reserve_port());

    let members = start(home.path(), ports);
    for port in ports {
        assert_replies(port, &expected);
    }
    // The cluster continues from there, and a new write survives SIGKILL.
    assert_eq!(ask(ports[0], "INCR n"), ":98251");
    drop(members);
    let _members = start(home.path(), ports);
    assert_eq!(ask(ports[1], "DECR n"), ":98250");
    assert_replies(ports[2], &expected);
}

fn start(home: &Path, ports: [u16; 3]) -> [Process; 3] {
    let list = |ports: [u16; 3]| ports.map(|port| format!("127.0.0.1:{port}")).join(",");
    let (addresses, peers) = (list(ports), list(PEER_PORTS));
    [1, 2, 3].map(|id| {
        let arguments =
            format!("serve --id {id} --dir {id} --addresses {addresses} --peers {peers}");
        Process::spawn(program(home, &arguments))
    })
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
