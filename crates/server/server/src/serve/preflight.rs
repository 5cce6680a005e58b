//! `driftless preflight`: the checks of a takeover, beside the running etcd. It changes nothing.

use super::tls::MemberTls;
use crate::config::{AllowList, Endpoint, LogOutput, MemberConfig};
use crate::error::ServeError;
use crate::takeover::checks::{
    cannot_write, check_files, check_folders, failed, first_view, marks_of_log, space_reservation,
};
use crate::takeover::hashes::Hashes;
use crate::takeover::messages::{CATCH_UP, REPLACE_ODD_MEMBER, USE_TCP, name};
use crate::takeover::peers::{Peer, PeerReport, has_http_proxy, probe, report_of};
use driftless::Tls;
use driftless_backup::{Backup, BackupError, EtcdMember};
use driftless_server_data::data_dir::{EtcdDir, Inventory, Stage};
use driftless_server_data::value_file;
use driftless_takeover::{self as protocol, Files, Promise, Relation, View};
use driftless_tls::differences_from_go;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::sync::Arc;

/// etcd reuses the pages of its database, so a read beside it can fail although nothing is damaged.
const ATTEMPTS: usize = 3;
/// The pause for a small store, and for each GB of the database. The latter is about twice that in
/// docs/benchmarks/results.md, because many machines are slower.
const PAUSE_SECONDS: u64 = 1;
const PAUSE_SECONDS_PER_GB: u64 = 13;

const EMPTY_PASSWORDS: &str =
    "a user with an empty password can no longer log in: give each such user a password";

const UNAUTHENTICATED_CALLS: &str = "calls for leases, `Status` and `MemberList` need a user, and compactions the role \
     root, as in etcd from 3.5.28 and 3.6.9 on: give credentials to the clients that have none";

const FORWARDED_CERTIFICATES: &str = "until a majority is migrated, a client of this member sees the certificate of another one: unless \
     all certificates have the name that the client uses, give it the other endpoints too";

/// The results of the checks.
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
    findings.notes.extend(changed_defaults(config));
    let tls = findings.check(MemberTls::load_existing(config)).flatten();
    findings.notes.extend(tls.iter().flat_map(stricter_authorities));
    findings.check(config.auth.load().map_err(ServeError::Config));
    let directory = match directory_of_etcd(config) {
        Ok(directory) => directory,
        Err(obstacle) => {
            findings.obstacles.push(obstacle);
            return findings;
        }
    };
    let warning = findings.check(check_folders(config, &directory));
    findings.notes.extend(warning.flatten());
    let log = directory.log(config.wal_dir.as_deref());
    let opened = retried(|| EtcdMember::open_beside_etcd(&directory.database(), &log));
    let Some(files) = findings.check(opened.map(Arc::new).map_err(|error| failed(config, error)))
    else {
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
            files.load(&value_file::temporary(&std::env::temp_dir()), true)
        });
        match loaded {
            Ok(state) => {
                state_bytes = state.snapshot_bytes();
                if state.is_authentication_enabled() {
                    findings.notes.extend(stricter_permissions(&state, files.cluster_version()));
                }
            }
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
    let space = space_reservation(config, &directory, state_bytes).and_then(|room| room.check());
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
    if files.members.len() > 1 && config.listen_client_urls.iter().any(Endpoint::is_tls) {
        findings.notes.push(FORWARDED_CERTIFICATES.to_owned());
    }
    if let Some(tls) = tls {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let Some(runtime) = findings.check(runtime.map_err(ServeError::System)) else {
            return findings;
        };
        runtime.block_on(check_paths(config, &directory, &files, &tls.peers, &mut findings));
        runtime.block_on(compare_keys(&files, &tls.peers, &mut findings));
        runtime.shutdown_background();
    }
    findings.notes.push(format!(
        "etcd's database has {} MB, so writes pause for about {} s when a majority is migrated, \
         after the restart of the member that completes it",
        files.database_bytes().div_ceil(1_000_000),
        PAUSE_SECONDS + files.database_bytes() * PAUSE_SECONDS_PER_GB / 1_000_000_000
    ));
    findings
}

/// The defaults that are stricter than etcd's, and that these options leave in effect. Those that refuse the options
/// themselves have ended the command before.
fn changed_defaults(config: &MemberConfig) -> Vec<String> {
    let mut notes = Vec::new();
    if config.cors == AllowList::NONE && config.enable_grpc_gateway {
        notes.push("web pages of other origins are refused: if a browser calls this member, list its page in --cors");
    }
    if config.log.outputs.iter().any(|output| matches!(output, LogOutput::File(_))) {
        notes.push("only this user can read a new file of --log-outputs: create it yourself if others must read it");
    }
    if config.force_new_cluster {
        notes.push("--force-new-cluster acts at the next start, and is then ignored until a start without it");
    }
    notes.push(
        "a later restore or recovery raises the revision, so that clients list again (docs/operators/backup.md), and a \
         deletion of more than about 100,000 keys or 64 MiB can cancel their watches (docs/operators/limits.md)",
    );
    notes.into_iter().map(str::to_owned).collect()
}

/// The differences of docs/operators/etcd.md that concern the CAs of this member.
fn stricter_authorities(tls: &MemberTls) -> BTreeSet<String> {
    let differences = tls.clients.iter().chain([&tls.peers]).flat_map(differences_from_go);
    differences.map(|it| format!("{it}: issue them again (docs/operators/tls.md)")).collect()
}

/// The differences of docs/operators/etcd.md that concern the users of this cluster.
fn stricter_permissions(state: &Backup, etcd_version: Option<String>) -> Vec<String> {
    let mut notes = vec![EMPTY_PASSWORDS.to_owned()];
    let write_only = state.users_with_write_only_keys();
    if !write_only.is_empty() {
        notes.push(format!(
            "these users may write keys that they may not read, and can no longer delete those keys: {}. Grant \
             `readwrite` if they must",
            write_only.join(", ")
        ));
    }
    if etcd_version.is_some_and(|it| it.starts_with("3.5") || it.starts_with("3.6")) {
        notes.push(UNAUTHENTICATED_CALLS.to_owned());
    }
    notes
}

fn directory_of_etcd(config: &MemberConfig) -> Result<EtcdDir, String> {
    let shown = config.data_dir.display();
    let no_data = |why: &dyn std::fmt::Display| {
        format!(
            "{shown} has no data of etcd that this user can read ({why}): use etcd's options, \
             environment, working directory and user"
        )
    };
    let inventory = Inventory::read(&config.data_dir, None).map_err(|error| no_data(&error))?;
    EtcdDir::unchanged(&inventory).ok_or_else(|| match inventory.stage {
        Stage::Missing => no_data(&"it does not exist"),
        Stage::Empty => no_data(&"it has no member"),
        _ => format!("{shown} already belongs to Driftless: there is nothing to replace"),
    })
}

/// Checks the peer URLs of all members, and that those which wait can take over together with this one.
async fn check_paths(
    config: &MemberConfig,
    directory: &EtcdDir,
    files: &EtcdMember,
    tls: &Tls,
    findings: &mut Findings,
) {
    let mut view = None;
    for member in &files.members {
        let (name, is_own) = (name(member), member.id == files.log.metadata.node_id);
        match probe(&member.peer_urls, tls).await {
            Peer::Silent(_) if is_own && !files.is_in_use() => {}
            Peer::Silent(why) if is_own => findings.notes.push(format!(
                "this machine cannot reach its own peer URL ({why}). The other members must reach it: run \
                 this check there too"
            )),
            Peer::Silent(why) => findings.obstacles.push(format!(
                "{name} does not answer ({why}). Start it or remove it, or clients pause until a majority \
                 is migrated. If it runs: {USE_TCP}"
            )),
            Peer::Etcd => {
                for url in &member.peer_urls {
                    if has_http_proxy(url, tls).await {
                        findings.obstacles.push(format!("an HTTP proxy answers at {url}. {USE_TCP}"));
                    }
                }
            }
            Peer::Waiting => match report_of(&member.peer_urls, tls).await {
                Err(why) => findings.obstacles.push(format!("{name} is migrated, but {why}. {USE_TCP}")),
                Ok(PeerReport { report, .. }) => {
                    let view = view.get_or_insert_with(|| view_with_history(config, directory, files));
                    view.set_peer(member.id, protocol::Peer::Waiting(Box::new(report)));
                    view.set_reached(member.id, true);
                    match view.relation(member.id) {
                        Relation::OtherHistory => findings.obstacles.push(format!(
                            "{name} has another history: one of the two has files from before a restore. \
                             Replace that member first"
                        )),
                        // A restored log is recognised by its keys, which only the member compares.
                        Relation::UnknownHistory if files.last.0 > 1 => findings.obstacles.push(format!(
                            "the log of {name} has no entry in common with this one, so \
                             clients would pause until a further member is migrated. {CATCH_UP}"
                        )),
                        _ => {}
                    }
                }
            },
            Peer::Running(_) => {}
        }
    }
}

/// Compares the keys of this member with those of each other member.
async fn compare_keys(files: &Arc<EtcdMember>, tls: &Tls, findings: &mut Findings) {
    let hashes = Hashes::new(Arc::clone(files));
    for member in files.members.iter().filter(|it| it.id != files.log.metadata.node_id) {
        if hashes.compare(member, tls).await == Some(false) {
            findings.obstacles.push(format!(
                "the keys of {} differ from those of this member. {REPLACE_ODD_MEMBER}",
                name(member)
            ));
        }
    }
}

/// A view that knows etcd's log alone.
fn view_with_history(config: &MemberConfig, directory: &EtcdDir, etcd: &EtcdMember) -> View {
    let (log, stored) = (etcd.summary(), Promise::default());
    let files = Files { log, is_fenced: false, stored, node: None, kept: Vec::new() };
    let mut view = first_view(directory, etcd, &files);
    view.extend_history(|history| history.add_log(marks_of_log(config, directory).flatten()));
    view
}

fn retried<T>(read: impl Fn() -> Result<T, BackupError>) -> Result<T, BackupError> {
    (1..ATTEMPTS).fold(read(), |result, _| result.or_else(|_| read()))
}
