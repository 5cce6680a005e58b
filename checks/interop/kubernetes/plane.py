"""A Kubernetes control plane on three "machines", without containers and without a kubelet.

A machine is a network namespace and a folder that kubeadm takes as its root. This module plays the kubelet: it runs
the command of each static pod manifest as kubeadm wrote it, with the machine's folder in front of each path, and asks
the manifest's probes. It must be started in a network namespace that has nothing but `lo`.
"""

import base64
import contextlib
import http.client
import json
import os
import re
import shutil
import signal
import ssl
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

STARTED = time.monotonic()
PATIENCE = int(os.environ.get("PATIENCE", 1))
FAILURES = (OSError, http.client.HTTPException)
CONTROLLERS = ("kube-controller-manager", "kube-scheduler")
EVENT_TTL = 30


def say(text: str) -> None:
    print(f"{time.monotonic() - STARTED:6.1f}  {text}", flush=True)


def until[T](seconds: float, what: str, condition: Callable[[], T | None], pause: float = 0.2) -> T:
    """Returns the first true result of `condition`."""
    end, failure = time.monotonic() + seconds * PATIENCE, ""
    while time.monotonic() < end:
        try:
            if result := condition():
                return result
        except FAILURES as error:
            failure = f" ({error!r})"
        time.sleep(pause)
    raise RuntimeError(f"not within {seconds * PATIENCE} s: {what}{failure}")


def run(*command: object, check: bool = True, stdin: str = "") -> str:
    words = [str(word) for word in command]
    done = subprocess.run(words, input=stdin, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=150)
    if check and done.returncode:
        raise RuntimeError(f"{' '.join(words)}: exit {done.returncode}\n{done.stdout[-3000:]}")
    return done.stdout


def find(pattern: str, text: str) -> str:
    """Returns the first group of the first match, which must exist."""
    return str(re.findall(pattern, text)[0])


def b64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def tls(ca: Path, certificate: Path, key: Path | None = None) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=ca)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.load_cert_chain(certificate, key)
    return context


class Machine:
    def __init__(self, lab: Lab, number: int) -> None:
        self.lab, self.name, self.ip = lab, f"m{number}", f"10.0.0.{number}"
        self.root = lab.folder / self.name
        self.data = self.root / "var/lib/etcd"
        (self.root / "bin").mkdir(parents=True)
        self.pods: dict[str, subprocess.Popen[bytes]] = {}
        holder = lab.spawn("namespaces", "unshare", "--net", "sleep", "infinity").pid
        until(10, "a namespace", lambda: os.readlink(f"/proc/{holder}/ns/net") != os.readlink("/proc/self/ns/net"))
        self.enter = ["nsenter", f"--net=/proc/{holder}/ns/net"]
        run("ip", "link", "add", "name", self.name, "type", "veth", "peer", "name", "eth0", "netns", holder)
        run("ip", "link", "set", "dev", self.name, "master", "br0", "up")
        batch = f"link set lo up\naddress add {self.ip}/24 dev eth0\nlink set eth0 up\n"
        run(*self.enter, "ip", "-batch", "-", stdin=f"{batch}route add default via 10.0.0.254\n")

    def kubeadm(self, words: str) -> list[object]:
        options = ["-v=3", "--rootfs", self.root, "--config", "/kubeadm.yaml"]
        return [*self.enter, self.lab.kube / "kubeadm", *words.split(), *options]

    def manifest(self, pod: str) -> str:
        return (self.root / f"etc/kubernetes/manifests/{pod}.yaml").read_text()

    def install(self, store: Path) -> None:
        """Changes the image: `store` gets the name that the manifest calls."""
        link = self.root / "bin/etcd"
        link.unlink(missing_ok=True)
        link.symlink_to(store)

    def start(self, pod: str, *more: str) -> None:
        lines = find(r"- command:\n((?:    - .*\n)+)", self.manifest(pod)).splitlines()
        program, *options = (re.sub(r"=(/etc/|/var/)", rf"={self.root}\1", line[6:]) for line in lines)
        folder = self.root / "bin" if program == "etcd" else self.lab.kube
        self.pods[pod] = self.lab.spawn(f"{self.name}-{pod}", *self.enter, folder / program, *options, *more)
        threading.Thread(target=self.supervise, args=(pod, self.pods[pod]), daemon=True).start()

    def stop(self, pod: str, how: signal.Signals = signal.SIGTERM) -> None:
        """Waits for the exit, at most for the default grace period of a pod."""
        process = self.pods.pop(pod)
        process.send_signal(how)
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(30)
        process.kill()
        process.wait()

    def supervise(self, pod: str, process: subprocess.Popen[bytes]) -> None:
        """Records an incident where a kubelet would restart the container."""
        probe, failures = "startup", 0
        while True:
            time.sleep(int(self.setting(pod, probe, "periodSeconds")))
            if self.pods.get(pod) is not process:
                return
            if process.poll() is not None:
                self.lab.incidents.append(f"{pod} on {self.name} exited with {process.returncode}")
                return
            probe, failures = ("liveness", 0) if self.probe(pod, probe) else (probe, failures + 1)
            if failures == int(self.setting(pod, probe, "failureThreshold")):
                self.lab.incidents.append(f"{pod} on {self.name} failed its {probe} probe")

    def setting(self, pod: str, probe: str, name: str) -> str:
        return find(rf"{name}: (\S+)", find(rf"    {probe}Probe:\n((?:      .*\n)+)", self.manifest(pod)))

    def probe(self, pod: str = "etcd", probe: str = "readiness") -> bool:
        names = ("scheme", "host", "port", "path", "timeoutSeconds")
        scheme, host, port, path, timeout = (self.setting(pod, probe, name) for name in names)
        if not port.isdigit():
            port = find(r"containerPort: (\d+)", self.manifest(pod))
        curl = ["curl", "-sk", "--noproxy", "*", "-m", timeout, "-o", os.devnull, "-w", "%{http_code}"]
        return run(*self.enter, *curl, f"{scheme}://{host}:{port}{path}", check=False) == "200"

    def await_ready(self, pod: str = "etcd") -> None:
        until(90, f"{pod} on {self.name} is ready", lambda: self.probe(pod), 0.3)

    def store(self, path: str, **request: object) -> Any:
        """Calls this machine's member through its JSON gateway."""
        connection = http.client.HTTPSConnection(self.ip, 2379, timeout=30, context=tls(*self.lab.store_files))
        with contextlib.closing(connection):
            connection.request("POST", f"/v3/{path}", json.dumps(request))
            return json.load(connection.getresponse())


class Api:
    """A client of the API server, with one connection for each thread."""

    def __init__(self, context: ssl.SSLContext) -> None:
        self.context, self.local = context, threading.local()

    def connect(self, timeout: float = 40) -> http.client.HTTPSConnection:
        return http.client.HTTPSConnection("10.0.0.1", 6443, timeout=timeout, context=self.context)

    def call(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        """Returns the status and the answer. The status 0 means that the outcome is unknown."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        connection = self.local.__dict__.pop("connection", None) or self.connect()
        try:
            connection.request(method, path, json.dumps(body) if body else None, {"Content-Type": kind})
            response = connection.getresponse()
            text = response.read().decode()
        except FAILURES as error:
            connection.close()
            return 0, {"message": repr(error)}
        self.local.connection = connection
        return response.status, json.loads(text) if text.startswith("{") else text

    def must(self, method: str, path: str, body: object = None) -> Any:
        for _ in range(60):
            status, answer = self.call(method, path, body)
            if 200 <= status < 300 or (method, status) in (("POST", 409), ("DELETE", 404)):
                return answer
            time.sleep(0.5)
        raise RuntimeError(f"{method} {path}: {status} {answer}")


class Lab:
    """Three members, and on the first machine the other components. The API server knows only the local member."""

    def __init__(self, folder: Path, store: Path) -> None:
        if run("ip", "link", "show", "up"):
            raise RuntimeError("this needs a new network namespace")
        self.folder, self.kube = folder, Path(os.environ["KUBE_BIN"]).resolve()
        self.incidents: list[str] = []
        bridge = "link add name br0 type bridge\naddress add 10.0.0.254/24 dev br0\nlink set br0 up\n"
        run("ip", "-batch", "-", stdin=f"link set lo up\n{bridge}")
        self.machines = [Machine(self, number) for number in (1, 2, 3)]
        self.first = self.machines[0]
        self.pki = self.first.root / "etc/kubernetes/pki"
        client = self.pki / "apiserver-etcd-client"
        self.store_files = (self.pki / "etcd/ca.crt", client.with_suffix(".crt"), client.with_suffix(".key"))
        for machine in self.machines:
            machine.install(store)
        self.init()
        for machine in self.machines[1:]:
            self.join(machine)
        self.start_controllers()

    def spawn(self, log: str, *command: object) -> subprocess.Popen[bytes]:
        with open(self.folder / f"{log}.log", "a") as file:
            return subprocess.Popen([str(word) for word in command], stdin=subprocess.DEVNULL, stdout=file, stderr=file)

    def init(self) -> None:
        """`kubeadm init`, as far as it needs no kubelet."""
        first = self.first
        (first.root / "kubeadm.yaml").write_text(f"""\
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {{advertiseAddress: {first.ip}}}
nodeRegistration: {{name: {first.name}, criSocket: "unix:///none.sock"}}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: {find(r"v[0-9.]+", run(self.kube / "kubeadm", "version", "-o", "short"))}
controlPlaneEndpoint: {first.ip}:6443
""")
        for phase in ("certs all", "kubeconfig all", "etcd local", "control-plane all"):
            run(*first.kubeadm(f"init phase {phase}"))
        admin = (first.root / "etc/kubernetes/super-admin.conf").read_text()
        parts = re.findall(r"client-(?:certificate|key)-data: (\S+)", admin)
        (self.folder / "admin.pem").write_bytes(b"".join(map(base64.b64decode, parts)))
        self.api = Api(tls(self.pki / "ca.crt", self.folder / "admin.pem"))
        first.start("etcd")
        first.await_ready()
        self.start_api()
        for phase in ("upload-config all", "bootstrap-token", "addon kube-proxy"):  # what `kubeadm join` reads
            run(*first.kubeadm(f"init phase {phase}"))
        self.publish(first)

    def publish(self, machine: Machine) -> None:
        """Creates the mirror pod, from which kubeadm learns a member's address."""
        annotations = {
            "kubernetes.io/config.mirror": "x",
            "kubeadm.kubernetes.io/etcd.advertise-client-urls": f"https://{machine.ip}:2379",
        }
        labels = {"component": "etcd", "tier": "control-plane"}
        metadata = {"name": f"etcd-{machine.name}", "labels": labels, "annotations": annotations}
        spec = {"nodeName": machine.name, "containers": [{"name": "etcd", "image": "etcd"}]}
        self.api.must("POST", "/api/v1/namespaces/kube-system/pods", {"metadata": metadata, "spec": spec})

    def join(self, machine: Machine) -> None:
        """The phases of `kubeadm join --control-plane` that add a member: as a learner, which is then promoted."""
        pki = machine.root / "etc/kubernetes/pki"
        (pki / "etcd").mkdir(parents=True)
        for pattern in ("*ca.*", "sa.*", "etcd/ca.*"):
            for file in self.pki.glob(pattern):
                shutil.copy(file, pki / file.relative_to(self.pki))
        shutil.copy(self.pki / "../admin.conf", machine.root / "discovery.conf")
        (machine.root / "kubeadm.yaml").write_text(f"""\
apiVersion: kubeadm.k8s.io/v1beta4
kind: JoinConfiguration
controlPlane: {{localAPIEndpoint: {{advertiseAddress: {machine.ip}}}}}
discovery: {{file: {{kubeConfigPath: /discovery.conf}}}}
nodeRegistration: {{name: {machine.name}, criSocket: "unix:///none.sock"}}
""")
        for phase in ("certs", "kubeconfig"):
            run(*machine.kubeadm(f"join phase control-plane-prepare {phase}"))
        joining = self.spawn(f"{machine.name}-kubeadm", *machine.kubeadm("join phase etcd-join"))
        until(60, "kubeadm writes the manifest", lambda: "status:" in machine.manifest("etcd"))
        machine.start("etcd")
        if joining.wait(90 * PATIENCE):
            raise RuntimeError(f"kubeadm could not add {machine.name}")
        machine.await_ready()
        self.publish(machine)

    def start_api(self) -> None:
        self.first.start("kube-apiserver", "--etcd-compaction-interval=20s", f"--event-ttl={EVENT_TTL}s")
        self.first.await_ready("kube-apiserver")

    def start_controllers(self) -> None:
        """The times are Kubernetes' defaults, multiplied by PATIENCE."""
        times = [f"--leader-elect-lease-duration={15 * PATIENCE}s", f"--leader-elect-renew-deadline={10 * PATIENCE}s"]
        self.first.start("kube-scheduler", *times)
        self.first.start(
            "kube-controller-manager",
            *times,
            f"--node-monitor-grace-period={50 * PATIENCE}s",
            "--kube-api-qps=60",
            f"--flex-volume-plugin-dir={self.first.root}/plugins",
        )

    def leader(self) -> Machine | None:
        for machine in self.machines:
            status = machine.store("maintenance/status")
            if "leader" in status and status["leader"] == status["header"]["member_id"]:
                return machine
        return None
