"""Members of etcd or Driftless in any places, and their clients."""

import http.client
import json
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from places import Place

PROBE = ["python3", "-c", Path(__file__).with_name("probe.py").read_text()]
CALL_ERRORS = (OSError, http.client.HTTPException)


@dataclass(frozen=True)
class Server:
    name: str
    program: str
    arguments: Sequence[str]
    client: str


def wait_for(what: str, condition: Callable[[], object], seconds: float = 120) -> None:
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with suppress(*CALL_ERRORS):
            if condition():
                return
        time.sleep(0.02)
    raise RuntimeError(f"waited {seconds} s for {what}")


class Cluster(ExitStack):
    """One member in each place, without data. Member i serves clients at port 2470i. `wrapper` runs the members.

    With the files `tls`.crt and `tls`.key, peers use mutual TLS, and so do the clients at port 2471i.
    """

    def __init__(
        self, server: Server, places: list[Place], *options: str, wrapper: Sequence[str] = (), tls: str = ""
    ) -> None:
        super().__init__()
        self.tls = tls
        self.tls_endpoints = [f"https://{place.address}:2471{i}" for i, place in enumerate(places)]
        self.server, self.places, self.options, self.wrapper = server, places, options, wrapper
        self.clients = [place.install(server.client, "client") for place in places]
        self.endpoints = [f"{place.address}:2470{i}" for i, place in enumerate(places)]
        self.processes = [ExitStack() for _ in places]
        self.pids = [0] * len(places)

    @contextmanager
    def running(self) -> Iterator[Cluster]:
        with self:
            for i, place in enumerate(self.places):
                self.callback(place.run, "rm", "-rf", "--", f"{place.folder}/m{i}", f"{place.folder}/m{i}.log")
                self.enter_context(self.processes[i])
                self.start(i)
            try:
                self.leader()
                yield self
            except RuntimeError as error:
                for i, place in enumerate(self.places):
                    error.add_note(place.run("tail", "-v", "-n3", f"{place.folder}/m{i}.log"))
                raise

    def start(self, i: int) -> None:
        scheme, urls = "https" if self.tls else "http", f"http://{self.endpoints[i]}"
        place, peers = self.places[i], [f"{scheme}://{place.address}:2480{i}" for i, place in enumerate(self.places)]
        files = {"cert": "crt", "key": "key", "trusted-ca": "crt"}
        tls = [f"--{side}{file}-file={self.tls}.{files[file]}" for side in ("", "peer-") for file in files]
        if self.tls:
            urls += f",{self.tls_endpoints[i]}"
        command = [
            *("sh", "-c", 'exec "$@" >>"$0" 2>&1', f"{place.folder}/m{i}.log", *self.wrapper),
            *(place.install(self.server.program, f"server-{self.server.name}"), *self.server.arguments, *self.options),
            *(f"--name=m{i}", f"--data-dir={place.folder}/m{i}", "--quota-backend-bytes=8589934592"),
            *(f"--{option}-client-urls={urls}" for option in ("listen", "advertise")),
            *([*tls, "--client-cert-auth", "--peer-client-cert-auth"] if self.tls else []),
            *(f"--{option}-peer-urls={peers[i]}" for option in ("listen", "initial-advertise")),
            "--initial-cluster=" + ",".join(f"m{i}={peer}" for i, peer in enumerate(peers)),
        ]
        self.pids[i], _ = self.processes[i].enter_context(place.spawn(*command))

    def kill(self, i: int) -> None:
        self.processes[i].close()
        self.pids[i] = 0

    def leader(self) -> int:
        status = [self.clients[0], "status", "--json", "--timeout=1", "--endpoints=" + ",".join(self.endpoints)]
        deadline = time.monotonic() + 30
        while time.monotonic() < deadline:
            report = json.loads(self.places[0].run("sh", "-c", '"$@" 2>/dev/null || true', "sh", *status) or "{}")
            for member in report.get("members", []):
                if member.get("role") == "leader":
                    return self.endpoints.index(member["endpoint"])
            time.sleep(0.1)
        raise RuntimeError("no leader after 30 s")

    def bench(self, workload: str, clients: int, *options: str) -> Any:
        """Runs in the leader's place. The CPU time is that of the members on that machine."""
        i = self.leader()
        place, client = self.places[i], self.clients[i]
        pids = [str(pid) for pid, other in zip(self.pids, self.places, strict=True) if pid and other.ssh == place.ssh]
        # The runs share their keys. Earlier releases always keep them.
        keep = ["--keep-keys"] if "--keep-keys" in place.run(client, "bench", "--help") else []
        command = [client, "bench", workload, "--json", f"--endpoints={self.endpoints[i]}", "--pids=" + ",".join(pids)]
        result = json.loads(
            place.run(*command, f"--clients={clients}", f"--connections={min(clients, 32)}", *keep, *options)
        )
        if result["errors"]:
            print(f"warning: {self.server.name}, {workload}: {result['errors']} requests failed", file=sys.stderr)
        return result

    def load(self, keys: int, value_bytes: int) -> None:
        self.bench(
            "get", 256, "--load", f"--keyspace={keys}", f"--value-size={value_bytes}", "--seconds=1", "--warmup=0.1"
        )

    def limits_us(self) -> tuple[float, float]:
        """The leader's round trip to the nearest follower, and its sync."""
        i, round_trips = self.leader(), []
        for other in self.places[:i] + self.places[i + 1 :]:
            with other.spawn(*PROBE, "echo", other.address) as (_, port):
                round_trips.append(float(self.places[i].run(*PROBE, "round-trip", other.address, port.readline())))
        return min(round_trips), float(
            self.places[i].run(*self.wrapper, *PROBE, "sync", f"{self.places[i].folder}/probe")
        )

    def proc(self, i: int, file: str, field: str) -> int:
        words = self.places[i].run("cat", f"/proc/{self.pids[i]}/{file}").split()
        return int(words[words.index(f"{field}:") + 1])

    def http(self, i: int, path: str, body: object = None, timeout: float = 30) -> str:
        connection = http.client.HTTPConnection(self.endpoints[i], timeout=timeout)
        with self.places[i].entered(), closing(connection):
            connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body))
            response = connection.getresponse()
            if response.status != 200:
                raise OSError(f"{path}: {response.read().decode()}")
            return response.read().decode()

    def status(self, i: int) -> Any:
        return json.loads(self.http(i, "/v3/maintenance/status", {}))

    def metric(self, i: int, *names: str) -> float:
        """The sum of these metrics, with any labels."""
        lines = self.http(i, "/metrics").splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.replace("{", " ").split(" ")[0] in names)

    def lead_from_first(self) -> None:
        def leads() -> bool:
            if (i := self.leader()) != 0:
                self.http(i, "/v3/maintenance/transfer-leadership", {"targetID": self.status(0)["header"]["member_id"]})
            return i == 0

        wait_for("the transfer of leadership", leads)

    @contextmanager
    def puts(self, members: list[int], per_second: int) -> Iterator[list[tuple[float, float]]]:
        """Sends puts to each of these members at a fixed rate. Yields the start and end of those that succeeded."""
        times: list[tuple[float, float]] = []
        stop = threading.Event()

        def put(i: int) -> None:
            with suppress(*CALL_ERRORS):
                start = time.monotonic()
                self.http(i, "/v3/kv/put", {"key": "a2V5", "value": "dmFs" * 85})
                times.append((start, time.monotonic()))

        def send() -> None:
            while not stop.wait(1 / per_second):
                for i in members:
                    threading.Thread(target=put, args=[i], daemon=True).start()

        threading.Thread(target=send, daemon=True).start()
        try:
            yield times
        finally:
            stop.set()
