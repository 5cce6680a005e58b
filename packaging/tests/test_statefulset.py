"""The commands of statefulset.md, on the API server and the controllers of Kubernetes, with a real registry.

The pods must meet the `restricted` security standard.
"""

import json
import os
import shlex
import shutil
import subprocess

import pytest

from containers import CRUN
from kubelet import SERVER, TOKEN, Kubelet
from support import REPOSITORY, WARNING, Failed, Writes, announced_warnings, eventually, manual, need, released, run

CONTROLLERS = "deployment,garbagecollector,job,pvc-protection,replicaset,serviceaccount,statefulset"
REGISTRY = "127.0.0.1:5000"


def write_settings(folder):
    """Returns the environment of the operator, whose `kubectl exec` reaches the containers without a kubelet."""
    (folder / "bin").mkdir()
    (folder / "bin/kubectl").write_text(
        f'#!/bin/bash\n[[ $1 == exec ]] || exec {shutil.which("kubectl")} "$@"\n'
        f'exec {shlex.join(CRUN)} exec $(<{folder}/${{2#*/}}.container) "${{@:4}}"\n'
    )
    (folder / "bin/kubectl").chmod(0o755)
    (folder / ".config/containers").mkdir(parents=True)
    (folder / ".config/containers/registries.conf").write_text(f'[[registry]]\nlocation="{REGISTRY}"\ninsecure=true\n')
    (folder / "registry.yaml").write_text(
        f"version: 0.1\nhttp: {{addr: '{REGISTRY}'}}\nstorage: {{filesystem: {{rootdirectory: {folder}/registry}}}}\n"
    )
    (folder / "tokens").write_text(f"{TOKEN},admin,1,system:masters\n")
    certificate = "req -x509 -newkey rsa:2048 -noenc -subj /CN=api -addext subjectAltName=IP:127.0.0.1"
    run("openssl", *certificate.split(), "-keyout", "api.key", "-out", "api.crt", cwd=folder)
    environment = {"HOME": str(folder), "PATH": f"{folder}/bin:{os.environ['PATH']}"}
    for setting in [
        f"set-cluster test --server={SERVER} --certificate-authority={folder}/api.crt",
        f"set-credentials admin --token={TOKEN}",
        "set-context test --cluster=test --user=admin",
        "use-context test",
    ]:
        run("kubectl", "config", *setting.split(), env=environment)
    return environment


@pytest.fixture
def shell(image, tmp_path):
    """Starts Kubernetes, which has Driftless as its own store too. Returns a function that runs commands."""
    need("kubectl", "kube-apiserver", "kube-controller-manager")
    environment, processes = write_settings(tmp_path), []

    def start(command):
        with (tmp_path / "kubernetes.log").open("a") as log:
            processes.append(subprocess.Popen(command.split(), cwd=tmp_path, env=environment, stdout=log, stderr=log))

    def shell(*commands):
        return run("bash", "-euo", "pipefail", "-c", "\n".join(commands), cwd=tmp_path, env=environment)

    kubelet = Kubelet(tmp_path, environment)
    try:
        start("docker-registry serve registry.yaml")
        start(f"{image.root}/usr/local/bin/etcd")
        start(
            "kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address=127.0.0.1 --cert-dir=. "
            "--advertise-address=10.0.0.254 --service-cluster-ip-range=10.96.0.0/16 --token-auth-file=tokens "
            "--tls-cert-file=api.crt --tls-private-key-file=api.key --service-account-issuer=https://test "
            "--service-account-key-file=api.key --service-account-signing-key-file=api.key"
        )
        eventually(lambda: shell("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted"))
        options = "--kubeconfig=.kube/config --leader-elect=false --secure-port=0"
        start(f"kube-controller-manager {options} --controllers={CONTROLLERS}")
        eventually(lambda: shell("kubectl get serviceaccount default"))
        kubelet.start()
        yield shell
    finally:
        kubelet.ended.set()
        if kubelet.ident:
            kubelet.join()
        for process in processes:
            process.kill()
            process.wait()


class Pods:
    """The containers log to the standard error output of the test."""

    def __init__(self, capfd):
        self.capfd, self.lines = capfd, []

    def warnings(self):
        self.lines += self.capfd.readouterr().err.splitlines()
        return [line for line in self.lines if WARNING.search(line)]


def page(heading):
    return [block.replace("registry.example.com", REGISTRY) for block in manual("guides/statefulset.md", heading)]


def test_a_statefulset_is_started_upgraded_and_restored(shell, tmp_path, capfd):
    def driftless(words):
        return shell(f"kubectl exec driftless-0 -- driftless {words}")

    shutil.copy(released("*.oci.tar"), tmp_path / released("*.oci.tar").name.replace("arm64", "amd64"))
    shutil.copytree(REPOSITORY / "packaging/kubernetes", tmp_path, dirs_exist_ok=True)
    [push], verify = page("1. Push the image"), page("4. Verify the cluster")
    pods = [Pods(capfd)]
    with announced_warnings("statefulset.md", pods):
        output = shell(push, *page("2. Create the certificates"), *page("3. Start the members and the backup"), *verify)
    assert "HEALTHY" in output and "no damage found" in output
    assert len(json.loads(driftless("members --json"))["members"]) == 3
    # A rule without sources would admit all of them.
    rules = json.loads(shell("kubectl get networkpolicy driftless -o json"))["spec"]["ingress"]
    assert all([list(source) for source in rule["from"]] == [["podSelector"]] for rule in rules)

    with Writes(driftless) as writes, announced_warnings("statefulset.md", pods):
        shell(*page("2. Create the certificates"), *page("Enable authentication"))
        shell(push.replace("/driftless:", "/driftless:later-"), *page("Upgrade"))
        others = "kubectl get pod/driftless-0 pod/driftless-2 -o 'jsonpath={.items[*].metadata.uid}'"
        before = shell(others)
        shell(*page("Replace a lost volume"))
        assert shell(others) == before
    assert shell("kubectl get pods -o 'jsonpath={..spec.containers[*].image}'").count(":later-") == 4

    revision = json.loads(driftless("put last write --json"))["revision"]
    check, functions, restore, start = page("Restore from the backup")
    eventually(lambda: f"revision {revision} " in shell(check))
    # A moment that the backup lacks is noticed before a member is stopped.
    with pytest.raises(Failed):
        shell(functions, "moment=(--revision=999999)", restore)
    writes.check()
    shell(functions, restore, start, *verify)
    writes.check()
    revision = json.loads(driftless("put after restore --json"))["revision"]
    assert revision > 1_000_000_000
    eventually(lambda: f"revision {revision} " in shell(check))

    shell(functions, *page("Undo a restore"), *verify)
    writes.check()
    assert json.loads(driftless("put after undo --json"))["revision"] < 1_000_000_000
