"""Plays the kubelets, the volumes and the DNS of a Kubernetes cluster whose pods are never scheduled."""

import base64
import itertools
import json
import ssl
import tempfile
import threading
import time
import urllib.error
import urllib.request
from pathlib import Path

from containers import Image, probe, run_pod
from support import Network

SERVER, TOKEN = "https://127.0.0.1:6443", "token-of-the-test"


class Kubelet(threading.Thread):
    def __init__(self, folder, environment):
        super().__init__()
        self.folder, self.environment = folder, environment
        self.pods, self.images, self.numbers = {}, {}, itertools.count(10)
        self.ended = threading.Event()
        self.tls = ssl.create_default_context(cafile=folder / "api.crt")
        self.hosts = folder / "hosts"
        self.hosts.touch()

    def request(self, path, patch=None):
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/merge-patch+json"}
        body, method = (json.dumps(patch).encode(), "PATCH") if patch else (None, "GET")
        request = urllib.request.Request(f"{SERVER}/api/v1/namespaces/default/{path}", body, headers, method=method)
        with urllib.request.urlopen(request, context=self.tls, timeout=60) as response:
            return json.load(response)

    def run(self):
        try:
            while not self.ended.wait(0.3):
                try:
                    self.synchronize()
                except urllib.error.HTTPError as error:
                    # An object was deleted or changed meanwhile.
                    assert error.code in (404, 409), error.read()
        finally:
            for uid in list(self.pods):
                self.stop_pod(uid)

    def synchronize(self):
        wanted = {pod["metadata"]["uid"]: pod for pod in self.request("pods")["items"]}
        for uid in self.pods.keys() - wanted.keys():
            self.stop_pod(uid)
        for uid, pod in wanted.items():
            if uid not in self.pods:
                self.start_pod(pod)
            self.report(pod)

    def start_pod(self, pod):
        reference = pod["spec"]["containers"][0]["image"]
        if reference not in self.images:
            folder = Path(tempfile.mkdtemp(dir=self.folder))
            self.images[reference] = Image.pull(f"docker://{reference}", folder, env=self.environment)
        mounts = {volume["name"]: self.volume(volume) for volume in pod["spec"]["volumes"]}
        network = Network(next(self.numbers))
        container = run_pod(pod, self.images[reference], self.folder, network, {"/etc/hosts": self.hosts, **mounts})
        self.pods[pod["metadata"]["uid"]] = pod, container, network
        # The test's kubectl finds the container of `exec POD` and `exec deployment/NAME` here.
        for name in pod["metadata"]["name"], pod["metadata"]["name"].rsplit("-", 2)[0]:
            (self.folder / f"{name}.container").write_text(" ".join(container.exec_options))
        lines = ["127.0.0.1 localhost"]
        for each, _, network in self.pods.values():
            if subdomain := each["spec"].get("subdomain"):
                service = self.request(f"services/{subdomain}")["spec"]
                assert service["publishNotReadyAddresses"]
                assert service["selector"].items() <= each["metadata"]["labels"].items()
                lines.append(f"{network.address} {each['spec']['hostname']}.{subdomain}")
        self.hosts.write_text("\n".join(lines) + "\n")

    def stop_pod(self, uid):
        _, container, network = self.pods.pop(uid)
        container.stop()
        network.remove()

    def volume(self, volume):
        if claim := volume.get("persistentVolumeClaim"):
            folder = self.folder / self.request(f"persistentvolumeclaims/{claim['claimName']}")["metadata"]["uid"]
            (folder / "lost+found").mkdir(mode=0o700, parents=True, exist_ok=True)
            return folder
        folder = Path(tempfile.mkdtemp(dir=self.folder))
        for name, data in self.request(f"secrets/{volume['secret']['secretName']}")["data"].items():
            (folder / name).write_bytes(base64.b64decode(data))
        return folder

    def report(self, pod):
        _, container, network = self.pods[pod["metadata"]["uid"]]
        code = container.process.poll()
        if code is not None and pod["spec"]["restartPolicy"] == "Always":
            container.start()
        phase = "Running" if code is None or pod["spec"]["restartPolicy"] == "Always" else "Succeeded"
        phase = "Failed" if code and phase == "Succeeded" else phase
        probes = "startupProbe", "livenessProbe", "readinessProbe"
        ready = code is None and all(probe(pod, kind, network) for kind in probes)
        # `minReadySeconds` counts from this time.
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        status = {"phase": phase, "conditions": [{"type": "Ready", "status": str(ready), "lastTransitionTime": now}]}
        known = [it["status"] for it in pod["status"].get("conditions", [])]
        if (pod["status"]["phase"], known) != (phase, [str(ready)]):
            metadata = {"resourceVersion": pod["metadata"]["resourceVersion"]}
            self.request(f"pods/{pod['metadata']['name']}/status", {"metadata": metadata, "status": status})
