"""The work of a cluster: nodes with leases, Deployments, and writers that remember what was acknowledged."""

import contextlib
import datetime
import itertools
import json
import os
import re
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from plane import EVENT_TTL, FAILURES, Api, b64, until

APPS = "/apis/apps/v1/namespaces/load/deployments"
CORE = "/api/v1/namespaces/load"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/{}/leases"
WIDGETS = "/apis/example.test/v1/namespaces/load/widgets"
REPLICAS = 100


def now(form: str = "%Y-%m-%dT%H:%M:%S.%fZ") -> str:
    return datetime.datetime.now(datetime.UTC).strftime(form)


def version(item: Any) -> int:
    return int(item["metadata"]["resourceVersion"])


class Load:
    def __init__(self, api: Api, nodes: int) -> None:
        self.api, self.nodes = api, [f"node-{n}" for n in range(nodes)]
        self.pool = ThreadPoolExecutor(6)
        self.stopped = threading.Event()  # ends the writers
        self.closed = threading.Event()  # also ends the nodes and the informers
        self.writers: list[threading.Thread] = []
        self.acknowledged: dict[str, tuple[int, object]] = {}  # path: (resource version, content)
        self.increments: Counter[str] = Counter()
        self.errors: Counter[str] = Counter()
        self.lists: Counter[str] = Counter()
        self.write_times: list[float] = []
        self.event_lifetimes: list[float] = []
        self.watched_widgets: list[int] = []
        self.stale: list[str] = []
        self.crashes: list[str] = []

    def prepare(self) -> None:
        api = self.api
        api.must("POST", "/api/v1/namespaces", {"metadata": {"name": "load"}})
        api.must("POST", f"{CORE}/configmaps", {"metadata": {"name": "counter"}, "data": {"n": "0"}})
        schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
        spec = {
            "group": "example.test",
            "scope": "Namespaced",
            "names": {"plural": "widgets", "kind": "Widget"},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
        }
        definition = {"metadata": {"name": "widgets.example.test"}, "spec": spec}
        api.must("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
        list(self.pool.map(self.register, self.nodes))
        until(60, "the custom resource is served", lambda: api.call("GET", WIDGETS)[0] == 200)
        until(90, "the controllers work", lambda: api.call("GET", f"{CORE}/serviceaccounts/default")[0] == 200)

    def start_nodes(self) -> None:
        self.background(self.inform, f"{CORE}/pods", self.kubelet)
        for n in range(min(16, len(self.nodes))):
            self.background(self.renew, self.nodes[n::16])

    def start_writers(self, deployments: list[str]) -> None:
        self.background(self.inform, WIDGETS, lambda _, item: self.watched_widgets.append(version(item)))
        until(30, "the informer has listed", lambda: self.lists[WIDGETS])
        self.writers = [self.background(work) for work in (self.create, self.count, self.count, self.expire)]
        self.writers.append(self.background(self.roll, deployments))

    def stop_writers(self) -> None:
        self.stopped.set()
        for thread in self.writers:
            thread.join()

    def background(self, work: Callable[..., None], *arguments: object) -> threading.Thread:
        def guarded() -> None:
            try:
                work(*arguments)
            except Exception as error:
                self.crashes.append(repr(error))

        thread = threading.Thread(target=guarded, daemon=True)
        thread.start()
        return thread

    def attempt(self, method: str, path: str, body: object = None) -> Any:
        """Returns the answer, or counts the failure and returns None."""
        status, answer = self.api.call(method, path, body)
        if 200 <= status < 300:
            return answer
        message = answer.get("message", "") if isinstance(answer, dict) else answer
        self.errors[f"{status} {re.sub(r'[0-9]+', 'N', message)[:150]}"] += 1
        return None

    def register(self, name: str) -> None:
        size = {"cpu": "32", "memory": "128Gi", "pods": "110"}
        ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": now("%Y-%m-%dT%H:%M:%SZ")}
        status = {"capacity": size, "allocatable": size, "conditions": [ready]}
        self.api.must("POST", "/api/v1/nodes", {"metadata": {"name": name}, "status": status})
        spec = {"holderIdentity": name, "leaseDurationSeconds": 40, "renewTime": now()}
        self.api.must("POST", LEASES.format("kube-node-lease"), {"metadata": {"name": name}, "spec": spec})

    def renew(self, names: list[str]) -> None:
        due = time.monotonic()
        for name in itertools.cycle(names):
            due = max(due + 10 / len(names), time.monotonic() - 1)
            if self.closed.wait(due - time.monotonic()):
                return
            self.attempt("PATCH", f"{LEASES.format('kube-node-lease')}/{name}", {"spec": {"renewTime": now()}})

    def inform(self, path: str, handle: Callable[[str, Any], None]) -> None:
        """Lists, and then watches from the last resource version. Lists again only if the API server requires it."""
        last = None
        while not self.closed.wait(0.3):
            if last is None:
                if not (listed := self.attempt("GET", path)):
                    continue
                self.lists[path] += 1
                last = version(listed)
                for item in listed["items"]:
                    handle("LISTED", item)
            with contextlib.suppress(*FAILURES, ValueError), contextlib.closing(self.api.connect(600)) as connection:
                connection.request("GET", f"{path}?watch=1&allowWatchBookmarks=1&resourceVersion={last}")
                response = connection.getresponse()
                if response.status != 200:
                    continue
                for event in map(json.loads, response):
                    if event["type"] == "ERROR":
                        last = None
                        break
                    last = version(event["object"])
                    if event["type"] != "BOOKMARK":
                        handle(event["type"], event["object"])

    def kubelet(self, kind: str, pod: Any) -> None:
        path = f"{CORE}/pods/{pod['metadata']['name']}"
        if kind == "DELETED" or "nodeName" not in pod["spec"]:
            return
        if "deletionTimestamp" in pod["metadata"]:
            self.pool.submit(self.api.must, "DELETE", f"{path}?gracePeriodSeconds=0")
        elif pod["status"]["phase"] == "Pending":
            ready = {"type": "Ready", "status": "True", "lastTransitionTime": now("%Y-%m-%dT%H:%M:%SZ")}
            status = {"phase": "Running", "conditions": [ready]}
            self.pool.submit(self.api.must, "PATCH", f"{path}/status", {"status": status})

    def create(self) -> None:
        """Creates secrets and custom resources."""
        number = 0
        while not self.stopped.wait(0.1):
            number += 1
            name, data = f"item-{number}", {"value": b64(os.urandom(500).hex())}
            widget = {"apiVersion": "example.test/v1", "kind": "Widget"}
            path, kind = (f"{CORE}/secrets", {}) if number % 2 else (WIDGETS, widget)
            if made := self.attempt("POST", path, {**kind, "metadata": {"name": name}, "data": data}):
                self.write_times.append(time.monotonic())
                self.acknowledged[f"{path}/{name}"] = (version(made), data)
                if number % 10 < 2:  # the API server's cache answers this, after it has asked the store for progress
                    listed = self.attempt("GET", f"{path}?fieldSelector=metadata.name={name}")
                    if listed and not listed["items"]:
                        self.stale.append(name)

    def count(self) -> None:
        """Increments a number by compare and swap, in a race with another thread."""
        path = f"{CORE}/configmaps/counter"
        while not self.stopped.wait(0.3):
            if counter := self.attempt("GET", path):
                counter["data"]["n"] = str(int(counter["data"]["n"]) + 1)
                status, _ = self.api.call("PUT", path, counter)
                self.increments[{200: "done", 409: "conflict"}.get(status, "unknown")] += 1

    def expire(self) -> None:
        """Creates one event after the other, and measures when each ends with its lease."""
        path = f"{CORE}/events/brief"
        while not self.stopped.is_set():
            began = time.monotonic()
            event = {"metadata": {"name": "brief"}, "involvedObject": {"namespace": "load"}}
            self.api.must("POST", f"{CORE}/events", event)
            until(6 * EVENT_TTL, "an event ends", lambda: self.api.call("GET", path)[0] == 404, 0.5)
            self.event_lifetimes.append(time.monotonic() - began)

    def deploy(self, name: str) -> None:
        labels = {"app": name}
        template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "app", "image": "app:1"}]}}
        spec = {"replicas": REPLICAS, "selector": {"matchLabels": labels}, "template": template}
        self.api.must("POST", APPS, {"metadata": {"name": name}, "spec": spec})
        self.settle()

    def roll(self, deployments: list[str]) -> None:
        for name in itertools.cycle(deployments):
            if self.stopped.wait(5):
                return
            template = {"metadata": {"annotations": {"at": now()}}}
            self.api.must("PATCH", f"{APPS}/{name}", {"spec": {"template": template}})
            self.settle()

    def settle(self) -> None:
        def done(item: Any) -> bool:
            status = item["status"]
            counts = {status.get(field) for field in ("replicas", "readyReplicas", "updatedReplicas")}
            return status.get("observedGeneration") == item["metadata"]["generation"] and counts == {REPLICAS}

        until(120, "all Deployments are ready", lambda: all(map(done, self.items(APPS))), 0.5)

    def items(self, path: str) -> Iterator[Any]:
        """Reads a list in pages."""
        token = ""
        while True:
            page = self.api.must("GET", f"{path}?limit=200&continue={token}")
            yield from page["items"]
            if not (token := page["metadata"].get("continue")):
                return

    def missing(self, written: dict[str, tuple[int, object]]) -> list[str]:
        """Those of the objects that are gone or differ."""
        found = {
            f"{path}/{item['metadata']['name']}": (version(item), item.get("data"))
            for path in (f"{CORE}/secrets", WIDGETS)
            for item in self.items(path)
        }
        return [path for path in written if found.get(path) != written[path]]

    def longest_pause(self, since: float) -> float:
        """Waits for a write, and returns the longest time without one."""
        end = time.monotonic()
        until(90, "writes work again", lambda: self.write_times[-1] > end)
        times = [since, *(moment for moment in self.write_times if moment > since)]
        return max(later - earlier for earlier, later in itertools.pairwise(times))
