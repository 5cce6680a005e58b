"""The image takes the place of etcd's, or of our earlier one, while everything else stays as it is."""

import json
import re
import shutil

import pytest

from containers import Container, probe, run_pod
from support import REPOSITORY, Failed, Network, earlier_release, eventually, need, run


@pytest.fixture
def network():
    created = Network(1)
    yield created
    for process in run("ip", "netns", "pids", created.name).split():
        run("kill", "-KILL", process)
    created.remove()


@pytest.fixture
def etcd_image(image, tmp_path):
    need("etcd", "etcdctl")
    if "Version: 3.7" not in run("etcd", "--version"):
        pytest.skip("install etcd 3.7")
    return image.with_program(shutil.which("etcd"), tmp_path / "etcd", {"Cmd": ["/usr/local/bin/etcd"]})


def etcdctl(network, *words):
    return run("nsenter", f"--net={network.path}", "etcdctl", *words)


def test_a_member_of_kubeadm_is_checked_migrated_and_rolled_back_with_the_image(image, etcd_image, network, tmp_path):
    need("kubeadm", "kubectl")
    node = tmp_path / "node"
    (node / "var/lib/etcd").mkdir(parents=True)
    (node / "kubeadm.yaml").write_text(
        f"apiVersion: kubeadm.k8s.io/v1beta4\nkind: InitConfiguration\n"
        f"localAPIEndpoint: {{advertiseAddress: {network.address}}}\n---\n"
        "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\nkubernetesVersion: v1.34.0\n"
    )
    for phase in "certs etcd-ca", "certs etcd-server", "certs etcd-peer", "certs etcd-healthcheck-client", "etcd local":
        run("kubeadm", "init", "phase", *phase.split(), "--rootfs", node, "--config", "/kubeadm.yaml")
    manifest = node / "etc/kubernetes/manifests/etcd.yaml"
    pod = json.loads(run("kubectl", "label", "--local", "-f", manifest, "-o", "json", "read=yes"))
    mounts = {volume["name"]: f"{node}{volume['hostPath']['path']}" for volume in pod["spec"]["volumes"]}
    pki = node / "etc/kubernetes/pki/etcd"
    tls = [f"--cacert={pki}/ca.crt", f"--cert={pki}/peer.crt", f"--key={pki}/peer.key"]
    guide = (REPOSITORY / "docs/guides/kubeadm.md").read_text()

    def from_guide(call):
        """Runs the guide's line with this call. crun takes the place of `ctr run`."""
        [line] = re.findall(rf"in_image ({call}.*?)(?: &&|;|$)", guide, re.MULTILINE)[:1]
        definitions = "\n".join(re.findall(r"^(?:data=|tls=|options\().*", guide, re.MULTILINE))
        words = run("bash", "-c", f"{definitions}\nmanifest={manifest}\necho {line}").split()
        files = {"/var/lib/etcd": mounts["etcd-data"], "/etc/kubernetes/pki/etcd": pki}
        # `ctr run` replaces the entry point, and the root is writable.
        files["/tmp"] = tmp_path
        return Container(image, tmp_path, network, entrypoint=words, mounts=files).process.wait(60) == 0

    for number, each in enumerate([etcd_image, image, image, etcd_image]):
        if number == 3:
            assert from_guide("driftless hand-back")
            assert from_guide("driftless hand-back")
        container = run_pod(pod, each, tmp_path, network, mounts)
        for kind in "startupProbe", "livenessProbe", "readinessProbe":
            eventually(lambda kind=kind: probe(pod, kind, network))
        assert len(etcdctl(network, *tls, "get", "--prefix", "--keys-only", "start").split()) == number
        etcdctl(network, *tls, "put", f"start{number}", "done")
        assert from_guide("etcdctl endpoint health")
        assert from_guide("driftless preflight" if each is etcd_image else "driftless status")
        container.stop()


@pytest.mark.parametrize(
    ("working_directory", "volume", "command"),
    [
        ("/", "/default.etcd", ""),
        ("/", "/n1.etcd", "/usr/local/bin/etcd --name n1"),
        ("/var/lib/etcd", "/var/lib/etcd", ""),
        ("/var/lib/etcd", "/var/lib/etcd", "etcd --data-dir data"),
        ("/", "/etcd", "etcd -advertise-client-urls=http://127.0.0.1:2379 --data-dir /etcd"),
    ],
)
def test_a_compose_service_keeps_its_data(image, etcd_image, network, tmp_path, working_directory, volume, command):
    etcd_image.config["WorkingDir"] = working_directory
    (tmp_path / "volume").mkdir()
    settings = {"command": command.split(), "mounts": {volume: tmp_path / "volume"}}
    container = Container(etcd_image, tmp_path, network, **settings)
    eventually(lambda: etcdctl(network, "put", "greeting", "hello"))
    container.stop()

    container = Container(image, tmp_path, network, **settings)
    eventually(lambda: container.execute("etcdctl endpoint health") is not None)
    assert etcdctl(network, "get", "greeting", "--print-value-only") == "hello\n"
    # Like etcd, it listens only where the settings say.
    with pytest.raises(Failed, match="exit code 7"):
        run("curl", "--noproxy", "*", f"http://{network.address}:2379/livez")
    assert container.stop() == 0


@pytest.mark.parametrize("user", [0, 65532])
def test_the_volume_of_0_1_2_is_found(image, network, tmp_path, user):
    config = {"Entrypoint": ["driftless"], "Cmd": ["serve", "--data-dir=/var/lib/driftless"]}
    earlier = image.with_program(earlier_release(), tmp_path / "earlier", config)
    run("install", "-d", "-m", "700", "-o", "65532", tmp_path / "volume")
    mounts = {"/var/lib/driftless": tmp_path / "volume"}
    container = Container(earlier, tmp_path, network, mounts=mounts, user=65532)
    eventually(lambda: container.execute("driftless put greeting hello"))
    container.stop()

    container = Container(image, tmp_path, network, mounts=mounts, user=user)
    assert eventually(lambda: container.execute("driftless get greeting --print-value-only")) == "hello\n"
    assert container.stop() == 0


def test_any_user_starts_the_image_without_settings(image, network, tmp_path):
    container = Container(image, tmp_path, network, user=1234)
    eventually(lambda: container.execute("driftless put greeting hello"))
    assert container.stop() == 0


@pytest.fixture
def member(image, network, tmp_path):
    """A container with one key, and a volume at /files."""
    (tmp_path / "files").mkdir()
    container = Container(image, tmp_path, network, mounts={"/files": tmp_path / "files"})
    eventually(lambda: container.execute("driftless put greeting hello"))
    return container


def test_the_tools_of_etcd_have_their_usual_output(member, image, network, tmp_path):
    for command, expected in [
        ("etcdctl version", r"etcdctl version: 3\.7\.\d+\nAPI version: 3\.7\n"),
        ("etcdutl version", r"etcdutl version: 3\.7\.\d+\nAPI version: 3\.7\n"),
        ("etcdctl put other value", "OK\n"),
        ("etcdctl get greeting", "greeting\nhello\n"),
        ("etcdctl get missing", ""),
        ("driftless /usr/local/bin/etcdctl get greeting", "greeting\nhello\n"),
        ("etcdctl endpoint health --cluster -w json", r'\[{"endpoint":"http://localhost:2379","health":true,.*'),
        ("etcdctl endpoint status -w table", ".* IS LEADER .* true .*"),
        ("etcdctl member list", r"\w+, started, default, http://localhost:2380, http://localhost:2379, false\n"),
        ("etcdctl alarm list", ""),
        ("etcdctl defrag", r"Finished defragmenting etcd member\[127.0.0.1:2379\].*"),
        ("etcdctl snapshot save /files/snapshot.db", "Snapshot saved at /files/snapshot.db\n.*"),
        ("etcdutl --write-out=table snapshot status /files/snapshot.db", ".* HASH .* TOTAL KEYS .*"),
        ("etcdctl --write-out=table snapshot status /files/snapshot.db", ".* HASH .* TOTAL KEYS .*"),
    ]:
        assert re.fullmatch(expected, member.execute(command), re.DOTALL), command
    with pytest.raises(Failed, match='unknown command "nonsense" for "etcdctl"'):
        member.execute("etcdctl nonsense")
    licences = (image.root / "usr/share/doc/driftless/LICENSES-OF-ETCD-TOOLS").read_text()
    assert re.search(r"=== go.etcd.io/etcd/etcdutl/v3 \S+\s+Apache License", licences)


def test_the_calls_of_0_1_3_keep_working(member):
    for command, expected in [
        ("etcdctl --version", "etcd Version"),
        ("etcdctl status --check", "HEALTHY"),
        ("etcdctl get greeting --value-only", "hello"),
        ("etcdctl get greeting --json", '"value":"hello"'),
        ("etcdctl get greeting -w table", "hello"),
        ("etcdctl get greeting --count-only", "1"),
        ("etcdctl --command-timeout 5 endpoint health", "is healthy"),
        ("etcdctl lease grant 5m", ""),
        ("etcdctl member update default --peer-urls http://localhost:2380", ""),
        ("etcdctl snapshot save /files/a.db --endpoints localhost:2379,127.0.0.1:2379", "saved"),
        ("etcdutl snapshot save /files/b.db", "saved"),
    ]:
        assert expected in member.execute(command), command
    member.execute("etcdctl user add reader", stdin="secret\n")
    member.execute("etcdctl endpoint health", ETCDCTL_COMMAND_TIMEOUT="5")
    member.execute("etcdctl endpoint health --endpoints=localhost:2379", ETCDCTL_ENDPOINTS="localhost:1")
    variables = {"DRIFTLESS_ENDPOINTS": "localhost:2379", "ETCDCTL_ENDPOINTS": "localhost:1"}
    assert member.execute("etcdctl endpoint status", **variables).startswith("localhost:2379, ")


@pytest.mark.parametrize(
    "restore",
    [
        "etcdutl --data-dir /files/restored snapshot restore /files/snapshot.db",
        "etcdctl --data-dir /files/restored snapshot restore /files/snapshot.db",
        "etcdutl snapshot restore /files/snapshot.db --data-dir /files/restored",
    ],
)
def test_a_restored_member_has_the_keys_and_users(member, image, network, tmp_path, restore):
    root = "--user root:secret"
    for command in "user add root:secret", "auth enable", f"{root} snapshot save /files/snapshot.db":
        member.execute(f"etcdctl {command}")
    member.execute(restore)
    member.stop()

    command = ["etcd", "--data-dir=/files/restored"]
    container = Container(image, tmp_path, network, command=command, mounts={"/files": tmp_path / "files"})
    assert eventually(lambda: container.execute(f"etcdctl {root} get greeting")) == "greeting\nhello\n"
    with pytest.raises(Failed, match="user name is empty"):
        container.execute("etcdctl get greeting")
    assert container.stop() == 0
