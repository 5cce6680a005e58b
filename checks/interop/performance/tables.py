"""The tables of docs/operators/performance.md. `.ci/side-by-side` runs this, and lists the arguments and variables."""

import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Generator
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple

import control_plane
from cluster import Cluster, Server, wait_for
from places import NARROW_BYTES_PER_SECOND, Network, machine, own_device


def positive(name: str, default: int) -> int:
    return parse_positive(name, os.environ.get(name, "").strip() or str(default))


def parse_positive(name: str, text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        sys.exit(f"{name}: {text!r} is not a positive whole number")
    return int(text)


HOSTS = [host for host in os.environ.get("HOSTS", "").split(",") if host]
ETCD = os.environ.get("ETCD") or "etcd"
REPETITIONS = positive("REPETITIONS", 3)
KEYS = positive("KEYS", 100_000)
NODES = sorted(
    parse_positive("NODES", word) for word in (os.environ.get("NODES") or "2500 5000 10000 25000 50000 100000").split()
)
RUN = [f"--keyspace={KEYS}", f"--seconds={os.environ.get('DURATION') or 2}", "--warmup=0.5"]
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


class Figure(NamedTuple):
    """One measurement. `combine` makes a cell of all measurements of a server that have the same label."""

    label: str
    value: float
    limit: float | None = None
    combine: Callable[[list[float]], float] = median


Figures = Generator[Figure, None, None]


def requests(server: Server, stack: ExitStack) -> Figures:
    hosts = [stack.enter_context(machine(ssh)) for ssh in HOSTS] or [stack.enter_context(machine())] * 3
    cluster = stack.enter_context(Cluster(server, hosts).running())
    round_trip, sync = cluster.limits_us()
    cluster.load(KEYS, 256)
    memory = cluster.proc(cluster.leader(), "status", "VmRSS") / 1024
    results = [cluster.bench(work.split(":")[0], int(work.split(":")[1]), *RUN) for work in WORKS.split()]
    for result in sorted(results, key=lambda result: (list(WORKLOADS).index(result["workload"]), result["clients"])):
        work = f"{WORKLOADS[result['workload']]} | {result['clients']}"
        limit = {"put": round_trip + sync, "get": round_trip}.get(result["workload"])
        yield Figure(f"{work} | requests per second", result["operations_per_second"])
        yield Figure(f"{work} | median latency, µs", result["p50_us"], limit)
        yield Figure(
            f"{work} | CPU time{' of the leader' if HOSTS else ''} per request, µs",
            result["server_cpu_us_per_operation"],
        )
    yield Figure("all keys written |  | memory of the leader, MiB", memory)


def slow_disk(server: Server, stack: ExitStack) -> Figures:
    hosts = [stack.enter_context(machine())] * 3
    cluster = stack.enter_context(Cluster(server, hosts, wrapper=SLOW_DISK.split()).running())
    limit = sum(cluster.limits_us()) / 1000
    for clients in (1, 16, 64, 256):
        yield Figure(
            f"put | {clients} | median latency, ms", cluster.bench("put", clients, *RUN)["p50_us"] / 1000, limit
        )


def distant(server: Server, stack: ExitStack) -> Figures:
    network = Network(stack)
    with Cluster(server, network.hosts).running() as cluster:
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
        with Cluster(server, network.hosts, "--snapshot-count=10000").running() as cluster:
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
    cluster = stack.enter_context(Cluster(server, network.hosts).running())
    cluster.lead_from_first()
    limit = sum(cluster.limits_us()) / 1e6
    for _ in range(10):
        term = int(cluster.status(0)["raftTerm"])
        pause = pause_after_loss(cluster, network)
        yield Figure("median pause, s", pause, limit)
        yield Figure("longest pause, s", pause, limit, max)
        yield Figure("trials with a pause of more than 2 s", pause > 2, combine=sum)
        # Every trial starts with three members that work.
        for i in range(3):
            wait_for("a put", partial(cluster.http, i, "/v3/kv/put", {"key": "a2V5"}))
        yield Figure("trials with an election", int(cluster.status(0)["raftTerm"]) > term, combine=sum)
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


def written(server: Server, stack: ExitStack) -> Figures:
    host = stack.enter_context(own_device())
    cluster = stack.enter_context(Cluster(server, [host], "--snapshot-count=10000").running())
    device = os.stat(host.folder).st_dev

    def counters() -> tuple[int, int]:
        host.run("sync", "--file-system", host.folder)
        sectors = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text().split()[6]
        return int(sectors) * 512, cluster.proc(0, "io", "write_bytes")

    def snapshots() -> float:
        # Puts during a snapshot belong to the next cycle, so the load waits for its end.
        wait_for("the end of a snapshot", lambda: not cluster.metric(0, "driftless_snapshot_under_way"))
        return cluster.metric(0, "driftless_snapshots_saved_total", "etcd_snap_fsync_duration_seconds_count")

    def cycle(clients: int) -> int:
        """Overwrites keys until a compaction and a snapshot have ended. Returns the number of puts."""
        run = "--keyspace=1000", "--value-size=1000", "--seconds=1", "--warmup=1ms"
        earlier, puts, compacted = snapshots(), 0, 0
        while snapshots() == earlier or not compacted:
            if puts > 2_000_000:
                raise RuntimeError(f"no snapshot after {puts} puts")
            puts += cluster.bench("put", clients, *run)["operations"]
            if puts >= compacted + 50_000:
                revision, compacted = cluster.status(0)["header"]["revision"], puts
                cluster.http(0, "/v3/kv/compaction", {"revision": revision, "physical": True})
        return puts

    cluster.load(100_000, 10_000)
    # The first cycle ends at a snapshot of the whole store, where the measured one begins.
    cycle(64)
    before, puts, after = counters(), cycle(16), counters()
    yield Figure("bytes per put, at the device", (after[0] - before[0]) / puts, 1000)
    yield Figure("bytes per put, in `/proc/PID/io`", (after[1] - before[1]) / puts, 1000)
    print(f"{puts} puts, with a store of {cluster.status(0)['dbSizeInUse']} bytes", file=sys.stderr)


def takeover(server: Server, stack: ExitStack) -> Figures:
    hosts = [stack.enter_context(machine())] * 3
    # A key with its value takes one page of etcd's database.
    for size, keys in (("100 MB", 24_300), ("1 GB", 243_000)):
        with Cluster(Server("etcd", ETCD, [], server.client), hosts).running() as cluster:
            cluster.load(keys, 4_000)
            print(f"etcd's database has {cluster.status(0)['dbSize']} bytes", file=sys.stderr)
            cluster.server = server
            yield Figure(f"{size} | time until both have acknowledged a put, s", replace_two(cluster))


def replace_two(cluster: Cluster) -> float:
    """Restarts two members, one after the other. Returns the time from the start of the second one."""
    put = partial(cluster.http, path="/v3/kv/put", body={"key": "a2V5"})
    cluster.kill(0)
    cluster.start(0)
    wait_for("the first member", partial(put, 0))
    log = f"{cluster.hosts[0].folder}/m0.log"
    wait_for("its keys", lambda: Path(log).read_text().count("ready to serve client requests") > 1)
    cluster.hosts[0].run("sync")
    cluster.kill(1)
    start = time.monotonic()
    cluster.start(1)
    with cluster.puts([0], 20) as first, cluster.puts([1], 20) as second:
        wait_for("a put at both members", lambda: first and second)
    return max(first[0][1], second[0][1]) - start


def growth(server: Server, stack: ExitStack) -> Figures:
    host = stack.enter_context(machine())
    client = f"{host.folder}/growth"
    host.run("go", "-C", str(Path(__file__).parents[1] / "go"), "build", "-o", client, "./growth")
    for work, smaller in GROWTH.items():
        steps = []
        for size in (smaller, 10 * smaller):
            with Cluster(server, [host]).running() as cluster:
                lines = host.run(client, work, str(size), cluster.endpoints[0], str(cluster.pids[0])).splitlines()
            steps.append([Figure(f"{line.partition(' ')[2]} | {size:,}", float(line.split()[0])) for line in lines])
        for pair in zip(*steps, strict=True):
            yield from pair


def restart(server: Server, stack: ExitStack) -> Figures:
    cluster = stack.enter_context(control_plane.cluster_with_tls(server))
    control_plane.bench(cluster, 100_000, "--seconds=10ms", "--warmup=1ms", "--compaction-interval=0")
    follower = (cluster.leader() + 1) % 3
    get = partial(cluster.http, follower, "/v3/kv/range", {"key": "a2V5"})
    wait_for("the follower", get)
    cluster.hosts[follower].run("sync")
    for _ in range(3):
        cluster.kill(follower)
        start = time.monotonic()
        cluster.start(follower)
        wait_for("a get at the follower", get)
        yield Figure("a killed follower answers a linearizable get again, s", time.monotonic() - start)


class Table(NamedTuple):
    measure: Callable[[Server, ExitStack], Figures]
    heading: str
    needs: str = "true"  # A shell command that fails if the table cannot be measured.
    repetitions: int = REPETITIONS


NAMESPACES = "unshare --net ip tuntap add mode tun"
TABLES = {
    "requests": Table(requests, "work | clients | figure"),
    "slow-disk": Table(slow_disk, "work | clients | figure", f"{SLOW_DISK} true"),
    "distant": Table(distant, "work | figure", NAMESPACES),
    "loss": Table(loss, "figure", NAMESPACES),
    "written": Table(written, "figure", "mkfs.ext4 -V && losetup --find", repetitions=1),
    "takeover": Table(takeover, "etcd's database | figure", repetitions=1),
    "growth": Table(growth, "CPU time, s | N", "go version", repetitions=1),
    "restart": Table(restart, "figure", "openssl version", repetitions=1),
}
NEEDS = {**{name: table.needs for name, table in TABLES.items()}, "kubernetes": "openssl version"}


def cell(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 or isinstance(value, int) else f"{value:.{1 if value >= 1 else 2}f}"


def print_table(name: str, servers: list[Server]) -> None:
    table = TABLES[name]
    rows: dict[str, list[list[Figure]]] = {}
    for repetition in range(table.repetitions):
        for column, server in enumerate(servers):
            print(f"{name}, repetition {repetition + 1}: {server.name}", file=sys.stderr)
            with ExitStack() as stack, closing(table.measure(server, stack)) as figures:
                for figure in figures:
                    rows.setdefault(figure.label, [[] for _ in servers])[column].append(figure)
    print(f"\n{name}:\n\n| {table.heading} |", *(f"{s.name} |" for s in servers), f"{servers[1].name} ÷ etcd | limit |")
    print(
        "|"
        + "".join("--:|" if word in ("clients", "N") else "---|" for word in table.heading.split(" | "))
        + "--:|" * (len(servers) + 2)
    )
    for label, columns in rows.items():
        values = [figures[0].combine([figure.value for figure in figures]) for figures in columns]
        limits = [figure.limit for figures in columns for figure in figures if figure.limit]
        cells = [
            *map(cell, values),
            f"{values[1] / values[0]:.2f}" if columns[0][0].combine is not sum and values[0] else "",
            cell(median(limits)) if limits else "",
        ]
        print(f"| {label} | {' | '.join(cells)} |", flush=True)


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
    has_skipped = False
    for name in chosen or NEEDS:
        failed, output = subprocess.getstatusoutput(NEEDS[name])
        if HOSTS and name != "requests":
            failed, output = True, "it does not run on HOSTS"
        elif name in ("distant", "loss", "written") and os.geteuid() != 0:
            failed, output = True, "it needs root"
        if failed:
            print(f"SKIPPED: {name}: {output}", file=sys.stderr)
            has_skipped = True
        elif name == "kubernetes":
            control_plane.print_table(servers, NODES, positive("WINDOW", 120), os.environ.get("CHART", ""))
        else:
            print_table(name, servers)
    sys.exit(1 if chosen and has_skipped else 0)


if __name__ == "__main__":
    try:
        main()
    except (RuntimeError, subprocess.CalledProcessError) as error:
        sys.exit("\n".join([str(error), *getattr(error, "__notes__", [])]))
