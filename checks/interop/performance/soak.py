"""Checks that memory, files and descriptors level off while clients, watches, leases and leaders come and go.

    soak.py DRIFTLESS CHURN [MINUTES]

DRIFTLESS is the server's program, and CHURN is the example `churn` of the library. The default is 120 minutes. Three
members of each run with a constant amount of data. docs/benchmarks/methods.md has the method.
"""

import base64
import http.client
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from pathlib import Path

import control_plane
from cluster import CALL_ERRORS, Cluster, Server, wait_for
from markdown import cell, head, row

ROUND_SECONDS, SUSPENSION_SECONDS = 20, 3
KEYS, NODES, LEASES, WATCHES = 10_000, 500, 20, 20
# The third member restarts after so many rounds. The other two are measured, and never restart.
RESTART_ROUNDS, MEASURED = 10, (0, 1)
# The run is reported in so many periods. Sessions last an hour, so only the last quarter is judged.
PERIODS, GROWTH_MAX = 8, 1.05

# The figures of a member, by the names of their rows.
Sample = dict[str, float]


class TypedCluster(ExitStack):
    def __init__(self, program: str, cluster: Cluster) -> None:
        super().__init__()
        self.program, self.place = program, cluster.places[0]
        self.addresses = [f"127.0.0.1:2472{i}" for i in range(3)]
        self.processes = [self.enter_context(ExitStack()) for _ in range(3)]
        self.pids = [0] * 3

    def restart(self, i: int) -> None:
        self.processes[i].close()
        peers = ",".join(f"127.0.0.1:2482{i}" for i in range(3))
        command = self.program, "member", str(i + 1), f"{self.place.folder}/t{i}", peers, self.addresses[i]
        self.pids[i], _ = self.processes[i].enter_context(self.place.spawn(*command))


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


@contextmanager
def careless_clients(cluster: Cluster, number: int) -> Iterator[None]:
    """These clients let their leases expire, and close their connections without cancelling their watches."""
    with ExitStack() as stack:
        for index in range(WATCHES):
            connection = stack.enter_context(closing(http.client.HTTPConnection(cluster.endpoints[index % 3])))
            watch = {"key": encoded(f"lock/{number}/"), "range_end": encoded(f"lock/{number}0")}
            with suppress(*CALL_ERRORS):
                connection.request("POST", "/v3/watch", json.dumps({"create_request": watch}))
        for index in range(LEASES):
            with suppress(*CALL_ERRORS):
                lease = json.loads(cluster.http(index % 3, "/v3/lease/grant", {"TTL": 5}))["ID"]
                cluster.http(index % 3, "/v3/kv/put", {"key": encoded(f"lock/{number}/{index}"), "lease": lease})
        yield


def suspend(pids: list[int]) -> None:
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    time.sleep(SUSPENSION_SECONDS)
    for pid in pids:
        os.kill(pid, signal.SIGCONT)


def run_round(cluster: Cluster, typed: TypedCluster, number: int) -> tuple[int, int]:
    """Returns the number of the server's writes, and of the typed clients that have finished."""
    options = f"--seconds={ROUND_SECONDS}", "--warmup=1ms", "--compaction-interval=0"
    start = partial(subprocess.Popen, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    with (
        start(control_plane.command(cluster, NODES, *options)) as workload,
        start([typed.program, "clients", ",".join(typed.addresses), str(ROUND_SECONDS)]) as clients,
        careless_clients(cluster, number),
    ):
        time.sleep(ROUND_SECONDS / 2)
        suspend([cluster.pids[number % 3], typed.pids[number % 3]])
        report, finished = workload.communicate()[0], clients.communicate()[0]

    if not report or not int(finished or 0):
        raise RuntimeError(f"the clients of round {number} were not served")
    revision = cluster.status(0)["header"]["revision"]
    with suppress(*CALL_ERRORS):
        cluster.http(0, "/v3/kv/compaction", {"revision": revision})
    return json.loads(report)["writes"]["operations"], int(finished)


def measure(name: str, pid: int, directory: str) -> Sample:
    words = Path(f"/proc/{pid}/status").read_text().split()
    sizes = []
    for path in Path(directory).rglob("*"):
        with suppress(FileNotFoundError):
            sizes.append(path.stat().st_blocks * 512)
    return {
        f"{name}: memory, MiB": int(words[words.index("RssAnon:") + 1]) / 1024,
        f"{name}: disk, MB": sum(sizes) / 1e6,
        f"{name}: files": len(sizes),
        f"{name}: descriptors": len(os.listdir(f"/proc/{pid}/fd")),
        f"{name}: threads": int(words[words.index("Threads:") + 1]),
    }


def soak(cluster: Cluster, typed: TypedCluster, minutes: float) -> list[list[Sample]]:
    """Returns the samples of each period. They are taken between two rounds."""
    periods: list[list[Sample]] = [[] for _ in range(PERIODS)]
    begun, folder, number = time.monotonic(), typed.place.folder, 0
    while (minute := (time.monotonic() - begun) / 60) < minutes:
        writes, clients = run_round(cluster, typed, number)
        number += 1
        if number % RESTART_ROUNDS == 0:
            typed.restart(2)
            cluster.kill(2)
            cluster.start(2)
            wait_for("the third member", partial(cluster.http, 2, "/v3/kv/range", {"key": "a2V5"}))

        for i in MEASURED:
            sample = measure("server", cluster.pids[i], f"{folder}/m{i}")
            sample |= measure("typed", typed.pids[i], f"{folder}/t{i}")
            periods[int(minute / minutes * PERIODS)].append(sample)
            figures = " ".join(cell(value) for value in sample.values())
            print(f"minute {minute:.1f}, {writes} writes, {clients} clients, member {i}: {figures}", file=sys.stderr)
    return periods


def report(periods: list[list[Sample]], minutes: float) -> list[str]:
    """Prints the largest figures of each period. Returns those that still grow in the last quarter of the run."""
    print(head(["figure", *(f"{minutes * (period + 1) / PERIODS:g} min" for period in range(PERIODS))]))
    growing = []
    for name in periods[0][0]:
        largest = [max(sample[name] for sample in period) for period in periods]
        print(row([name, *map(cell, largest)]))
        if max(largest[PERIODS * 3 // 4 :]) > GROWTH_MAX * max(largest[: PERIODS * 3 // 4]):
            growing.append(name)
    return growing


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    if len(sys.argv) not in (3, 4):
        sys.exit(__doc__)
    program, churn, text = [*sys.argv[1:], "120"][:3]
    if not text.isdecimal() or int(text) < PERIODS:
        sys.exit(f"MINUTES must be a whole number of at least {PERIODS}, but is {text!r}")

    server = Server("Driftless", program, ["serve"], program)
    with control_plane.cluster_with_tls(server) as cluster, TypedCluster(churn, cluster) as typed:
        for i in range(3):
            typed.restart(i)
        cluster.load(KEYS, 1_000)
        periods = soak(cluster, typed, int(text))
    if growing := report(periods, int(text)):
        sys.exit(f"These figures still grow: {'; '.join(growing)}")


if __name__ == "__main__":
    main()
