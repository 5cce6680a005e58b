//! Loads the files, and loads them again when they have changed.

use crate::config::Config;
use crate::error::LoadError;
use crate::options::AllowedNames;
use crate::options::TlsOptions;
use crate::stream::TlsStream;
use crate::system::{FileVersion, file_version};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use std::{fmt, io, thread};
use tokio::sync::watch;

/// How often the files are checked. A changed file is loaded when the next check finds it unchanged,
/// so that files are not loaded while they are written.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// When a renewal that has failed is repeated.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(60);

/// The certificates of one side, and its requirements for the other side. Clones share them.
#[derive(Clone)]
pub struct Tls {
    shared: Arc<Shared>,
}

struct Shared {
    options: TlsOptions,
    config: watch::Sender<Arc<Config>>,
    /// The state of the files before they were loaded.
    loaded: Vec<FileState>,
    /// Whether a thread checks the files.
    is_watched: AtomicBool,
    renew: Option<Renew>,
}

/// Replaces the files of an expired certificate.
type Renew = Box<dyn Fn() + Send + Sync>;

/// Identifies the content of a file. `None` if it cannot be read.
type FileState = Option<FileVersion>;

impl Tls {
    /// Loads the files.
    pub fn load(options: TlsOptions) -> Result<Self, LoadError> {
        Self::new(options, None)
    }

    /// Loads the files, and calls `renew` to replace them when the certificate has expired: now, and
    /// while [changed files are loaded](Self::reload_changed_files).
    pub fn load_renewing(options: TlsOptions, renew: Renew) -> Result<Self, LoadError> {
        if Config::load(&options)?.has_expired() {
            renew();
        }
        Self::new(options, Some(renew))
    }

    fn new(options: TlsOptions, renew: Option<Renew>) -> Result<Self, LoadError> {
        let loaded = file_states(&options.files());
        let config = watch::Sender::new(Arc::new(Config::load(&options)?));
        let is_watched = AtomicBool::new(false);
        Ok(Self { shared: Arc::new(Shared { options, config, loaded, is_watched, renew }) })
    }

    /// Loads files again after they have changed, as long as a clone of this value exists. New
    /// connections then use them. If a file cannot be used, the previous content stays in use, and
    /// the error is logged. Further calls have no effect.
    pub fn reload_changed_files(&self) -> io::Result<()> {
        let files = self.shared.options.files();
        if files.is_empty() || self.shared.is_watched.swap(true, Relaxed) {
            return Ok(());
        }
        let mut watcher = Watcher {
            seen: self.shared.loaded.clone(),
            loaded: self.shared.loaded.clone(),
            files,
            renewed: None,
            shared: Arc::downgrade(&self.shared),
        };
        let run = move || {
            while watcher.check() {
                thread::sleep(CHECK_INTERVAL);
            }
        };
        thread::Builder::new().name("certificates".to_owned()).spawn(run).map(drop)
    }

    /// Whether there is a certificate for accepting connections.
    pub fn has_certificate(&self) -> bool {
        self.shared.options.identity.is_some()
    }

    /// Whether a connection is accepted only with a certificate of a trusted authority.
    pub fn requires_client_certificate(&self) -> bool {
        self.has_certificate() && self.shared.options.require_client_certificate
    }

    /// When the certificates in use are valid. A certificate that is renewed automatically is left out.
    pub fn validities(&self) -> Vec<crate::Validity> {
        let mut validities = self.shared.config.borrow().validities.clone();
        validities
            .retain(|it| self.shared.renew.is_none() || it.role != crate::FileRole::Certificate);
        validities
    }

    pub(crate) fn options(&self) -> &TlsOptions {
        &self.shared.options
    }

    /// Lets `stream` end when the certificate of its other side is revoked.
    pub(crate) fn watch_revocations<S>(&self, mut stream: TlsStream<S>) -> TlsStream<S> {
        let (socket, session) = stream.get_mut();
        if self.options().revocation_file.is_some()
            && let Some(presented) = session.peer_certificates()
        {
            socket.watch(presented, self.shared.config.subscribe());
        }
        stream
    }

    /// The configuration for a new connection.
    pub(crate) fn config(&self) -> Arc<Config> {
        self.shared.config.borrow().clone()
    }
}

/// A sentence for each trusted authority of which Go, and so etcd, accepts more certificates.
pub fn differences_from_go(tls: &Tls) -> Vec<String> {
    tls.shared.config.borrow().differences_from_go()
}

/// Whether `tls` could accept the certificates that `other` demands from its clients.
pub fn accepts_clients_of(tls: &Tls, other: &Tls) -> bool {
    tls.requires_client_certificate()
        && other.requires_client_certificate()
        && tls.config().trusts_authority_of(&other.config())
}

/// Whether the certificate of the other side must have one of a list of names.
pub fn limits_names(tls: &Tls) -> bool {
    tls.options().allowed_names != AllowedNames::Any
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Tls").field(&self.shared.options).finish()
    }
}

struct Watcher {
    shared: Weak<Shared>,
    files: Vec<PathBuf>,
    /// The states at the last check.
    seen: Vec<FileState>,
    /// The states at the last attempt to load the files.
    loaded: Vec<FileState>,
    /// The last attempt to renew the certificate.
    renewed: Option<Instant>,
}

impl Watcher {
    /// Returns whether the files are still needed.
    fn check(&mut self) -> bool {
        let Some(shared) = self.shared.upgrade() else { return false };
        if let Some(renew) = &shared.renew
            && shared.config.borrow().has_expired()
            && self.renewed.is_none_or(|renewed| renewed.elapsed() > RENEWAL_INTERVAL)
        {
            renew();
            self.renewed = Some(Instant::now());
        }
        let states = file_states(&self.files);
        let is_unchanged = states == self.seen;
        self.seen = states;
        if !is_unchanged || self.seen == self.loaded {
            return true;
        }
        self.loaded.clone_from(&self.seen);
        match Config::load(&shared.options) {
            Ok(config) => {
                shared.config.send_replace(Arc::new(config));
                let files: Vec<_> = self.files.iter().map(|file| file.to_string_lossy()).collect();
                log::info!("new connections use the changed certificates: {}", files.join(", "));
            }
            Err(error) => log::warn!("{error}; the previous certificates stay in use"),
        }
        true
    }
}

fn file_states(files: &[PathBuf]) -> Vec<FileState> {
    let state = |file: &PathBuf| Some(file_version(&std::fs::metadata(file).ok()?));
    files.iter().map(state).collect()
}
