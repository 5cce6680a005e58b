//! The directory of a cluster of `up`: its lock, its ports and its settings.

use super::arguments::UpArguments;
use crate::failure::{Context, Failure};
use driftless::internal::{create_directory, write_durably};
use driftless_torture::process::{LocalMember, is_free};
use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{File, OpenOptions};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// A locked directory, and the cluster in it.
pub(crate) struct ClusterDir {
    pub(crate) directory: PathBuf,
    pub(crate) members: Vec<LocalMember>,
    pub(crate) token: String,
    settings: Settings,
    /// Held as long as this value exists.
    _lock: File,
}

/// The content of `cluster.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Settings {
    /// The format of this file.
    format: u32,
    nodes: u16,
    client_port: u16,
    peer_port: u16,
    /// The difference between consecutive members' ports, if the default ports are not used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    step: Option<u16>,
    token: String,
    /// The names of the members that have had data. If one of them has none, it was lost.
    #[serde(default, rename = "begun")]
    members_with_data: BTreeSet<String>,
    /// The names of the members that were removed from the cluster.
    #[serde(default)]
    removed: BTreeSet<String>,
}

const FORMAT: u32 = 1;
const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;
/// More members would need ports above 65535.
const NODES_MAX: u16 = 6;
/// The largest difference that is tried if default ports are in use.
const STEP_MAX: u16 = 100;
const FILE: &str = "cluster.json";
const LOCK: &str = "up.lock";

impl ClusterDir {
    /// Opens or creates the directory, and checks that the cluster can be started.
    pub(crate) fn open(arguments: &UpArguments) -> Result<Self, Failure> {
        let directory = &arguments.dir;
        let shown = directory.display();
        create_directory(directory).context(format!(
            "cannot create the directory {shown} (choose another one with --dir)"
        ))?;
        let directory = directory.canonicalize().context(format!("cannot use {shown}"))?;
        let lock = lock(&directory)?;
        let before = read(&directory)?;
        let mut now = merge_options(before.as_ref(), arguments, &directory)?;
        // With both ports given, the default differences apply.
        if before.is_none() && arguments.peer_port.is_none() {
            now.step = choose_step(&now);
        }
        let members = members(&now)?;
        check_ports(&members)?;
        if before.as_ref() != Some(&now) {
            write(&directory, &now)?;
        }
        Ok(Self { directory, members, token: now.token.clone(), settings: now, _lock: lock })
    }

    /// Whether a member has had data.
    pub(crate) fn has_had_data(&self, name: &str) -> bool {
        self.settings.members_with_data.contains(name)
    }

    /// Whether a member was removed from the cluster.
    pub(crate) fn is_removed(&self, name: &str) -> bool {
        self.settings.removed.contains(name)
    }

    /// Records that a member has data.
    pub(crate) fn record_data(&mut self, name: &str) -> Result<(), Failure> {
        self.settings.members_with_data.insert(name.to_owned());
        write(&self.directory, &self.settings)
    }

    /// Records that a member was removed from the cluster.
    pub(crate) fn record_removed(&mut self, name: &str) -> Result<(), Failure> {
        self.settings.removed.insert(name.to_owned());
        write(&self.directory, &self.settings)
    }
}

fn lock(directory: &Path) -> Result<File, Failure> {
    let path = directory.join(LOCK);
    let shown = path.display();
    let mut file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(&path)
        .context(format!("cannot open {shown}"))?;
    if flock(&file, FlockOperation::NonBlockingLockExclusive).is_err() {
        let mut pid = String::new();
        let _ = file.read_to_string(&mut pid);
        return Err(Failure::new(format!(
            "{} is in use by another `driftless up` (pid {}): stop it, or choose another \
             --dir",
            directory.display(),
            pid.trim()
        )));
    }
    file.set_len(0).context(format!("cannot write {shown}"))?;
    writeln!(file, "{}", std::process::id()).context(format!("cannot write {shown}"))?;
    Ok(file)
}

fn read(directory: &Path) -> Result<Option<Settings>, Failure> {
    let path = directory.join(FILE);
    let shown = path.display();
    let text = match std::fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(Failure::new(format!("cannot read {shown}: {error}"))),
    };
    let settings: Settings = serde_json::from_str(&text).map_err(|error| {
        Failure::new(format!(
            "{shown} is not a valid file of `driftless up`: {error}\n\
             Repair it, or start a new cluster with another --dir."
        ))
    })?;
    if settings.format != FORMAT || !(1..=NODES_MAX).contains(&settings.nodes) {
        return Err(Failure::new(format!(
            "{shown} was written by another version of driftless (format {}; this version uses \
             {FORMAT})",
            settings.format
        )));
    }
    Ok(Some(settings))
}

/// Combines the existing settings with the options.
fn merge_options(
    before: Option<&Settings>,
    arguments: &UpArguments,
    directory: &Path,
) -> Result<Settings, Failure> {
    let Some(before) = before else {
        let random = getrandom::u64().context("cannot create a random cluster token")?;
        let client_port = arguments.client_port.unwrap_or(CLIENT_PORT);
        return Ok(Settings {
            format: FORMAT,
            nodes: arguments.nodes.unwrap_or(3),
            client_port,
            peer_port: arguments.peer_port.unwrap_or_else(|| adjacent_port(client_port)),
            step: None,
            token: format!("up-{random:016x}"),
            members_with_data: BTreeSet::new(),
            removed: BTreeSet::new(),
        });
    };
    if let Some(nodes) = arguments.nodes.filter(|nodes| *nodes != before.nodes) {
        return Err(Failure::new(format!(
            "{} contains a cluster of {} members, not of {nodes}: omit --nodes to continue with \
             it, or start another one with --dir",
            directory.display(),
            before.nodes
        )));
    }
    Ok(Settings {
        client_port: arguments.client_port.unwrap_or(before.client_port),
        peer_port: arguments.peer_port.unwrap_or(before.peer_port),
        ..before.clone()
    })
}

/// A port next to `client_port` that is not a default port.
fn adjacent_port(client_port: u16) -> u16 {
    let is_default = |port: u16| [CLIENT_PORT, PEER_PORT].contains(&(port % 10_000));
    match client_port.checked_add(1) {
        Some(port) if client_port == CLIENT_PORT || !is_default(port) => port,
        _ => client_port - 1,
    }
}

/// The difference between the default ports of a member and the first one.
fn default_step(number: u16) -> u16 {
    if number == 1 { 0 } else { number * 10_000 }
}

/// If a default port is in use or above 65535: the smallest difference for which all ports are
/// free. `None` if the default ports can be used, or no difference works.
fn choose_step(cluster: &Settings) -> Option<u16> {
    let is_free = |step: &Option<u16>| {
        let cluster = Settings { step: *step, ..cluster.clone() };
        members(&cluster).and_then(|members| check_ports(&members)).is_ok()
    };
    [None].into_iter().chain((2..=STEP_MAX).map(Some)).find(is_free).flatten()
}

/// The default ports for clients, for the maximum number of members.
pub(crate) fn default_client_ports() -> impl Iterator<Item = u16> {
    (1..=NODES_MAX).map(|number| CLIENT_PORT + default_step(number))
}

/// The ports for clients of the cluster in `directory`; `None` if there is no cluster.
pub(crate) fn client_ports(directory: &Path) -> Result<Option<Vec<u16>>, Failure> {
    let Some(cluster) = read(directory)? else { return Ok(None) };
    let members = members(&cluster)?;
    Ok(Some(members.iter().map(|member| member.client_port).collect()))
}

/// The members with their ports.
fn members(cluster: &Settings) -> Result<Vec<LocalMember>, Failure> {
    let port = |first: u16, number: u16, flag: &str| {
        let step = cluster.step.map_or_else(|| default_step(number), |step| (number - 1) * step);
        first.checked_add(step).ok_or_else(|| {
            Failure::new(format!(
                "member {number} would need port {}, above the maximum of 65535: choose a {flag} \
                 of at most {}",
                u32::from(first) + u32::from(step),
                u16::MAX - cluster.nodes * 10_000
            ))
        })
    };
    (1..=cluster.nodes)
        .map(|number| {
            Ok(LocalMember {
                name: format!("n{number}"),
                client_port: port(cluster.client_port, number, "--client-port")?,
                peer_port: port(cluster.peer_port, number, "--peer-port")?,
            })
        })
        .collect()
}

fn check_ports(members: &[LocalMember]) -> Result<(), Failure> {
    let mut taken: Vec<u16> = Vec::new();
    for member in members {
        let uses = [
            (member.client_port, "clients", "--client-port"),
            (member.peer_port, "its peers", "--peer-port"),
        ];
        for (port, purpose, flag) in uses {
            let name = &member.name;
            if taken.contains(&port) {
                return Err(Failure::new(format!(
                    "two members would use port {port}: choose another {flag}"
                )));
            }
            taken.push(port);
            if !is_free(port) {
                return Err(Failure::new(format!(
                    "port {port}, which {name} needs for {purpose}, is in use, perhaps by etcd or \
                     another cluster. `ss -ltnp 'sport = :{port}'` shows the process (on macOS, \
                     `lsof -nP -i :{port}`); stop it, or choose another {flag}."
                )));
            }
        }
    }
    Ok(())
}

/// Writes and renames a new file, so that the change is atomic.
fn write(directory: &Path, cluster: &Settings) -> Result<(), Failure> {
    let path = directory.join(FILE);
    let shown = path.display();
    let attempt =
        || write_durably(&path, (serde_json::to_string_pretty(cluster)? + "\n").as_bytes());
    attempt().context(format!("cannot write {shown}"))
}

#[cfg(test)]
mod tests {
    use super::{FORMAT, Settings, adjacent_port, default_client_ports, members};
    use std::collections::BTreeSet;

    fn cluster(nodes: u16, client_port: u16, peer_port: u16) -> Settings {
        let (members_with_data, removed) = (BTreeSet::new(), BTreeSet::new());
        Settings {
            format: FORMAT,
            nodes,
            client_port,
            peer_port,
            step: None,
            token: "t".to_owned(),
            members_with_data,
            removed,
        }
    }

    #[test]
    fn ports_are_ten_thousand_apart() {
        let members = members(&cluster(6, 2379, 2380)).unwrap();
        let ports: Vec<_> = members.iter().map(|m| (m.client_port, m.peer_port)).collect();
        assert_eq!(
            ports,
            [
                (2379, 2380),
                (22379, 22380),
                (32379, 32380),
                (42379, 42380),
                (52379, 52380),
                (62379, 62380)
            ]
        );
        // The client looks for them there.
        assert!(default_client_ports().eq(ports.into_iter().map(|(client, _)| client)));
    }

    #[test]
    fn a_port_that_is_too_high_is_refused_with_a_valid_one() {
        let failure = members(&cluster(3, 40_000, 2380)).unwrap_err();
        let text = format!("{failure:?}");
        assert!(text.contains("port 70000") && text.contains("at most 35535"), "{text}");
    }

    #[test]
    fn peer_ports_follow_the_client_ports() {
        let cases = [(2379, 2380), (3379, 3380), (2378, 2377), (12_378, 12_377), (65_535, 65_534)];
        for (client, peer) in cases {
            assert_eq!(adjacent_port(client), peer, "next to {client}");
        }
    }
}
