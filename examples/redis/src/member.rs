//! `driftless-redis serve`: one member and its port for clients.

use clap::builder::NonEmptyStringValueParser;
use driftless::{Builder, NodeId, Tls, TlsOptions, Typed};
use driftless_redis::Store;
use driftless_redis::server::{Address, COMMAND_BYTES_MAX, Server};
use std::error::Error;
use std::path::PathBuf;
use std::time::Duration;
use std::{io, process, thread};
use tokio::net::TcpListener;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// The position of this member in the two lists, from 1.
    #[arg(long)]
    pub(crate) id: u64,
    /// Where clients reach each member. All members get the same list.
    #[arg(long, required = true, value_delimiter = ',', value_name = "HOST:PORT,...")]
    addresses: Vec<Address>,
    /// Where the members reach each other, in the same order.
    #[arg(long, required = true, value_delimiter = ',', value_name = "HOST:PORT,...")]
    peers: Vec<Address>,
    /// The directory of this member's data.
    #[arg(long)]
    dir: PathBuf,
    /// Listens on this address, such as 0.0.0.0, instead of those in the lists.
    #[arg(long, value_name = "HOST")]
    bind: Option<String>,
    /// The name of the cluster, also for clients of Sentinel. It cannot be changed later.
    #[arg(long, default_value = "mymaster")]
    name: String,
    /// The password of clients. Prefer the variable, because other users can see arguments.
    #[arg(long, env = "DRIFTLESS_REDIS_PASSWORD", hide_env_values = true, value_name = "PASSWORD")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    requirepass: Option<String>,
    /// Admits clients of other machines without a password or a certificate.
    #[arg(long)]
    unprotected: bool,
    /// The certificate for clients, who must then use TLS.
    #[arg(long, requires = "tls_key_file", value_name = "FILE")]
    tls_cert_file: Option<PathBuf>,
    /// Its key.
    #[arg(long, requires = "tls_cert_file", value_name = "FILE")]
    tls_key_file: Option<PathBuf>,
    /// Clients must have a certificate of this authority.
    #[arg(long, requires = "tls_cert_file", value_name = "FILE")]
    tls_ca_cert_file: Option<PathBuf>,
    /// The certificate for the other members, who must then use TLS.
    #[arg(long, requires_all = ["peer_key_file", "peer_ca_cert_file"], value_name = "FILE")]
    peer_cert_file: Option<PathBuf>,
    /// Its key.
    #[arg(long, requires = "peer_cert_file", value_name = "FILE")]
    peer_key_file: Option<PathBuf>,
    /// The authority of the members' certificates.
    #[arg(long, requires = "peer_cert_file", value_name = "FILE")]
    peer_ca_cert_file: Option<PathBuf>,
    /// How long a follower waits for a silent leader.
    #[arg(long, default_value_t = 1000, value_name = "MS")]
    election_timeout_ms: u64,
    /// With an empty directory, the member gets its data from the others. Never use the old one again.
    #[arg(long)]
    replace_lost_disk: bool,
    /// Exits when standard input ends, so that no member outlives `up`.
    #[arg(long, hide = true)]
    supervised: bool,
}

/// A restart runs the entries since the last snapshot again, and each may be a script.
const SNAPSHOT_EVERY_ENTRIES: u64 = 100_000;
/// Common clients repeat a command after five seconds without a reply. The member's error must come first.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(4);

pub(crate) fn run(options: Options) -> Result<(), Box<dyn Error>> {
    if options.supervised {
        thread::spawn(|| {
            let _ = io::copy(&mut io::stdin(), &mut io::sink());
            process::exit(0);
        });
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(serve(options))
}

async fn serve(options: Options) -> Result<(), Box<dyn Error>> {
    let (id, count) = (options.id, options.peers.len());
    if options.addresses.len() != count {
        return Err(format!(
            "--peers has {count} members, but --addresses {}",
            options.addresses.len()
        )
        .into());
    }
    if !(1..=count as u64).contains(&id) {
        return Err(format!("--id is {id}, but the lists have the members 1 to {count}").into());
    }
    let own = |list: &[Address]| {
        let Address { host, port } = &list[id as usize - 1];
        Address { host: options.bind.as_ref().unwrap_or(host).clone(), port: *port }.to_string()
    };
    let address = own(&options.addresses);
    let listener = TcpListener::bind(&address).await;
    let listener =
        listener.map_err(|error| format!("cannot listen for clients on {address}: {error}"))?;
    let is_protected = options.requirepass.is_some() || options.tls_ca_cert_file.is_some();
    if !(is_protected || options.unprotected || listener.local_addr()?.ip().is_loopback()) {
        return Err(format!(
            "every client that reaches {address} could change all keys: set DRIFTLESS_REDIS_PASSWORD or \
             --tls-ca-cert-file, or accept this with --unprotected"
        )
        .into());
    }
    let tls = load_tls(options.tls_cert_file, options.tls_key_file, options.tls_ca_cert_file)?;

    let mut builder =
        Builder::new(NodeId(id), options.name.as_str(), options.dir, Typed::<Store>::new())
            // This concerns only a member that was started with `--replace-lost-disk`.
            .readmit_lost_disks()
            .members(options.peers.iter().map(Address::to_string))
            .listen(own(&options.peers))
            .election_timeout(Duration::from_millis(options.election_timeout_ms))
            .snapshot_every_entries(SNAPSHOT_EVERY_ENTRIES)
            .command_bytes_max(COMMAND_BYTES_MAX);
    if let Some(tls) =
        load_tls(options.peer_cert_file, options.peer_key_file, options.peer_ca_cert_file)?
    {
        builder = builder.tls(tls);
    }
    if options.replace_lost_disk {
        builder = builder.replace_lost_disk();
    }
    let member = builder.start()?;

    log::info!("listening for clients on {address}");
    let Options { addresses, name, requirepass: password, .. } = options;
    let handle = member.handle().with_timeout(MAJORITY_TIMEOUT);
    tokio::spawn(Server { member: handle, addresses, name, password, tls }.run(listener));
    Ok(member.run_until_signal().await?)
}

fn load_tls(
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
    authority: Option<PathBuf>,
) -> Result<Option<Tls>, Box<dyn Error>> {
    let (Some(certificate), Some(key)) = (certificate, key) else { return Ok(None) };
    let tls = Tls::load(match authority {
        Some(authority) => TlsOptions::mutual(certificate, key, authority),
        None => TlsOptions::server(certificate, key),
    })?;
    tls.reload_changed_files()?;
    Ok(Some(tls))
}
