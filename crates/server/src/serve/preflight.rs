//! `driftless preflight`: the checks of a takeover, beside the running etcd. It changes nothing.

use super::tls::MemberTls;
use crate::config::{Endpoint, MemberConfig};
use crate::error::ServeError;
use crate::takeover::checks::{cannot_write, check_files, check_folders, failed, room};
use crate::takeover::{Peer, probe};
use driftless_backup::{BackupError, EtcdMember};
use driftless_member::data_dir::EtcdDir;
use std::fmt::Write as _;
use std::io::ErrorKind;

/// etcd reuses the pages of its database, so a read beside it can fail although nothing is damaged.
const ATTEMPTS: usize = 3;
/// The pause for a small store, and for each GB of the database (docs/operators/performance.md).
const PAUSE_SECONDS: u64 = 1;
const PAUSE_SECONDS_PER_GB: u64 = 14;

/// What the checks have found.
#[derive(Default)]
pub(crate) struct Findings {
    pub(crate) obstacles: Vec<String>,
    notes: Vec<String>,
}

impl Findings {
    /// The text for the operator.
    pub(crate) fn report(&self) -> String {
        let mut text = String::from(if self.obstacles.is_empty() {
            "go: Driftless can replace etcd on this member\n"
        } else {
            "no-go: Driftless cannot replace etcd on this member yet\n"
        });
        for (kind, lines) in [("obstacle", &self.obstacles), ("note", &self.notes)] {
            for line in lines {
                let _ = writeln!(text, "{kind}: {}", line.replace(char::is_control, " "));
            }
        }
        text
    }

    fn check<T>(&mut self, result: Result<T, ServeError>) -> Option<T> {
        result.map_err(|error| self.obstacles.push(error.to_string())).ok()
    }
}

/// Checks the member that etcd runs with these options.
pub(crate) fn preflight(config: &MemberConfig) -> Findings {
    let mut findings = Findings { notes: config.warnings.clone(), ..Findings::default() };
    let tls = findings.check(MemberTls::load_existing(config));
    findings.check(config.auth.load().map_err(ServeError::Config));
    let directory = match EtcdDir::unchanged(&config.data_dir) {
        Ok(directory) => directory,
        Err(error) if error.kind() == ErrorKind::NotADirectory => {
            let directory = config.data_dir.display();
            findings.obstacles.push(format!(
                "{directory} already belongs to Driftless: there is nothing to replace"
            ));
            return findings;
        }
        Err(error) => {
            findings.obstacles.push(format!(
                "{} has no data of etcd that this user can read ({error}): use etcd's options, \
                 environment, working directory and user",
                config.data_dir.display()
            ));
            return findings;
        }
    };
    findings.check(check_folders(config, &directory));
    let log = directory.log(config.wal_dir.as_deref());
    let opened = retried(|| EtcdMember::open_beside_etcd(&directory.database(), &log));
    let Some(files) = findings.check(opened.map_err(|error| failed(config, error))) else {
        return findings;
    };
    if config.force_new_cluster && files.members.len() > 1 {
        let text =
            "--force-new-cluster would split this member from its cluster: remove the option";
        findings.obstacles.push(text.to_owned());
    }
    let mut state_bytes = files.database_bytes();
    if findings.check(check_files(config, &directory, &files)).is_some() {
        let loaded = retried(|| {
            let files = EtcdMember::open_beside_etcd(&directory.database(), &log)?;
            files.load(&std::env::temp_dir(), true)
        });
        match loaded {
            Ok(state) => state_bytes = state.snapshot_bytes(),
            Err(error @ (BackupError::Database { .. } | BackupError::Content { .. }))
                if files.is_in_use() =>
            {
                findings.notes.push(format!(
                    "the keys were not checked, because etcd changes them or they are damaged \
                     ({error}). The migrated member checks them before it locks etcd out"
                ));
            }
            Err(error) => findings.obstacles.push(failed(config, error).to_string()),
        }
    }
    let space = room(config, &directory, 2 * state_bytes).and_then(|room| room.check());
    findings.check(space.map_err(|error| cannot_write(config, error)));
    let is_forwarded = |own: &&Endpoint| {
        let others = files.members.iter().filter(|it| it.id != files.log.metadata.node_id);
        let urls =
            others.flat_map(|it| &it.client_urls).filter_map(|it| Endpoint::parse("", it).ok());
        let urls: Vec<_> = urls.collect();
        urls.is_empty() || urls.iter().any(|url| url.is_tls() == own.is_tls())
    };
    findings.notes.extend(config.listen_client_urls.iter().filter(|it| !is_forwarded(it)).map(|url| {
        format!(
            "clients of {url} are not served until a majority is migrated, because the other members \
             advertise no URL {} TLS: give these clients the other endpoints too",
            if url.is_tls() { "with" } else { "without" }
        )
    }));
    if let Some(tls) = tls.flatten() {
        let others = files.members.iter().filter(|it| it.id != files.log.metadata.node_id);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let Some(runtime) = findings.check(runtime.map_err(ServeError::System)) else {
            return findings;
        };
        for member in others {
            if let Peer::Silent(why) = runtime.block_on(probe(&member.peer_urls, &tls.peers)) {
                findings.obstacles.push(format!(
                    "member {:x} does not answer ({why}): start it or remove it, or clients pause \
                     until a majority is migrated",
                    member.id
                ));
            }
        }
        runtime.shutdown_background();
    }
    findings.notes.push(format!(
        "etcd's database has {} MB, so writes pause for about {} s when a majority is migrated",
        files.database_bytes().div_ceil(1_000_000),
        PAUSE_SECONDS + state_bytes * PAUSE_SECONDS_PER_GB / 1_000_000_000
    ));
    findings
}

fn retried<T>(read: impl Fn() -> Result<T, BackupError>) -> Result<T, BackupError> {
    (1..ATTEMPTS).fold(read(), |result, _| result.or_else(|_| read()))
}
