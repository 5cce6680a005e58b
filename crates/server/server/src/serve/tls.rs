//! Loads the certificates of a member, and creates self-signed ones.

use crate::config::{
    CLIENT_OPTIONS, ConfigError, Endpoint, MemberConfig, PEER_OPTIONS, TlsConfig, TlsOptionNames,
    Url,
};
use crate::error::ServeError;
use driftless::internal::{create_directory, write_durably};
use driftless_tls::{IdentityFiles, Tls, self_signed};
use std::collections::BTreeSet;
use std::io;
use std::path::Path;

/// The certificates of a member. Changed files are loaded while it runs.
pub(super) struct MemberTls {
    /// For clients. `None` if no URL for them requires TLS.
    pub(super) clients: Option<Tls>,
    /// For the other members.
    pub(super) peers: Tls,
}

impl MemberTls {
    /// Loads the certificates like [`MemberTls::load`]. `None` if that could create a self-signed
    /// certificate.
    pub(super) fn load_existing(config: &MemberConfig) -> Result<Option<Self>, ServeError> {
        let creates =
            [&config.client_tls, &config.peer_tls].map(|it| it.self_signed_years.is_some());
        (creates == [false; 2]).then(|| Self::load(config)).transpose()
    }

    pub(super) fn load(config: &MemberConfig) -> Result<Self, ServeError> {
        let client_urls = || config.listen_client_urls.iter().chain(&config.listen_metrics_urls);
        let clients = if client_urls().any(Endpoint::is_tls) {
            let urls = client_urls().chain(&config.advertise_client_urls);
            let hosts = urls.filter_map(|url| match url {
                Endpoint::Tcp(url) if !url.is_unspecified() => Some(url.host_name()),
                _ => None,
            });
            let directory = config.data_dir.join("fixtures/client");
            let mut tls = config.client_tls.clone();
            tls.options.application_protocols = vec!["h2", "http/1.1"];
            let tls = load(tls, &CLIENT_OPTIONS, &directory, hosts)?;
            tls.reload_changed_files().map_err(ServeError::System)?;
            Some(tls)
        } else {
            None
        };
        let hosts = config.listen_peer_urls.iter().filter(|url| !url.is_unspecified());
        let directory = config.data_dir.join("fixtures/peer");
        let hosts = hosts.map(Url::host_name);
        let peers = load(config.peer_tls.clone(), &PEER_OPTIONS, &directory, hosts)?;
        Ok(Self { clients, peers })
    }
}

/// Loads the certificates of a port. If the options ask for a self-signed one, it is created in
/// `directory`. It is kept until it expires, because clients may trust it.
fn load<'a>(
    config: TlsConfig,
    names: &TlsOptionNames,
    directory: &Path,
    hosts: impl Iterator<Item = &'a str>,
) -> Result<Tls, ServeError> {
    let unusable = |error| ServeError::Config(names.error(error));
    let mut options = config.options;
    let Some(years) = config.self_signed_years else { return Tls::load(options).map_err(unusable) };
    let files =
        IdentityFiles { certificate: directory.join("cert.pem"), key: directory.join("key.pem") };
    let is_missing = !files.certificate.exists() || !files.key.exists();
    options.identity = Some(files.clone());
    let hosts = hosts.chain(["localhost", "127.0.0.1", "::1"]);
    let name = |host: &str| {
        driftless_server_data::ip_address(host).map_or(host.to_owned(), |it| it.0.to_string())
    };
    let hosts = hosts.map(name).collect();
    let create = move || {
        let path = files.certificate.display();
        create(&files, &hosts, years)
            .map(|()| log::info!("created the self-signed certificate {path}"))
            .map_err(|error| {
                format!("the self-signed certificate {path} cannot be created: {error}")
            })
    };
    if is_missing {
        create().map_err(|why| ServeError::Config(ConfigError::Contradiction(why)))?;
    }
    let renew = move || create().unwrap_or_else(|why| log::warn!("{why}"));
    Tls::load_renewing(options, Box::new(renew)).map_err(unusable)
}

fn create(files: &IdentityFiles, hosts: &BTreeSet<String>, years: u32) -> io::Result<()> {
    let created = self_signed(hosts.iter().cloned().collect(), years).map_err(io::Error::other)?;
    if let Some(directory) = files.certificate.parent() {
        create_directory(directory)?;
    }
    // After an interruption, the old certificate must not remain beside the new key.
    if files.certificate.exists() {
        std::fs::remove_file(&files.certificate)?;
    }
    write_durably(&files.key, created.key.as_bytes())?;
    write_durably(&files.certificate, created.certificate.as_bytes())
}
