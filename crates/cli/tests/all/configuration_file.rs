//! etcd and Driftless read the same configuration files. etcd logs its options when it starts.

use crate::common::{Process, command, eventually, has_etcd};
use driftless_harness::ServerMember;
use driftless_server::config::{CommandLine, MemberConfig};
use serde_json::{Value, json};
use std::fs;
use tempfile::TempDir;

/// Both programs apply the same options. A line `PLACE` stands for the member's directory and URLs.
const SAME: &[&str] = &[
    // Switches, numbers and quotes.
    "pre-vote: no\nforce-new-cluster: Yes\nmax-learners: 0x1F\nmax-request-bytes: 1_000_000",
    "pre-vote: OFF\nforce-new-cluster: on\nmax-learners: 0o17\nmax-request-bytes: 1.048576e+06",
    "pre-vote: n\nforce-new-cluster: Y\nmax-learners: 0b11\nmax-request-bytes: 2e6\nname: 'it''s'",
    "pre-vote: False\nmax-learners: +3\nmax-request-bytes: 100000.0\nname: \"\\x41\\u00e9 #b\"",
    "max-learners: 007\nmax-request-bytes: 0900000\nname: 2027-01-01",
    "name: a#b:c # comment\nmax-learners: 2.\nmax-request-bytes: .5E6",
    // Null and tags.
    "name: ~\npre-vote:\nmax-learners: null\nmax-request-bytes: NULL\nclient-transport-security:",
    "name: 'null'\nmax-learners: !!null",
    "name: !!str 010\nmax-learners: !!int '3'\npre-vote: !!bool 'no'\nmax-request-bytes: !!float 5000",
    "--- !config\nPLACE\nname: !unsafe a\nsocket-options: !map {}\nlog-outputs: !list [stderr]",
    // Values on several lines.
    "name: >-\n  a\n  b\nmax-learners:\n  2",
    "name: |-\n  a\n? max-learners\n: 2",
    "name: a\n  b\nlog-outputs:\n- stderr",
    "name: \"a\\\n  b\"",
    "# \u{e9}\u{20ac}\nlog-outputs: [\n  \"stderr\",\n]\nname: \u{e9}",
    "log-outputs: [\nstderr\n]\nname: a",
    "x:\n  y: &y {\n  'name': 'a',\n  max-learners: 2\n}\n<<: *y",
    // White space and documents.
    "# \u{e9}\u{20ac}\nname:\ta\nmax-learners:\t2\t# comment\npre-vote  :  false  ",
    "name: \"a\"# comment",
    "\u{feff}name: a\r\nlog-outputs: [\r\n  'stderr'\r\n]\r\nmax-learners: 2\r\nPLACE",
    "%YAML 1.1\n---\nPLACE\nname: a\n...",
    "name: a\n---\nname: b\nmax-learners: 2",
    "{\n\t\"name\":\"a\",\n\t\"pre-vote\":false,\n\t\"max-learners\":\t2,\nPLACE\n}",
    // Keys, anchors and merges.
    "name: a\nname: b\nmax-learners: 2\n'max-learners':",
    "NAME: a\nMax-Learners: 2\npre_vote: false\n1: one",
    "x: [&n a, &n b, &two 2]\nname: *n\nmax-learners: *two",
    "x: [&a {name: a, pre-vote: no}, &b {name: b, max-learners: 2}]\n<<: [*a, *b]\nmax-learners: 3",
];

/// A file in a temporary directory.
struct ConfigFile(TempDir);

impl ConfigFile {
    fn new(text: &str) -> Self {
        let this = Self(tempfile::tempdir().unwrap());
        let member = ServerMember::on_loopback("unused");
        let place = [
            ("data-dir", "data".to_owned()),
            ("listen-client-urls", member.client_url()),
            ("advertise-client-urls", member.client_url()),
            ("listen-peer-urls", member.peer_url()),
            ("initial-advertise-peer-urls", member.peer_url()),
        ];
        let separator = if text.starts_with('{') { ",\n" } else { "\n" };
        let place = place.map(|(key, value)| format!("{key:?}: {value:?}")).join(separator);
        let text = if text.contains("PLACE") {
            text.replace("PLACE", &place)
        } else {
            format!("{place}\n{text}\n")
        };
        fs::write(this.0.path().join("etcd.yml"), text).unwrap();
        this
    }

    fn option(&self) -> String {
        format!("--config-file={}/etcd.yml", self.0.path().display())
    }

    fn for_driftless(&self) -> Result<MemberConfig, String> {
        match CommandLine::read([self.option()], []).map_err(|error| error.to_string())? {
            CommandLine::Serve(config) => Ok(*config),
            other => panic!("{other:?}"),
        }
    }

    fn start_etcd(&self) -> Process {
        Process::spawn(command("etcd").arg(self.option()).current_dir(self.0.path()))
    }

    /// The options that etcd applies, or `None` if it refuses the file.
    fn for_etcd(&self) -> Option<Value> {
        let mut etcd = self.start_etcd();
        eventually("etcd has read its file", || {
            etcd.read_available();
            let line = |words: &str| etcd.output.iter().find(|line| line.contains(words));
            let options =
                line("starting an etcd server").map(|it| serde_json::from_str(it).unwrap());
            (options.is_some() || line("failed to verify flags").is_some()).then_some(options)
        })
    }
}

/// Options of each type, with their names in etcd's log.
fn options_of(config: &MemberConfig) -> Value {
    json!({
        "name": config.name,
        "data-dir": config.data_dir,
        "pre-vote": config.pre_vote,
        "force-new-cluster": config.force_new_cluster,
        "max-learners": config.max_learners,
        "max-request-bytes": config.max_request_bytes,
    })
}

#[test]
fn yaml_has_the_same_effect_as_in_etcd() {
    if !has_etcd() {
        return;
    }
    for text in SAME {
        let file = ConfigFile::new(text);
        let ours = file.for_driftless().unwrap_or_else(|error| panic!("{text}: {error}"));
        let theirs = file.for_etcd().unwrap_or_else(|| panic!("etcd refuses {text}"));
        for (key, value) in options_of(&ours).as_object().unwrap() {
            assert_eq!(*value, theirs[key], "{key} in {text}");
        }
        assert!(ours.warnings.iter().all(|it| !it.contains(", but ")), "{:?}", ours.warnings);
    }
}

/// `checks/interop/differences.toml` lists these cases.
#[test]
fn yaml_that_release_0_1_5_has_applied_keeps_its_effect() {
    if !has_etcd() {
        return;
    }
    for (text, key, values, warning) in [
        ("name: a\n<<: {name: b}", "name", json!(["a", "b"]), Some("before a merge key")),
        ("max-learners: 010", "max-learners", json!([10, 8]), Some("`max-learners` is decimal")),
        ("name: a\nName: b", "name", json!(["b", "a"]), Some("`name` repeats an option")),
        ("name: ['a,b']", "name", json!(["a,b", null]), Some("an element with a comma")),
        ("name: |\n  a", "name", json!(["a", "a\n"]), None),
        ("name: 010", "name", json!(["010", null]), None),
        ("max-learners: '2'", "max-learners", json!([2, null]), None),
        ("experimental-max-learners: 2", "max-learners", json!([2, 1]), None),
    ] {
        let file = ConfigFile::new(text);
        let ours = file.for_driftless().unwrap();
        let theirs = file.for_etcd().unwrap_or_default();
        assert_eq!(json!([options_of(&ours)[key], theirs[key]]), values, "{text}");
        let warnings = ours.warnings.concat();
        assert!(
            warning.map_or(warnings.is_empty(), |it| warnings.contains(it)),
            "{text}: {warnings}"
        );
    }
}

#[test]
fn yaml_that_would_be_misread_is_refused_by_name() {
    if !has_etcd() {
        return;
    }
    for (text, cause, etcd_reads_it) in [
        ("name: !!binary YQ==", "name has the tag `!!binary`", true),
        ("log-outputs: [!!binary c3RkZXJy]", "log-outputs has the tag `!!binary`", true),
        ("name: !!str null", "name has the tag `!!str`", true),
        ("name: 'a\nb'", "line 6", true),
        ("log-outputs: [\n\tstderr]", "line 7", true),
        ("name: {{ name }}", "name must be one value", false),
        ("name: *missing", "line 6", false),
        ("log-outputs: ['stderr'\nname: a", "line 7", false),
        ("socket-options:\n  reuse-port: true\n name: a", "line 8", false),
    ] {
        let file = ConfigFile::new(text);
        let error = file.for_driftless().unwrap_err();
        assert!(error.contains(cause), "{text}: {error}");
        assert_eq!(file.for_etcd().is_some(), etcd_reads_it, "{text}");
    }
    ConfigFile::new("unknown: !!binary YQ==\nmetrics: !!binary YQ==").for_driftless().unwrap();
}

#[test]
fn a_revocation_list_in_a_field_of_go_is_applied() {
    let text = "peer-transport-security: {cert-file: c, key-file: k, trusted-ca-file: ca}\n\
                PeerTLSInfo: {CRLFile: revoked}";
    let list_in = |text: &str| {
        ConfigFile::new(text).for_driftless().unwrap().peer_tls.options.revocation_file
    };
    assert_eq!(list_in(text), Some("revoked".into()));
    assert_eq!(list_in(&format!("peer-crl-file: own\n{text}")), Some("own".into()));
    if has_etcd() {
        let file = ConfigFile::new(text);
        file.start_etcd().expect("crl-file = revoked");
    }
}
