//! The commands that describe a member and the cluster: `HELLO`, `INFO`, `CONFIG`, `COMMAND` and `SENTINEL`.
//!
//! Every member accepts writes, so every member calls itself a master.

use super::failure::failure;
use super::{Address, Server};
use crate::commands::{is, keyword, unknown_subcommand};
use crate::glob::Glob;
use crate::reply::{Error, Protocol, Reply, Result};
use crate::store::Work;
use bytes::Bytes;
use driftless::{NodeId, Role};

/// Clients choose their commands by this version.
const REDIS_VERSION: &str = "7.2.0";

pub(super) fn hello(protocol: Protocol, id: i64) -> Reply {
    let fields = [
        ("server", Reply::string("redis")),
        ("version", Reply::string(REDIS_VERSION)),
        ("proto", Reply::Integer(if protocol == Protocol::Resp3 { 3 } else { 2 })),
        ("id", Reply::Integer(id)),
        ("mode", Reply::string("standalone")),
        ("role", Reply::string("master")),
        ("modules", Reply::Array(Vec::new())),
    ];
    map(fields)
}

fn map(fields: impl IntoIterator<Item = (&'static str, Reply)>) -> Reply {
    Reply::Map(fields.into_iter().flat_map(|(name, value)| [Reply::string(name), value]).collect())
}

pub(super) fn role() -> Reply {
    Reply::Array(vec![Reply::string("master"), Reply::Integer(0), Reply::Array(Vec::new())])
}

/// The view of this member, without a question to the others.
pub(super) fn info(server: &Server, wanted: &[Bytes]) -> Reply {
    let status = server.member.status();
    let (version, process) = (env!("CARGO_PKG_VERSION"), std::process::id());
    let sections = [
        (
            "Server",
            format!(
                "redis_version:{REDIS_VERSION}\nredis_mode:standalone\ndriftless_version:{version}\n\
                 process_id:{process}"
            ),
        ),
        ("Memory", "maxmemory:0\nmaxmemory_policy:noeviction".into()),
        ("Persistence", "loading:0".into()),
        ("Replication", "role:master\nconnected_slaves:0".into()),
        ("Cluster", "cluster_enabled:0".into()),
        (
            "Raft",
            format!(
                "raft_member:{}\nraft_is_leader:{}\nraft_leader:{}\nraft_term:{}\nraft_applied_index:{}\n\
                 raft_store_version:{}",
                status.node_id.0,
                u8::from(status.role == Role::Leader),
                status.leader.map_or(0, |leader| leader.0),
                status.term.0,
                status.applied_index.0,
                server.member.versions().agreed.machine,
            ),
        ),
    ];
    let is_wanted = |section: &str| {
        let names = [section, "all", "default", "everything"];
        wanted.is_empty() || wanted.iter().any(|wanted| names.iter().any(|name| is(wanted, name)))
    };
    let sections = sections.iter().filter(|(name, _)| is_wanted(name));
    let sections: Vec<_> = sections.map(|(name, lines)| format!("# {name}\n{lines}\n")).collect();
    Reply::Text(sections.join("\n").replace('\n', "\r\n"))
}

pub(super) fn config(arguments: &[Bytes]) -> Result {
    const SETTINGS: [(&str, &str); 6] = [
        ("appendfsync", "always"),
        ("appendonly", "yes"),
        ("databases", "16"),
        ("maxmemory", "0"),
        ("maxmemory-policy", "noeviction"),
        ("save", ""),
    ];
    match (keyword(&arguments[0]).as_str(), &arguments[1..]) {
        ("get", []) => Err(Error::arity("config|get")),
        ("get", patterns) => {
            let globs =
                patterns.iter().map(|pattern| Glob::new(pattern)).collect::<Result<Vec<_>>>()?;
            let is_wanted =
                |name: &str| globs.iter().any(|it| it.matches(name.as_bytes(), &Work::default()));
            let found = SETTINGS.into_iter().filter(|(name, _)| is_wanted(name));
            Ok(map(found.map(|(name, value)| (name, Reply::string(value)))))
        }
        _ => Err(unknown_subcommand("CONFIG", &arguments[0])),
    }
}

pub(super) fn command(names: impl Iterator<Item = &'static str>, arguments: &[Bytes]) -> Result {
    match (keyword(&arguments[0]).as_str(), &arguments[1..]) {
        ("count", []) => Ok(names.count().into()),
        ("list", []) => Ok(names.map(Reply::string).collect()),
        // Without `COMMAND DOCS`, `redis-cli` uses its own help.
        _ => Err(unknown_subcommand("COMMAND", &arguments[0])),
    }
}

/// Every member is a sentinel, and names the leader as the master.
pub(super) async fn sentinel(server: &Server, arguments: &[Bytes]) -> Result {
    let subcommand = keyword(&arguments[0]);
    let is_ours = match (subcommand.as_str(), &arguments[1..]) {
        ("masters", []) => true,
        ("get-master-addr-by-name" | "master" | "replicas" | "slaves" | "sentinels", [name]) => {
            *name == server.name
        }
        _ => return Err(unknown_subcommand("SENTINEL", &arguments[0])),
    };
    let describe = |name: String, address: &Address, flags: &str| {
        let others = (server.addresses.len() - 1).to_string();
        let fields = [
            ("name", name),
            ("ip", address.host.clone()),
            ("port", address.port.to_string()),
            ("flags", flags.to_owned()),
            ("num-slaves", "0".to_owned()),
            ("num-other-sentinels", others),
        ];
        map(fields.map(|(name, value)| (name, Reply::string(value))))
    };
    match subcommand.as_str() {
        "get-master-addr-by-name" if is_ours => {
            let Address { host, port } = leader(server).await?;
            Ok([host.clone(), port.to_string()].into_iter().map(Reply::string).collect())
        }
        "get-master-addr-by-name" => Ok(Reply::NullArray),
        _ if !is_ours => Err(Error::new("ERR No such master with that name")),
        "master" => Ok(describe(server.name.clone(), leader(server).await?, "master")),
        // redis-py asks the next sentinel after an empty list, but not after an error.
        "masters" => {
            let leader = leader(server).await.into_iter();
            Ok(leader.map(|address| describe(server.name.clone(), address, "master")).collect())
        }
        "sentinels" => {
            let own = server.member.status().node_id;
            let others = server.addresses.iter().zip(1..).filter(|(_, id)| NodeId(*id) != own);
            Ok(others
                .map(|(address, _)| describe(address.to_string(), address, "sentinel"))
                .collect())
        }
        // A client that wants a replica then uses the master.
        _ => Ok(Reply::Array(Vec::new())),
    }
}

/// The address of a leader that a majority has confirmed just now.
async fn leader(server: &Server) -> Result<&Address> {
    server.member.read(|_| ()).await.map_err(|error| failure(&error))?;
    let address =
        server.member.status().leader.and_then(|leader| Address::of(&server.addresses, leader));
    address.ok_or(Error::new("TRYAGAIN the leader has just changed"))
}
