//! Misspelled variables, and the spellings of addresses.

use crate::common::cluster::Cluster;
use crate::common::{DRIFTLESS, command, driftless, eventually, failed, succeeded};
use driftless_server_data::member_id;

#[test]
fn a_client_command_warns_about_a_misspelled_variable() {
    let cluster = Cluster::of_one();
    let mut put = command(DRIFTLESS);
    put.args(["put", "a", "1"]).env("DRIFTLESS_ENDPOINTS", cluster.endpoint("n1"));
    let output = put.env("DRIFTLESS_PASWORD", "secret").output().expect("the program is built");
    assert!(output.status.success(), "{output:?}");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("DRIFTLESS_PASSWORD?") && !said.contains("secret"), "{said}");
}

/// These are IPv4 addresses, so the machine needs no IPv6.
#[test]
fn members_bootstrap_and_join_with_any_spelling_of_their_addresses() {
    let mut cluster = Cluster::of(2);
    let [n1, n2] = ["n1", "n2"].map(|name| cluster.member(name).peer_port());
    let (listed, own) = ("http://[::ffff:7f00:1]", "http://[0:0:0:0:0:FFFF:127.0.0.1]");
    let start = |cluster: &mut Cluster, name, port, state, all: &str| {
        let options =
            ["listen", "initial-advertise"].map(|it| format!("--{it}-peer-urls={own}:{port}"));
        cluster.start(name, state, all, &[&options[0], &options[1], "--initial-cluster-token=t"]);
        cluster.expect_ready(name);
    };
    start(&mut cluster, "n1", n1, "new", &format!("n1={listed}:{n1}"));
    let id = format!("{:x}", member_id(&[format!("{listed}:{n1}")], "t"));
    assert_eq!(cluster.listed("n1")[0]["id"], id);

    let add = |url: String| cluster.run(&["member", "add", "n2", "--peer-urls", &url]);
    assert!(failed(&add(format!("{own}:{n1}")), 1).contains("already"));
    succeeded(&add(format!("{listed}:{n2}")));
    start(&mut cluster, "n2", n2, "existing", &format!("n1={own}:{n1},n2={own}:{n2}"));
    let endpoint = format!("[::ffff:127.0.0.1]:{}", cluster.member("n2").client_port());
    let client = crate::common::Client { endpoints: endpoint };
    client.exec(&["put", "a", "1"]);
}

#[test]
fn status_tells_two_stores_with_the_same_ids_from_two_addresses_of_one_member() {
    let mut cluster = Cluster::of(3);
    let [first, second, alias] = ["n1", "n2", "n3"].map(|name| cluster.endpoint(name));
    let all = cluster.initial_cluster(1);
    let listen = format!("--listen-client-urls=http://{first},http://{alias}");
    cluster.start("n1", "new", &all, &[&listen]);
    cluster.expect_ready("n1");
    let advertise = format!("--initial-advertise-peer-urls={}", cluster.peer_url("n1"));
    cluster.start("n2", "new", &all, &["--name=n1", &advertise]);
    cluster.expect_ready("n2");
    let status = |other: &str, option| {
        driftless(["status", option, "--endpoints", &format!("{first},{other}")])
    };
    let text = String::from_utf8(status(&alias, "--check").stdout).unwrap();
    assert!(text.contains("The cluster serves") && !text.contains("another cluster"), "{text}");
    // A member that answers late is not compared.
    let output = eventually("the second store is named", || {
        let output = status(&second, "--check");
        String::from_utf8_lossy(&output.stdout)
            .contains(&format!("{second} belongs to another"))
            .then_some(output)
    });
    failed(&output, 6);
}
