"""The image takes the place of etcd's, or of our earlier one, while everything else stays as it is."""

import json
import shutil

import pytest

from containers import Container, probe, run_pod
from support import Failed, Network, earlier_release, eventually, need, run


@pytest.fixture
def host():
    network = Network(1)
    yield network
    for process in run("ip", "netns", "pids", network.name).split():
        run("kill", "-KILL", process)
    network.remove()


@pytest.fixture
def etcd_image(image, tmp_path):
    need("etcd", "etcdctl")
    if "Version: 3.7" not in run("etcd", "--version"):
        pytest.skip("install etcd 3.7")
    return image.with_program(shutil.which("etcd"), tmp_path / "etcd", {"Cmd": ["/usr/local/bin/etcd"]})


def etcdctl(host, *words):
    return run("nsenter", f"--net={host.path}", "etcdctl", *words)


def test_the_manifest_of_kubeadm_needs_only_another_image(image, etcd_image, host, tmp_path):
    need("kubeadm", "kubectl")
    node = tmp_path / "node"
    (node / "var/lib/etcd").mkdir(parents=True)
    (node / "kubeadm.yaml").write_text(
        f"apiVersion: kubeadm.k8s.io/v1beta4\nkind: InitConfiguration\n"
        f"localAPIEndpoint: {{advertiseAddress: {host.address}}}\n---\n"
        "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\nkubernetesVersion: v1.34.0\n"
    )
    for phase in "certs etcd-ca", "certs etcd-server", "certs etcd-peer", "etcd local":
        run("kubeadm", "init", "phase", *phase.split(), "--rootfs", node, "--config", "/kubeadm.yaml")
    manifest = node / "etc/kubernetes/manifests/etcd.yaml"
    pod = json.loads(run("kubectl", "label", "--local", "-f", manifest, "-o", "json", "read=yes"))
    mounts = {volume["name"]: f"{node}{volume['hostPath']['path']}" for volume in pod["spec"]["volumes"]}
    pki = node / "etc/kubernetes/pki/etcd"
    tls = [f"--cacert={pki}/ca.crt", f"--cert={pki}/peer.crt", f"--key={pki}/peer.key"]
    for number, each in enumerate([etcd_image, image, image]):
        container = run_pod(pod, each, tmp_path, host, mounts)
        for kind in "startupProbe", "livenessProbe", "readinessProbe":
            eventually(lambda kind=kind: probe(pod, kind, host))
        assert len(etcdctl(host, *tls, "get", "--prefix", "--keys-only", "start").split()) == number
        etcdctl(host, *tls, "put", f"start{number}", "done")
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
def test_a_compose_service_keeps_its_data(image, etcd_image, host, tmp_path, working_directory, volume, command):
    etcd_image.config["WorkingDir"] = working_directory
    (tmp_path / "volume").mkdir()
    settings = {"command": command.split(), "mounts": {volume: tmp_path / "volume"}}
    container = Container(etcd_image, tmp_path, host, **settings)
    eventually(lambda: etcdctl(host, "put", "greeting", "hello"))
    container.stop()

    container = Container(image, tmp_path, host, **settings)
    eventually(lambda: container.execute("etcdctl endpoint health") is not None)
    assert etcdctl(host, "get", "greeting", "--print-value-only") == "hello\n"
    # Like etcd, it listens only where the settings say.
    with pytest.raises(Failed, match="exit code 7"):
        run("curl", "--noproxy", "*", f"http://{host.address}:2379/livez")
    assert container.stop() == 0


@pytest.mark.parametrize("user", [0, 65532])
def test_the_volume_of_0_1_2_is_found(image, host, tmp_path, user):
    config = {"Entrypoint": ["driftless"], "Cmd": ["serve", "--data-dir=/var/lib/driftless"]}
    earlier = image.with_program(earlier_release(), tmp_path / "earlier", config)
    run("install", "-d", "-m", "700", "-o", "65532", tmp_path / "volume")
    mounts = {"/var/lib/driftless": tmp_path / "volume"}
    container = Container(earlier, tmp_path, host, mounts=mounts, user=65532)
    eventually(lambda: container.execute("driftless put greeting hello"))
    container.stop()

    container = Container(image, tmp_path, host, mounts=mounts, user=user)
    assert eventually(lambda: container.execute("driftless get greeting --print-value-only")) == "hello\n"
    assert container.stop() == 0


def test_any_user_starts_the_image_without_settings(image, host, tmp_path):
    container = Container(image, tmp_path, host, user=1234)
    eventually(lambda: container.execute("driftless put greeting hello"))
    assert container.stop() == 0
