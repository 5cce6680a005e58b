//! Flags, environment and file, and what is refused.

use super::values::{parse_duration, parse_integer};
use super::*;
use driftless_tls::{AllowedNames, Versions};
use std::path::PathBuf;
use std::time::Duration;

fn parse(arguments: &[&str]) -> Result<MemberConfig, ConfigError> {
    parse_with(arguments, &[])
}

fn parse_with(
    arguments: &[&str],
    environment: &[(&str, &str)],
) -> Result<MemberConfig, ConfigError> {
    let arguments = arguments.iter().map(|argument| (*argument).to_owned());
    let environment = environment.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
    match CommandLine::read(arguments, environment)? {
        CommandLine::Serve(config) => Ok(*config),
        other => panic!("{other:?}"),
    }
}

/// Why a member without data does not start with these arguments.
fn message(arguments: &[&str]) -> String {
    let begun = parse(arguments).and_then(|config| config.initial.bootstrap(&config.name));
    begun.unwrap_err().to_string()
}

#[test]
fn the_defaults_match_etcd() {
    let config = parse(&[]).unwrap();
    assert_eq!(config.name, "default");
    assert_eq!(config.data_dir, PathBuf::from("default.etcd"));
    assert_eq!(config.listen_client_urls[0].to_string(), "http://localhost:2379");
    assert_eq!(config.advertise_client_urls, config.listen_client_urls);
    assert_eq!(config.listen_peer_urls[0].to_string(), "http://localhost:2380");
    assert_eq!(config.election_timeout, Duration::from_secs(1));
    assert_eq!(config.quota_backend_bytes, Some(2 << 30));
    assert_eq!((config.max_request_bytes, config.max_txn_ops), (3 << 19, 128));
    assert_eq!(config.max_concurrent_streams, u32::MAX);
    // The ids that every etcd started without options has.
    let bootstrap = config.initial.bootstrap(&config.name).unwrap();
    assert_eq!(bootstrap.cluster.members[0].id, 0x8e9e_05c5_2164_694d);
    assert_eq!(bootstrap.cluster.id, 0xcdf8_1819_4e3a_8c32);
    assert_eq!(config.warnings, [] as [String; 0]);
    assert!(config.strict_reconfig_check && !bootstrap.existing);
    assert!(!config.readmit_lost_disks && !config.replace_lost_disk);
    assert_eq!(config.max_learners, 1);
    assert_eq!((config.read_lease_drift_ppm, config.election_rank), (None, 0));
}

#[test]
fn flags_are_parsed_like_in_go() {
    let config = parse(&[
        "--name=a",
        "-data-dir",
        "/d",
        "--pre-vote=false",
        "--initial-cluster",
        "a=http://localhost:2380",
    ])
    .unwrap();
    assert_eq!((config.name.as_str(), config.data_dir), ("a", PathBuf::from("/d")));
    assert!(!config.pre_vote);
    assert_eq!(CommandLine::read(["--version".to_owned()], []), Ok(CommandLine::Version));
    assert_eq!(CommandLine::read(["-help".to_owned()], []), Ok(CommandLine::Help));
}

#[test]
fn options_that_etcd_lacks_are_parsed_the_same_way() {
    let environment = [("ETCD_ELECTION_RANK", "2")];
    let config = parse_with(&["--read-lease-drift-ppm", "500"], &environment).unwrap();
    assert_eq!((config.read_lease_drift_ppm, config.election_rank), (Some(500), 2));
}

#[test]
fn the_json_gateway_can_be_restricted() {
    let config = parse(&[]).unwrap();
    assert!(config.enable_grpc_gateway);
    assert_eq!((config.cors, config.host_whitelist), (AllowList::NONE, AllowList::All));
    let options =
        ["--enable-grpc-gateway=false", "--cors=https://a.b:1,http://c", "--host-whitelist=d"];
    let config = parse(&options).unwrap();
    assert!(!config.enable_grpc_gateway);
    assert!(config.cors.allows("http://c") && !config.cors.allows("http://d"));
    assert!(config.host_whitelist.allows("d") && !config.host_whitelist.allows("c"));
    let error = parse(&["--cors=a.b"]).unwrap_err().to_string();
    assert!(error.starts_with("invalid value `a.b` for --cors"), "{error}");
}

#[test]
fn flags_override_environment_variables() {
    let environment =
        [("ETCD_NAME", "env"), ("ETCD_HEARTBEAT_INTERVAL", "50"), ("ETCD_OTHER", "x")];
    let config = parse_with(&["--name=flag"], &environment).unwrap();
    assert_eq!((config.name.as_str(), config.heartbeat_interval.as_millis()), ("flag", 50));
}

/// The configuration in a file with this text.
fn in_file(text: &str) -> Result<MemberConfig, ConfigError> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    parse(&["--config-file", file.path().to_str().unwrap()])
}

#[test]
fn other_options_are_ignored_with_a_configuration_file() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = "name: file\ninitial-cluster: file=http://127.0.0.1:1\nheartbeat-interval: 20\n\
                election-timeout: 500\nclient-transport-security:\n  cert-file: \n  client-cert-auth: false\n\
                strict-reconfig-check: false\nlog-outputs: [stderr]\n";
    std::fs::write(file.path(), text).unwrap();
    let path = file.path().to_str().unwrap();
    let environment = [("ETCD_NAME", "env")];
    let config = parse_with(&["--name=flag", "--config-file", path], &environment).unwrap();
    assert_eq!((config.name.as_str(), config.election_timeout.as_millis()), ("file", 500));
    assert!(!config.strict_reconfig_check);
    assert!(config.warnings[0].contains("ignoring all other options"), "{:?}", config.warnings);

    for (text, expected) in [
        ("name: [", "cannot be used"),
        ("- name", "must be a map"),
        ("name: {a: b}", "name must be one value or a list"),
        ("client-transport-security: x", "client-transport-security must be a map"),
        ("election-timeout: soon", "invalid value `soon` for --election-timeout"),
        ("client-transport-security: {key-file: k}", "--key-file requires --cert-file"),
        ("peer-transport-security: {key-file: k}", "--peer-key-file requires --peer-cert-file"),
        ("discovery-config: {endpoints: [http://h:1], token: t}", "service is not supported"),
        ("initial-cluster: other=http://h:1", "does not contain this member"),
    ] {
        std::fs::write(file.path(), text).unwrap();
        let message = message(&["--config-file", path]);
        assert!(message.contains(expected), "{text}: {message}");
        assert!(message.contains(path), "{text}: {message}");
    }
    assert!(message(&["--config-file", "/no/such/file"]).contains("/no/such/file"));
}

/// The kinds of lines that etcd's own sample file has: comments, options without a value, lists
/// over several lines, and options that have no effect here.
#[test]
fn a_configuration_file_of_etcd_is_parsed() {
    let text = "\
# A member.
name: 'default'
data-dir:
wal-dir:
snapshot-count: 10000
quota-backend-bytes: 0
listen-peer-urls: http://localhost:2380
listen-client-urls: http://localhost:2379
max-snapshots: 5
cors:
advertise-client-urls: http://localhost:2379
discovery:
discovery-fallback: 'proxy'
initial-cluster:
initial-cluster-state: 'new'
strict-reconfig-check: false
proxy: 'off'
proxy-read-timeout: 0
client-transport-security:
  # Certificates.
  cert-file:
  client-cert-auth: false
peer-transport-security:
  auto-tls: false
log-level: debug
log-outputs: [stderr]
force-new-cluster: false
auto-compaction-retention: \"1\"
cipher-suites: [
  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
]
tls-min-version: 'TLS1.2'
";
    let with_bom = format!("\u{feff}{text}");
    for text in [text, &with_bom, &text.replace('\n', "\r\n")] {
        let config = in_file(text).unwrap();
        assert_eq!(config.data_dir, PathBuf::from("default.etcd"));
        assert_eq!(
            (config.snapshot_count, config.quota_backend_bytes),
            (Some(10_000), Some(2 << 30))
        );
        assert!(!config.strict_reconfig_check && config.pre_vote);
        assert!(config.initial.bootstrap(&config.name).is_ok());
        let [no_effect] = &config.warnings[..] else { panic!("{:?}", config.warnings) };
        assert!(no_effect.contains("--max-snapshots ("), "{no_effect}");
    }
    for empty in ["", "# nothing\n", "---\n...\n", "~"] {
        let config = in_file(empty).unwrap();
        assert_eq!((config.name.as_str(), config.warnings.len()), ("default", 0), "{empty:?}");
    }
}

#[test]
fn unknown_keys_in_a_file_cause_a_warning() {
    let text = "nmae: x\nfuture: {a: [1, {b: c}]}\nold: 5\nsocket-options: {reuse-port: true}\n\
                Heartbeat-Interval: 50\n";
    let config = in_file(text).unwrap();
    assert_eq!((config.name.as_str(), config.heartbeat_interval.as_millis()), ("default", 50));
    let unknown = &config.warnings[0];
    assert!(unknown.ends_with("`nmae` (did you mean `name`?), `future`, `old`"), "{unknown}");
}

#[test]
fn values_in_a_file_are_parsed_by_the_type_of_their_option() {
    for (value, expected) in
        [("yes", true), ("On", true), ("no", false), ("OFF", false), ("n", false)]
    {
        let config = in_file(&format!("pre-vote: {value}\nname: {value}")).unwrap();
        assert_eq!((config.pre_vote, config.name.as_str()), (expected, value));
    }
    let text = "watch-progress-notify-interval: 5000000000\ngrpc-keepalive-timeout: 1_000_000\n\
                grpc-keepalive-interval: 1h30m\nmax-request-bytes: 4_000_000\nname: 1.10\n";
    let config = in_file(text).unwrap();
    assert_eq!(config.progress_notify_interval, Duration::from_secs(5));
    assert_eq!(config.keepalive_timeout, Duration::from_millis(1));
    assert_eq!(config.keepalive_interval, Duration::from_mins(90));
    assert_eq!((config.max_request_bytes, config.name.as_str()), (4_000_000, "1.10"));
}

#[test]
fn whole_numbers_in_a_file_can_have_a_point_or_an_exponent() {
    let text = "quota-backend-bytes: 8.589934592e+09\nheartbeat-interval: 50.0\nname: 1e3\n\
                watch-progress-notify-interval: 5e9\ngrpc-keepalive-timeout: 0xF4240\n";
    let config = in_file(text).unwrap();
    assert_eq!(config.quota_backend_bytes, Some(8 << 30));
    assert_eq!(config.heartbeat_interval, Duration::from_millis(50));
    assert_eq!(config.name, "1e3");
    assert_eq!(config.progress_notify_interval, Duration::from_secs(5));
    assert_eq!(config.keepalive_timeout, Duration::from_millis(1));
    for value in ["1.5", "1e-1", "1e99", "inf", "nan"] {
        let error = in_file(&format!("max-txn-ops: {value}")).unwrap_err().to_string();
        assert!(error.contains(value), "{error}");
    }
}

#[test]
fn a_merge_key_can_require_client_certificates() {
    let common = "listen-client-urls: https://h:1\npeer-transport-security: &mutual\n  \
                  {client-cert-auth: true, trusted-ca-file: ca, cert-file: p, key-file: q}\n";
    for text in [
        "client-transport-security: {<<: *mutual, cert-file: c, key-file: k}",
        "client-transport-security: {trusted-ca-file: '', <<: *mutual}",
        "<<: {client-transport-security: {<<: *mutual}}",
        "client-transport-security: {cert-file: c}\n<<: {client-transport-security: *mutual}",
    ] {
        let client = in_file(&format!("{common}{text}")).unwrap().client_tls.options;
        assert!(client.require_client_certificate, "{text}");
        assert_eq!(client.trusted_ca_file, Some(PathBuf::from("ca")), "{text}");
    }
}

#[test]
fn merge_keys_have_the_precedence_of_etcd() {
    let anchors = "x: [&a {name: a, max-txn-ops: 1}, &b {name: b}, &c {<<: *a, name: c}]\n";
    for (text, name, max_txn_ops) in [
        ("<<: *a", "a", 1),
        ("<<: *c", "c", 1),
        ("<<: [*b, *a]", "b", 1),
        ("<<: [{name: inline}, *c]", "inline", 1),
        ("<<: {name: inline, <<: *a}", "a", 1),
        ("<<: *a\n<<: *b", "b", 1),
        ("<<: *a\nname: own", "own", 1),
        ("name: first\n<<: *a\n'name':", "default", 1),
        ("name: first\n<<: *a\nname: last", "last", 1),
        ("<<: []", "default", 128),
        ("<<: !tag {name: tagged}", "tagged", 128),
        ("!!merge '<<': *a", "a", 1),
        ("'<<': *a", "default", 128),
        ("!!str <<: *a", "default", 128),
        ("name: <<", "<<", 128),
    ] {
        let config = in_file(&format!("{anchors}{text}")).unwrap();
        assert_eq!((config.name.as_str(), config.max_txn_ops), (name, max_txn_ops), "{text}");
        assert_eq!(config.warnings.len(), 1, "only for unknown keys: {:?}", config.warnings);
    }
    // A later group replaces the whole merged group.
    let text = "<<: {peer-transport-security: {trusted-ca-file: ca}}\npeer-transport-security: {}";
    assert_eq!(in_file(text).unwrap().peer_tls.options.trusted_ca_file, None);
}

#[test]
fn an_option_before_a_merge_key_keeps_its_value_with_a_warning() {
    let config = in_file("data-dir: own\nname: a\n<<: {data-dir: merged, name: a}").unwrap();
    assert_eq!(config.data_dir, PathBuf::from("own"));
    let [warning] = &config.warnings[..] else { panic!("{:?}", config.warnings) };
    assert!(warning.contains("`data-dir` is set before a merge key"), "{warning}");
}

#[test]
fn a_merge_of_anything_but_maps_is_refused() {
    for value in ["", "text", "[{}, 1]", "[[{}]]", "&itself {<<: *itself}"] {
        for group in ["", "client-transport-security:\n  "] {
            let error = in_file(&format!("{group}<<: {value}")).unwrap_err().to_string();
            assert!(error.contains("`<<` must be a map or a list of maps"), "{value}: {error}");
        }
    }
}

#[test]
fn the_expansion_of_merge_keys_is_bounded() {
    let mut lines = vec!["<<: &m0 {name: a}".to_owned()];
    lines
        .extend((0..64).map(|level| format!("<<: &m{} {{<<: [*m{level}, *m{level}]}}", level + 1)));
    let error = in_file(&lines.join("\n")).unwrap_err().to_string();
    assert!(error.contains("alias expansion"), "{error}");
}

#[test]
fn errors_for_unknown_options_suggest_a_similar_one() {
    assert_eq!(
        message(&["--listen-client-url", "x"]),
        "unknown option --listen-client-url; did you mean --listen-client-urls?"
    );
    assert!(message(&["--zzzzzzzzzzzz"]).contains("serve --help"));
    assert_eq!(message(&["serve"]), "`serve` is not an option: options begin with --");
    assert_eq!(message(&["--name"]), "--name needs a value");
}

#[test]
fn unsupported_options_are_refused_if_ignoring_them_is_unsafe() {
    assert!(matches!(parse(&["--proxy=on"]), Err(ConfigError::NotSupported { .. })));
    for proxy in ["grpc-proxy", "gateway"] {
        assert!(message(&[proxy, "start"]).contains("works in front of Driftless"));
    }
    let config =
        parse(&["--auth-token=simple", "--force-new-cluster=false", "--proxy=off"]).unwrap();
    assert!(config.warnings.is_empty());
    let config =
        parse(&["--backend-batch-limit=5", "--experimental-downgrade-check-time=1m"]).unwrap();
    let [line] = &config.warnings[..] else { panic!("{:?}", config.warnings) };
    assert!(line.contains("--backend-batch-limit (") && line.contains("--downgrade-check-time ("));
    // A member that has its data does not need to discover its cluster.
    let config = parse(&["--discovery=https://discovery.example/x"]).unwrap();
    let refused = config.initial.bootstrap("default").unwrap_err();
    assert!(matches!(refused, ConfigError::NotSupported { name: "discovery", .. }));
}

#[test]
fn errors_for_invalid_options_name_the_remedy() {
    for (arguments, expected) in [
        (&["--name=a", "--initial-cluster=b=http://h:1"][..], "does not contain this member"),
        (
            &["--initial-cluster=default=http://h:1", "--initial-advertise-peer-urls=http://h:2"],
            "make them the same",
        ),
        (&["--initial-cluster=default=http://h:1,b=http://h:1"], "twice"),
        (&["--initial-cluster=http://h:1"], "name=http://host:port"),
        (
            &["--listen-client-urls=https://h:1"],
            "https://h:1 requires a certificate: set --cert-file",
        ),
        (&["--listen-metrics-urls=https://h:1"], "https://h:1 requires a certificate"),
        (&["--listen-peer-urls=https://h:1"], "set --peer-cert-file and --peer-key-file"),
        (&["--listen-client-urls=h:1"], "http://host:port"),
        (&["--listen-client-urls=http://h"], "the port is missing"),
        (&["--listen-client-urls=http://h:99999"], "up to 65535"),
        (&["--listen-client-urls=unix://"], "unix:///path"),
        (&["--listen-client-urls=unixs:///run/s"], "unixs:///run/s requires a certificate"),
        (&["--tls-min-version=TLS1.1"], "TLS1.2 or TLS1.3"),
        (&["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"], "is higher than"),
        (&["--tls-min-version=TLS1.3", "--cipher-suites=x"], "are for TLS 1.2"),
        (&["--tls-max-version=TLS1.2", "--cipher-suites=x"], "a list with a supported suite"),
        (
            &["--trusted-ca-file=ca", "--allowed-cn=a", "--client-cert-allowed-hostname=b"],
            "exclude each other",
        ),
        (&["--auto-tls", "--self-signed-cert-validity=0"], "a number of years"),
        (&["--listen-client-urls=, ,"], "it is empty"),
        (&["--election-timeout=400"], "at least 5 times"),
        (&["--election-timeout=x"], "a number of milliseconds"),
        (&["--election-timeout=60000"], "50000"),
        (&["--initial-cluster-state=old"], "`new` or `existing`"),
        (&["--log-level=loud"], "debug, info"),
        (&["--pre-vote=perhaps"], "true or false"),
        (&["--max-learners=-1"], "a number of members"),
        (&["--read-lease-drift-ppm=0"], "from 1 to 100000"),
        (&["--read-lease-drift-ppm=100001"], "from 1 to 100000"),
        (&["--read-lease-drift-ppm=some"], "omit the option to disable leases"),
        (&["--election-rank=16"], "from 0 (first candidate) to 15"),
        (&["--election-rank=-1"], "from 0 (first candidate) to 15"),
        (&["--commit-zones=0"], "from 1 (any majority is sufficient) to 7"),
        (&["--commit-zones=2"], "requires --zone=NAME"),
        (&["--watch-progress-notify-interval=5"], "a duration"),
        (&["--max-request-bytes=9MB"], "a number of bytes"),
    ] {
        let message = message(arguments);
        assert!(message.contains(expected), "{arguments:?}: {message}");
    }
}

#[test]
fn milliseconds_may_have_a_unit() {
    let config = parse(&["--heartbeat-interval=70ms", "--election-timeout=1.1s"]).unwrap();
    assert_eq!(config.heartbeat_interval, Duration::from_millis(70));
    assert_eq!(config.election_timeout, Duration::from_millis(1_100));
}

#[test]
fn durations_are_parsed_like_in_go() {
    for (text, expected) in [
        ("500ms", Some(Duration::from_millis(500))),
        ("1h30m", Some(Duration::from_mins(90))),
        ("1.5s", Some(Duration::from_millis(1500))),
        ("0", Some(Duration::ZERO)),
        ("0s", Some(Duration::ZERO)),
        ("-1s", Some(Duration::ZERO)),
        ("", None),
        ("-", None),
        ("5", None),
        ("s", None),
        ("5 s", None),
    ] {
        assert_eq!(parse_duration(text), expected, "{text}");
    }
}

#[test]
fn ids_depend_only_on_urls_and_token() {
    let cluster = |text, token| InitialCluster::parse(text, token).unwrap();
    let first = cluster("a=http://h:1,b=http://h:2,c=http://h:3", "t");
    let other_order = cluster("c=http://h:3,a=http://h:1,b=http://h:2", "t");
    assert_eq!(first, other_order);
    assert_eq!(first.members.len(), 3);
    let other_token = cluster("a=http://h:1,b=http://h:2,c=http://h:3", "u");
    assert_ne!(first.id, other_token.id);
    assert_ne!(first.member("a").unwrap().id, other_token.member("a").unwrap().id);
}

#[test]
fn initial_options_are_checked_only_when_they_are_needed() {
    let arguments = [
        "--name=a",
        "--initial-cluster=no URL",
        "--initial-cluster-state=old",
        "--initial-advertise-peer-urls=neither",
    ];
    let config = parse(&arguments).unwrap();
    assert_eq!(config.initial.cluster.as_deref(), Some("no URL"));
    assert_eq!(config.initial.state.as_deref(), Some("old"));
    assert_eq!(config.initial.token, None);
    assert!(config.initial.bootstrap(&config.name).is_err());
}

#[test]
fn the_cluster_id_can_be_given() {
    let given = |id: &str| {
        let config = parse(&[&format!("--initial-cluster-id={id}")]).unwrap();
        config.initial.bootstrap("default").map(|bootstrap| bootstrap.cluster)
    };
    let computed = given("").unwrap();
    for id in ["f00d", "0xF00D"] {
        let cluster = given(id).unwrap();
        assert_eq!((cluster.id, &cluster.members), (0xf00d, &computed.members));
    }
    // The last one is decimal, as `etcdctl` shows IDs.
    for wrong in ["0", "x", "-1", "14841639068965178418"] {
        let text = given(wrong).unwrap_err().to_string();
        assert!(text.contains("hexadecimal"), "{text}");
    }
}

#[test]
fn integers_are_parsed_like_in_go_and_yaml() {
    for (text, expected) in [
        ("10", Some(10)),
        ("+1_000", Some(1000)),
        ("-1", Some(-1)),
        ("0x10", Some(16)),
        ("0b11", Some(3)),
        ("", None),
        ("--1", None),
        ("0x", None),
        ("1e3", None),
        ("\u{e9}", None),
    ] {
        assert_eq!(parse_integer(text), expected, "{text:?}");
    }
}

#[test]
fn zero_disables_or_selects_the_default_like_in_etcd() {
    let config = parse(&[
        "--max-concurrent-streams=0",
        "--grpc-keepalive-timeout=0",
        "--grpc-keepalive-interval=0s",
        "--watch-progress-notify-interval=0",
        "--snapshot-count=0",
        "--max-request-bytes=0",
        "--quota-backend-bytes=-1",
    ])
    .unwrap();
    assert_eq!(config.max_concurrent_streams, u32::MAX);
    assert!(config.keepalive_timeout.is_zero() && config.keepalive_interval.is_zero());
    assert_eq!(config.progress_notify_interval, Duration::from_secs(600));
    assert_eq!((config.snapshot_count, config.quota_backend_bytes), (None, None));
    assert_eq!(config.max_request_bytes, 3 << 19);
}

#[test]
fn the_maximum_request_size_has_no_upper_limit() {
    let config = parse(&["--max-request-bytes=10485760"]).unwrap();
    assert_eq!((config.max_request_bytes, config.warnings.len()), (10 << 20, 0));
    let config = parse(&["--max-request-bytes=18446744073709551615"]).unwrap();
    assert_eq!((config.max_request_bytes, config.warnings.len()), (usize::MAX, 1));
}

#[test]
fn urls_may_contain_spaces_and_capitals() {
    let config = parse(&[
        "--listen-client-urls= HTTP://LocalHost:1 ,unix:///run/c.sock,, http://localhost:2/,",
        "--listen-peer-urls=http://127.0.0.1:3,http://[::1]:3,",
        "--name=a",
        "--initial-cluster= a=Http://N1:3 , b = http://n2:3,\n",
        "--initial-advertise-peer-urls=http://n1:3",
    ])
    .unwrap();
    let texts: Vec<String> = config.listen_client_urls.iter().map(ToString::to_string).collect();
    assert_eq!(texts, ["http://LocalHost:1", "unix:///run/c.sock", "http://localhost:2"]);
    assert_eq!(config.listen_peer_urls.len(), 2);
    let cluster = config.initial.bootstrap("a").unwrap().cluster;
    assert_eq!(cluster.member("b").unwrap().peer_urls[0].to_string(), "http://n2:3");
    // An address and its host name are equivalent.
    let by_address = [
        "--initial-cluster=default=http://localhost:3",
        "--initial-advertise-peer-urls=http://127.0.0.1:3",
    ];
    assert!(parse(&by_address).unwrap().initial.bootstrap("default").is_ok());
}

#[test]
fn unspecified_addresses_are_not_advertised() {
    for arguments in [
        &["--listen-client-urls=http://0.0.0.0:5"][..],
        &["--listen-client-urls=http://[::]:5"],
        &["--advertise-client-urls=http://0.0.0.0:5"],
    ] {
        let config = parse(arguments).unwrap();
        let [Endpoint::Tcp(url)] = &config.advertise_client_urls[..] else { panic!("{config:?}") };
        assert!(!url.is_unspecified() && url.port == 5, "{url}");
    }
    let config = parse(&["--listen-peer-urls=http://0.0.0.0:5"]).unwrap();
    let cluster = config.initial.bootstrap("default").unwrap().cluster;
    assert!(!cluster.members[0].peer_urls[0].is_unspecified());
}

/// `/etc/default/etcd` and what Kubernetes adds for a service of the same name.
#[test]
fn the_environment_variables_of_etcd_are_accepted() {
    let environment = [
        ("ETCD_NAME", "host1"),
        ("ETCD_DATA_DIR", "/var/lib/etcd/default"),
        ("ETCD_LISTEN_CLIENT_URLS", "http://localhost:2379,http://10.0.0.1:2379"),
        ("ETCD_LISTEN_METRICS_URLS", ""),
        ("ETCD_HEARTBEAT_INTERVAL", "100"),
        ("ETCD_VERSION", "v3.6.0"),
        ("ETCD_UNSUPPORTED_ARCH", "arm64"),
        ("ETCD_PORT", "tcp://10.0.0.9:2379"),
        ("ETCD_SERVICE_HOST", "10.0.0.9"),
    ];
    let config = parse_with(&[], &environment).unwrap();
    assert_eq!((config.name.as_str(), config.listen_client_urls.len()), ("host1", 2));
    assert_eq!(config.warnings, [] as [String; 0]);
}

#[test]
fn a_variable_that_names_no_option_gets_a_warning_without_its_value() {
    for (name, end) in [
        ("ETCD_AUTO_COMPACTON_RETENTION", "mean ETCD_AUTO_COMPACTION_RETENTION?"),
        ("ETCD_EXPERIMENTAL_MAX_LEARNER", "mean ETCD_MAX_LEARNERS?"),
        ("DRIFTLESS_DATA_DIR", "mean ETCD_DATA_DIR?"),
        ("DRIFTLESS_PASWORD", "mean DRIFTLESS_PASSWORD?"),
        ("ETCD_ENDPOINTS", "mean DRIFTLESS_ENDPOINTS?"),
        ("ETCD_PORT", "names no option"),
    ] {
        let warnings = parse_with(&[], &[(name, "secret")]).unwrap().warnings;
        let [warning] = &warnings[..] else { panic!("{name}: {warnings:?}") };
        assert!(warning.contains(name) && warning.ends_with(end), "{warning}");
        assert!(!warning.contains("secret"), "{warning}");
    }
    let mut names = ["ETCDCTL_API", "DRIFTLESS_CACERT", "ETCD_LOCK_KEY"].map(String::from).to_vec();
    for service in ["ETCD", "ETCD_CLIENT", "DRIFTLESS"] {
        let ends = ["SERVICE_HOST", "SERVICE_PORT_CLIENT", "PORT", "PORT_2379_TCP_ADDR"];
        names.extend(ends.map(|end| format!("{service}_{end}")));
    }
    let environment: Vec<_> = names.iter().map(|name| (name.as_str(), "1")).collect();
    assert_eq!(parse_with(&[], &environment).unwrap().warnings, [] as [String; 0]);
}

/// A static pod's command line as kubeadm writes it.
#[test]
fn the_command_line_of_kubeadm_is_accepted() {
    let config = parse(&[
        "--advertise-client-urls=https://10.0.0.1:2379",
        "--cert-file=/etc/kubernetes/pki/etcd/server.crt",
        "--client-cert-auth=true",
        "--data-dir=/var/lib/etcd",
        "--feature-gates=InitialCorruptCheck=true",
        "--initial-advertise-peer-urls=https://10.0.0.1:2380",
        "--initial-cluster=node1=https://10.0.0.1:2380",
        "--key-file=/etc/kubernetes/pki/etcd/server.key",
        "--listen-client-urls=https://127.0.0.1:2379,https://10.0.0.1:2379",
        "--listen-metrics-urls=http://127.0.0.1:2381",
        "--listen-peer-urls=https://10.0.0.1:2380",
        "--name=node1",
        "--peer-cert-file=/etc/kubernetes/pki/etcd/peer.crt",
        "--peer-client-cert-auth=true",
        "--peer-key-file=/etc/kubernetes/pki/etcd/peer.key",
        "--peer-trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt",
        "--snapshot-count=10000",
        "--trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt",
        "--watch-progress-notify-interval=5s",
        "--experimental-initial-corrupt-check=true",
        "--experimental-watch-progress-notify-interval=5s",
    ])
    .unwrap();
    assert_eq!(config.progress_notify_interval, Duration::from_secs(5));
    assert!(config.warnings.is_empty() && config.corruption_check.before_serving);
    assert_eq!(config.advertise_client_urls[0].to_string(), "https://10.0.0.1:2379");
    assert!(config.client_tls.options.require_client_certificate);
    assert!(config.peer_tls.options.check_client_address);
    let cluster = config.initial.bootstrap("node1").unwrap().cluster;
    assert_eq!(cluster.members[0].peer_urls[0].to_string(), "https://10.0.0.1:2380");
}

#[test]
fn the_tls_options_are_combined_like_in_etcd() {
    let options = |arguments: &[&str]| {
        let urls = ["--listen-client-urls=https://h:1", "--listen-peer-urls=https://h:2"];
        parse(&[&urls[..], arguments].concat())
    };
    // A file may contain both, and trusted authorities imply that clients need a certificate.
    let given = ["--cert-file=c", "--trusted-ca-file=ca", "--peer-auto-tls"];
    let config = options(&given).unwrap();
    let client = &config.client_tls.options;
    let identity = client.identity.as_ref().unwrap();
    assert_eq!((&identity.certificate, &identity.key), (&PathBuf::from("c"), &PathBuf::from("c")));
    assert!(client.require_client_certificate && !client.check_client_address);
    assert_eq!(config.peer_tls.self_signed_years, Some(1));
    assert!(config.peer_tls.options.accept_any_server);
    assert_eq!(config.warnings, [] as [String; 0]);
    // etcd's default, with the scheme of the URL on which the member listens.
    let bootstrap = config.initial.bootstrap("default").unwrap();
    assert_eq!(bootstrap.cluster.members[0].peer_urls[0].to_string(), "https://localhost:2380");

    for (arguments, expected) in [
        (&["--auto-tls", "--cert-file=c"][..], "--auto-tls has no effect"),
        (
            &["--cert-file=c", "--cipher-suites=TLS_RSA_WITH_RC4_128_SHA"],
            "TLS_RSA_WITH_RC4_128_SHA are not supported",
        ),
        (
            &[
                "--cert-file=c",
                "--trusted-ca-file=ca",
                "--listen-client-urls=https://h:1,http://h:3",
            ],
            "http://h:3 can be used without a certificate",
        ),
        (&["--cert-file=c", "--listen-client-urls=http://h:1"], "--cert-file has no effect"),
    ] {
        let config = options(&[&["--peer-auto-tls"][..], arguments].concat()).unwrap();
        let [warning] = &config.warnings[..] else { panic!("{:?}", config.warnings) };
        assert!(warning.contains(expected), "{warning}");
    }
}

#[test]
fn each_option_that_asks_clients_for_certificates_has_that_effect_or_is_refused() {
    let requirements = [
        "--client-cert-auth",
        "--trusted-ca-file=ca",
        "--allowed-cn=a",
        "--client-cert-allowed-hostname=h",
        "--client-crl-file=crl",
    ];
    for requirement in requirements {
        for identity in ["--cert-file=c", "--auto-tls", "--name=without-a-certificate"] {
            for urls in ["https://h:1", "http://h:1", "https://h:1,http://h:3"] {
                for ca in ["--trusted-ca-file=ca", "--log-level=info"] {
                    let listen = format!("--listen-client-urls={urls}");
                    let arguments = [requirement, identity, ca, &listen];
                    let is_complete = [requirement, ca].contains(&"--trusted-ca-file=ca")
                        && urls.starts_with("https")
                        && !identity.starts_with("--name");
                    let required = parse(&arguments)
                        .map(|it| it.client_tls.options.require_client_certificate);
                    assert_eq!(required.ok(), is_complete.then_some(true), "{arguments:?}");
                }
            }
        }
    }
}

#[test]
fn the_tls_options_of_a_file_are_in_groups() {
    let config = in_file(
        "listen-client-urls: https://h:1\nlisten-peer-urls: https://h:2\ntls-max-version: TLS1.2\n\
         client-transport-security:\n  cert-file: c\n  key-file: k\n  trusted-ca-file: ca\n  allowed-cn: [a, b]\n\
         peer-transport-security:\n  cert-file: p\n  key-file: q\n  client-cert-auth: true\n  \
         trusted-ca-file: ca\n  allowed-hostname: [h]\n  skip-client-san-verification: true\n",
    )
    .unwrap();
    let (client, peer) = (&config.client_tls.options, &config.peer_tls.options);
    assert_eq!(client.versions, Versions::Only12);
    let names = vec!["a".to_owned(), "b".to_owned()];
    assert_eq!(client.allowed_names, AllowedNames::CommonNames(names));
    assert_eq!(peer.allowed_names, AllowedNames::HostNames(vec!["h".to_owned()]));
    assert!(peer.require_client_certificate && !peer.check_client_address);
    assert_eq!(peer.trusted_ca_file, Some(PathBuf::from("ca")));
}
