"""The table `etcd-benchmark`: etcd's own tool `benchmark`, which checks/interop/etcd-benchmark pins."""

import re
import subprocess
from contextlib import ExitStack
from pathlib import Path

from cluster import Cluster, Server
from figures import Figure, Figures
from places import machine

# Builds the tool into Go's cache, and prints its path.
BUILD = ["go", "-C", str(Path(__file__).parents[1] / "etcd-benchmark"), "tool", "-n", "benchmark"]
WRITES = "--key-space-size=100000 --val-size=256"
# Reads come first, so that all servers have the same 100 keys for them. The tool reads the same keys in each request.
WORKS = [
    ("linearizable range of one key", 1, "range bench/0000000000"),
    ("linearizable range of one key", 256, "range bench/0000000000"),
    ("linearizable range of 100 keys", 16, "range bench/ --prefix"),
    ("put", 1, f"put {WRITES}"),
    ("put", 256, f"put {WRITES}"),
    ("transaction of four puts", 256, f"txn-put --txn-ops=4 {WRITES}"),
]
WATCHED_PUTS_PER_SECOND = 100


def measure(seconds: float, server: Server, stack: ExitStack) -> Figures:
    place = stack.enter_context(machine())
    tool = place.run(*BUILD)
    cluster = stack.enter_context(Cluster(server, [place] * 3).running())
    cluster.load(100, 256)

    def run(clients: int, arguments: str) -> str:
        command = [tool, *arguments.split(), "--precise", f"--endpoints={cluster.endpoints[cluster.leader()]}"]
        command += [f"--clients={clients}", f"--conns={min(clients, 32)}"]
        # The tool has no timeouts, and exits with 0 after failed requests.
        result = subprocess.run(["timeout", str(60 + 10 * seconds), *command], capture_output=True, text=True)
        if result.returncode or "Error distribution" in result.stdout:
            raise RuntimeError(f"{server.name}: `benchmark {arguments}` failed:\n{result.stdout}{result.stderr[-500:]}")
        return result.stdout

    for work, clients, arguments in WORKS:
        # The tool takes a number of requests instead of a time. A short run finds the rate, and is the warm-up.
        total = round(seconds * rate(run(clients, f"{arguments} --total={500 + 20 * clients}")))
        report = run(clients, f"{arguments} --total={total}")
        yield Figure(f"{work} | {clients}", round(rate(report)), group="requests per second")
        yield from latencies(f"{work} | {clients}", report)

    # One client overwrites one key, which has ten watchers on each of ten streams. The first 100 puts are not paced.
    puts = f"--put-rate={WATCHED_PUTS_PER_SECOND} --put-total={round(WATCHED_PUTS_PER_SECOND * (seconds + 1))}"
    report = run(10, f"watch-latency --streams=10 --watchers-per-stream=10 --val-size=256 {puts}")
    of_puts, of_events = report.split("Watch events summary:")
    yield from latencies("put of a key with 100 watchers | 1", of_puts)
    # The tool counts from the response to the put, and an event that arrives earlier as 0.
    yield from latencies("its events, after the response | 100", of_events)


def rate(report: str) -> float:
    return float(report.split("Requests/sec:")[1].split()[0])


def latencies(label: str, report: str) -> Figures:
    # The tool omits the percentiles that are 0.
    seconds = dict(re.findall(r"([\d.]+)% in (\S+) secs", report))
    yield Figure(label, float(seconds.get("50", 0)) * 1000, group="median latency, ms")
    yield Figure(label, float(seconds.get("99", 0)) * 1000, group="99%, ms")
