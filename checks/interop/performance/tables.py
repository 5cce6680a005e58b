"""The tables of docs/benchmarks/results.md. `.ci/side-by-side` runs this, and lists the arguments and variables."""

import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import NamedTuple

import commands
import control_plane
import etcd_benchmark
import large
import lasting
import silent
import sizes
from cluster import Cluster, Server, wait_for
from figures import Figure, Figures, print_figures
from places import NARROW_BYTES_PER_SECOND, Network, machine


def duration(default: int) -> float:
    text = os.environ.get("DURATION", "").strip() or str(default)
    number = text.removesuffix("s").rstrip()
    if not number.replace(".", "", 1).isdecimal() or not float(number):
        sys.exit(f"DURATION must be a number of seconds above 0, but is {text!r}")
    return float(number)


def positive(name: str, default: int) -> int:
    return parse_positive(name, os.environ.get(name, "").strip() or str(default))


def parse_positive(name: str, text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        sys.exit(f"{name}: {text!r} is not a positive whole number")
    return int(text)


def parse_sizes(name: str, default: str, servers: list[Server]) -> sizes.Sizes:
    """Each word is a number of nodes for all servers, or SERVER:NODES for one."""
    chosen: dict[int, list[str]] = {}
    names = [server.name for server in servers]
    for word in (os.environ.get(name, "").strip() or default).split():
        only, _, nodes = word.rpartition(":")
        if only and only not in names:
            sys.exit(f"{name}: there is no server {only}; choose from: {' '.join(names)}")
        chosen.setdefault(parse_positive(name, nodes), []).extend([only] if only else names)
    return {nodes: [server for server in servers if server.name in chosen[nodes]] for nodes in chosen}


HOSTS = [place for place in os.environ.get("HOSTS", "").split(",") if place]
ETCD = os.environ.get("ETCD") or "etcd"
REPETITIONS = positive("REPETITIONS", 3)
KEYS = positive("KEYS", 100_000)
WINDOW = positive("WINDOW", 0) if os.environ.get("WINDOW", "").strip() else None
RUN = [f"--keyspace={KEYS}", f"--seconds={duration(2)}", "--warmup=0.5"]
# Reads come first, so that all servers have the same data for them.
WORKS = os.environ.get("WORKS") or "get:1 get:64 get:256 get-serializable:256 mixed:256 put:1 put:64 put:256"
WORKLOADS = {
    "put": "put",
    "get": "linearizable get",
    "get-serializable": "serializable get",
    "mixed": "90% gets, 10% puts",
}
# The smaller size of each work of checks/interop/go/growth.
GROWTH = {
    "streams": 10_000,
    "watches": 5_000,
    "resume": 100,
    "pages": 25_000,
    "leases": 5_000,
    "lock": 300,
    "users": 100,
    "connections": 500,
}
SLOW_DISK = (
    "strace -D -f -qq -o /dev/null --seccomp-bpf -e trace=fsync,fdatasync -e inject=fsync,fdatasync:delay_exit=2000"
)


def requests(server: Server, stack: ExitStack) -> Figures:
    places = [stack.enter_context(machine(ssh)) for ssh in HOSTS] or [stack.enter_context(machine())] * 3
    cluster = stack.enter_context(Cluster(server, places).running())
    round_trip, sync = cluster.limits_us()
    cluster.load(KEYS, 256)
    memory = cluster.proc(cluster.leader(), "status", "VmRSS") / 1024
    results = [cluster.bench(work.split(":")[0], int(work.split(":")[1]), *RUN) for work in WORKS.split()]
    for result in sorted(results, key=lambda result: (list(WORKLOADS).index(result["workload"]), result["clients"])):
        work = f"{WORKLOADS[result['workload']]} | {result['clients']}"
        yield Figure(work, result["operations_per_second"], group="requests per second")
        yield Figure(work, result["p50_us"], group="median latency, µs")
        cpu = f"CPU time{' of the leader' if HOSTS else ''} per request, µs"
        yield Figure(work, result["server_cpu_us_per_operation"], group=cpu)
    yield Figure("With all keys written, the memory of the leader is", round(memory), unit="MiB")
    yield Figure("A round trip and a sync, the limit of a put, took", round(round_trip + sync), unit="µs")
    yield Figure("A round trip, the limit of a linearizable get, took", round(round_trip), unit="µs")


def slow_disk(server: Server, stack: ExitStack) -> Figures:
    places = [stack.enter_context(machine())] * 3
    cluster = stack.enter_context(Cluster(server, places, wrapper=SLOW_DISK.split()).running())
    limit = sum(cluster.limits_us()) / 1000
    for clients in (1, 16, 64, 256):
        latency = cluster.bench("put", clients, *RUN)["p50_us"] / 1000
        yield Figure(str(clients), latency, limit, group="median latency of a put, ms")


def distant(server: Server, stack: ExitStack) -> Figures:
    network = Network(stack)
    with Cluster(server, network.places).running() as cluster:
        cluster.lead_from_first()
        limit = sum(cluster.limits_us()) / 1000
        for clients in (1, 16):
            yield Figure(
                f"put, {clients} at once | median latency, ms",
                cluster.bench("put", clients, *RUN)["p50_us"] / 1000,
                limit,
            )
    network.is_narrow.value = True
    # Both servers keep 2,500 entries for a follower, and neither keeps 40,000.
    for way, keys in (("entries", 2_500), ("snapshot", 40_000)):
        with Cluster(server, network.places, "--snapshot-count=10000").running() as cluster:
            yield from catch_up(cluster, way, keys)


def catch_up(cluster: Cluster, way: str, keys: int) -> Figures:
    def is_current() -> bool:
        committed = cluster.metric(0, "etcd_server_proposals_committed_total")
        time.sleep(0.5)
        return cluster.metric(2, "etcd_server_proposals_applied_total") >= committed

    cluster.lead_from_first()
    wait_for("the third member", is_current)
    cluster.kill(2)
    cluster.load(keys, 10_000_000 // keys)
    term, start = int(cluster.status(0)["raftTerm"]), time.monotonic()
    with cluster.puts([0], 50) as puts:
        cluster.start(2)
        wait_for("the third member to catch up", is_current)
    yield Figure(f"catching up by {way} | time, s", time.monotonic() - start, 10_000_000 / NARROW_BYTES_PER_SECOND)
    yield Figure(f"catching up by {way} | slowest put, ms", max(end - start for start, end in puts) * 1000, combine=max)
    yield Figure(f"catching up by {way} | elections", int(cluster.status(0)["raftTerm"]) - term, combine=sum)
    snapshots = cluster.metric(2, "driftless_snapshots_received_total", "etcd_network_snapshot_receive_success")
    if bool(snapshots) != (way == "snapshot"):
        print(f"warning: {cluster.server.name} did not catch up by {way}", file=sys.stderr)


def loss(server: Server, stack: ExitStack) -> Figures:
    network = Network(stack)
    cluster = stack.enter_context(Cluster(server, network.places).running())
    cluster.lead_from_first()
    limit = sum(cluster.limits_us()) / 1e6
    for _ in range(10):
        term = int(cluster.status(0)["raftTerm"])
        pause = pause_after_loss(cluster, network)
        yield Figure("after loss | median pause, s", pause, limit)
        yield Figure("after loss | longest pause, s", pause, limit, max)
        yield Figure(
            f"after loss | trials with a pause of more than 2 s, of {10 * REPETITIONS}", pause > 2, combine=sum
        )
        # Every trial starts with three members that work.
        for i in range(3):
            wait_for("a put", partial(cluster.http, i, "/v3/kv/put", {"key": "a2V5"}))
        has_elected = int(cluster.status(0)["raftTerm"]) > term
        yield Figure(f"after loss | trials with an election, of {10 * REPETITIONS}", has_elected, combine=sum)
        cluster.lead_from_first()


def pause_after_loss(cluster: Cluster, network: Network) -> float:
    with cluster.puts([0, 1, 2], 20) as puts:
        time.sleep(2)
        network.loss.value = 0.5
        time.sleep(1)
        network.loss.value = 0
        healed = time.monotonic()
        wait_for("a put after the loss", lambda: any(start > healed for start, _ in puts))
    return min(end for start, end in puts if start > healed) - healed


def takeover(server: Server, stack: ExitStack) -> Figures:
    places = [stack.enter_context(machine())] * 3
    # A key with its value takes one page of etcd's database.
    for size, keys in (("100 MB", 24_300), ("1 GB", 243_000)):
        with Cluster(Server("etcd", ETCD, [], server.client), places).running() as cluster:
            cluster.load(keys, 4_000)
            print(f"etcd's database has {cluster.status(0)['dbSize']} bytes", file=sys.stderr)
            cluster.server = server
            yield Figure(size, replace_two(cluster), group="pause, s")


def replace_two(cluster: Cluster) -> float:
    """Restarts two members, one after the other. Returns the time from the start of the second one."""
    put = partial(cluster.http, path="/v3/kv/put", body={"key": "a2V5"})
    cluster.kill(0)
    cluster.start(0)
    wait_for("the first member", partial(put, 0))
    log = f"{cluster.places[0].folder}/m0.log"
    wait_for("its keys", lambda: Path(log).read_text().count("ready to serve client requests") > 1)
    cluster.places[0].run("sync")
    cluster.kill(1)
    start = time.monotonic()
    cluster.start(1)
    with cluster.puts([0], 20) as first, cluster.puts([1], 20) as second:
        wait_for("a put at both members", lambda: first and second)
    return max(first[0][1], second[0][1]) - start


def growth(server: Server, stack: ExitStack) -> Figures:
    place = stack.enter_context(machine())
    client = f"{place.folder}/growth"
    place.run("go", "-C", str(Path(__file__).parents[1] / "go"), "build", "-o", client, "./growth")
    for work, smaller in GROWTH.items():
        for group, size in (("at N", smaller), ("at 10 N", 10 * smaller)):
            with Cluster(server, [place]).running() as cluster:
                lines = place.run(client, work, str(size), cluster.endpoints[0], str(cluster.pids[0])).splitlines()
            for seconds, step in (line.split(" ", 1) for line in lines):
                yield Figure(f"{step} | {smaller:,}", float(seconds), group=group)


def watchers(server: Server, stack: ExitStack) -> Figures:
    place = stack.enter_context(machine())
    client = f"{place.folder}/lag"
    place.run("go", "-C", str(Path(__file__).parents[1] / "go"), "build", "-o", client, "./lag")
    for rate in ("200", "2000"):
        with Cluster(server, [place] * 3).running() as cluster:
            leader = cluster.leader()
            result = json.loads(place.run(client, rate, "10", *cluster.endpoints))
        lags = result["lag_seconds"]
        for figure, value in (
            ("accepted puts per second", result["accepted_per_second"]),
            ("failed puts", result["failed_writes"]),
            ("largest lag at the leader, s", lags.pop(leader)),
            ("largest lag at a follower, s", max(lags)),
            ("time to catch up, s", result["catch_up_seconds"]),
        ):
            yield Figure(rate, value, group=figure)


def restart(server: Server, stack: ExitStack) -> Figures:
    cluster = stack.enter_context(control_plane.cluster_with_tls(server))
    options = "--seconds=10ms", "--warmup=1ms", "--compaction-interval=0", "--keep-keys"
    # An overloaded server fails the command after the objects are loaded, but there is a report then.
    if not subprocess.run(control_plane.command(cluster, 100_000, *options), stdout=subprocess.PIPE).stdout:
        raise RuntimeError(f"{server.name}: the objects could not be loaded")
    follower = (cluster.leader() + 1) % 3
    get = partial(cluster.http, follower, "/v3/kv/range", {"key": "a2V5"})
    wait_for("the follower", get)
    cluster.places[follower].run("sync")
    for _ in range(3):
        cluster.kill(follower)
        start = time.monotonic()
        cluster.start(follower)
        wait_for("a get at the follower", get)
        yield Figure("A killed follower answers a linearizable get again after", time.monotonic() - start, unit="s")


class Table(NamedTuple):
    measure: Callable[[Server, ExitStack], Figures]
    heading: str
    needs: str = "true"  # A shell command that fails if the table cannot be measured.
    repetitions: int = REPETITIONS
    ratio: str = "{} ÷ etcd"  # The heading of that column, if the table has it.


NAMESPACES = "unshare --net ip tuntap add mode tun"
TABLES = {
    "requests": Table(requests, "work | clients", ratio="ratio"),
    "etcd-benchmark": Table(
        partial(etcd_benchmark.measure, duration(3)),
        "work | clients",
        "go version",
        ratio="ratio",
    ),
    "slow-disk": Table(slow_disk, "clients", f"{SLOW_DISK} true"),
    "distant": Table(distant, "work | figure", NAMESPACES),
    "loss": Table(loss, "work | figure", NAMESPACES),
    "lasting": Table(lasting.measure, "fault", f"{NAMESPACES} && strace -V", ratio=""),
    "silent": Table(silent.measure, "fault", NAMESPACES, ratio=""),
    "large": Table(
        partial(large.measure, positive("OBJECTS", 333_000)), "figure", "go version && mkfs.ext4 -V && losetup --find"
    ),
    "takeover": Table(takeover, "etcd's database", ratio=""),
    "commands": Table(
        partial(commands.measure, REPETITIONS), "command", "etcdctl version && etcdutl version", repetitions=1, ratio=""
    ),
    "growth": Table(growth, "CPU time, s | N", "go version", repetitions=1, ratio=""),
    "watchers": Table(watchers, "offered puts per second", "go version", ratio=""),
    "restart": Table(restart, "", "openssl version", repetitions=1),
}
NEEDS = {name: table.needs for name, table in TABLES.items()} | dict.fromkeys(
    ("kubernetes", "failover"), "openssl version"
)


def print_table(name: str, servers: list[Server]) -> None:
    table = TABLES[name]
    measured: list[list[Figure]] = [[] for _ in servers]
    for repetition in range(table.repetitions):
        for server, own in zip(servers, measured, strict=True):
            print(f"{name}, repetition {repetition + 1}: {server.name}", file=sys.stderr)
            with ExitStack() as stack, closing(table.measure(server, stack)) as figures:
                for figure in figures:
                    # A later failure must not lose a measurement that took minutes.
                    print(f"    {figure.label} {figure.group}: {figure.value:g}", file=sys.stderr)
                    own.append(figure)
    print(f"\n{name}:\n")
    print_figures(table.heading, table.ratio.format(servers[1].name), [server.name for server in servers], measured)
    sys.stdout.flush()


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    builds = [(argument.split("=")[0], argument.split("=", 1)[-1]) for argument in sys.argv[1:]]
    client = os.environ.get("CLIENT") or builds[0][1]
    servers = [Server("etcd", ETCD, [], client)]
    servers += [Server(name, program, ["serve"], client) for name, program in builds]
    for program in [client, *(server.program for server in servers)]:
        if not shutil.which(program):
            sys.exit(f"there is no program {program}")
    chosen = os.environ.get("TABLES", "").replace(",", " ").split()
    if unknown := set(chosen) - set(NEEDS):
        sys.exit(f"TABLES: there is no table {min(unknown)}; choose from: {' '.join(NEEDS)}")
    for work in WORKS.split():
        workload, _, clients = work.partition(":")
        if workload not in WORKLOADS or not clients.isdecimal():
            sys.exit(f"WORKS: {work!r} is not WORKLOAD:CLIENTS; the workloads are: {' '.join(WORKLOADS)}")
    if HOSTS and (len(HOSTS) != 3 or len(set(HOSTS)) != 3):
        sys.exit(f"HOSTS: {','.join(HOSTS)} are not three different machines")
    nodes = parse_sizes("NODES", "2500 5000 10000 25000 50000 100000", servers)
    failover_nodes = parse_sizes("FAILOVER_NODES", "2500", servers)
    has_skipped = False
    for name in chosen or NEEDS:
        failed, output = subprocess.getstatusoutput(NEEDS[name])
        if HOSTS and name != "requests":
            failed, output = True, "it does not run on HOSTS"
        elif name in ("distant", "loss", "lasting", "silent", "large") and os.geteuid() != 0:
            failed, output = True, "it needs root"
        if failed:
            print(f"SKIPPED: {name}: {output}", file=sys.stderr)
            has_skipped = True
        elif name == "kubernetes":
            sizes.print_kubernetes(nodes, REPETITIONS, WINDOW)
        elif name == "failover":
            sizes.print_failover(failover_nodes, REPETITIONS)
        else:
            print_table(name, servers)
    sys.exit(1 if chosen and has_skipped else 0)


if __name__ == "__main__":
    try:
        main()
    except (RuntimeError, subprocess.CalledProcessError) as error:
        sys.exit("\n".join([str(error), *getattr(error, "__notes__", [])]))
