"""One run of `driftless bench kubernetes` on a new cluster, and what the members show meanwhile."""

import json
import math
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from cluster import CALL_ERRORS, Cluster, Server, wait_for
from places import machine

# Figures by the headings of their columns.
Run = dict[str, float]

WARMUP_SECONDS = 5
LOAD_SECONDS_MAX = 300
# The time that a server gets for its backlog after the measured interval.
BACKLOG_SECONDS_MAX = 30
FAILOVER_SECONDS, KILL_AFTER_SECONDS = 15, 3


def steady(server: Server, nodes: int, seconds: int) -> Run:
    """A run with two compactions. Without a report of the generator, the only figure is one error."""
    options = f"--seconds={seconds}", f"--compaction-interval={seconds / 2}"
    with cluster_with_tls(server) as cluster:
        try:
            with generator(cluster, nodes, *options) as process:
                end = time.monotonic() + seconds
                snapshots_before, leaders_before = snapshots(cluster), leaders_seen(cluster)
                time.sleep(max(0, end - time.monotonic()))
                fewest = min(after - before for after, before in zip(snapshots(cluster), snapshots_before, strict=True))
                memory, leaders = resident_mib(cluster), leaders_seen(cluster)
                report = finish(cluster, process)
        except RuntimeError as error:
            print(f"warning: {server.name}, {nodes} nodes: {error}", file=sys.stderr)
            return {"errors": 1}
    ended_members = len(cluster.pids) - len(memory)
    return {
        "writes per second": report["writes_per_second"],
        "median write, ms": report["writes"]["p50_us"] / 1000,
        "99% of writes, ms": report["writes"]["p99_us"] / 1000,
        "of events, ms": report["events"]["p99_us"] / 1000,
        "of pages, ms": report["pages"]["p99_us"] / 1000,
        "longest pause, ms": report["longest_pause_us"] / 1000,
        "errors": report["errors"] + report["missing_events"] + report["wrong_answers"] + ended_members,
        "failed share": report["failed_writes"] / max(1, report["writes"]["operations"]),
        "compactions": report["compactions"],
        "snapshots": fewest,
        "changes of leader": max((leaders[i] - leaders_before[i] for i in leaders if i in leaders_before), default=0),
        "CPU time per write, µs": report["server_cpu_us_per_write"],
        "in the busiest thread, µs": report["busiest_thread_cpu_us_per_write"],
        "in the generator, µs": report["generator_cpu_us_per_write"],
        "memory, MiB": max(memory, default=0),
    }


def failover(server: Server, nodes: int) -> Run:
    """A run in which the leader gets SIGKILL, and is not restarted."""
    with cluster_with_tls(server) as cluster, generator(cluster, nodes, f"--seconds={FAILOVER_SECONDS}") as process:
        time.sleep(KILL_AFTER_SECONDS)
        cluster.kill(cluster.leader())
        time.sleep(FAILOVER_SECONDS - KILL_AFTER_SECONDS)
        report = finish(cluster, process)
    return {
        "longest pause, ms": report["longest_pause_us"] / 1000,
        "failed writes": report["failed_writes"],
        "slowest event, ms": report["events"]["max_us"] / 1000,
        "missing events": report["missing_events"],
        "wrong answers": report["wrong_answers"],
    }


@contextmanager
def cluster_with_tls(server: Server) -> Iterator[Cluster]:
    """Three members with the options of kubeadm."""
    with machine() as place:
        tls = f"{place.folder}/tls"
        place.run(
            *("sh", "-c", 'openssl "$@" 2>/dev/null', "sh", "req", "-x509", "-newkey", "rsa:2048", "-nodes"),
            *("-subj", "/CN=bench", "-addext", f"subjectAltName=IP:{place.address}"),
            *("-keyout", f"{tls}.key", "-out", f"{tls}.crt"),
        )
        options = "--snapshot-count=10000", "--watch-progress-notify-interval=5s"
        with Cluster(server, [place] * 3, *options, tls=tls).running() as cluster:
            yield cluster


def command(cluster: Cluster, nodes: int, *options: str) -> list[str]:
    return [
        *(cluster.clients[0], "bench", "kubernetes", f"--nodes={nodes}", "--json", *options),
        *(f"--cacert={cluster.tls}.crt", f"--cert={cluster.tls}.crt", f"--key={cluster.tls}.key"),
        *("--endpoints=" + ",".join(cluster.tls_endpoints), "--pids=" + ",".join(map(str, cluster.pids))),
    ]


@contextmanager
def generator(cluster: Cluster, nodes: int, *options: str) -> Iterator[subprocess.Popen[bytes]]:
    """Starts the workload, and yields when its measured interval begins."""
    # The generator first writes a lease and ten pods for each node, in transactions of 100 keys.
    loaded_revision = 1 + math.ceil(nodes / 100) + math.ceil(nodes / 10)

    def is_loaded() -> bool:
        time.sleep(0.1)
        if process.poll() is not None:
            raise RuntimeError("the generator could not load the objects")
        return any(int(cluster.status(i)["header"]["revision"]) >= loaded_revision for i in range(3))

    words = command(cluster, nodes, f"--warmup={WARMUP_SECONDS}", "--keep-keys", *options)
    with subprocess.Popen(words, stdout=subprocess.PIPE) as process:
        try:
            wait_for("the objects to be loaded", is_loaded, LOAD_SECONDS_MAX)
            time.sleep(WARMUP_SECONDS)
            yield process
        finally:
            process.kill()


def finish(cluster: Cluster, process: subprocess.Popen[bytes]) -> Any:
    """Returns the report. The generator also prints one if it fails because events are missing."""
    with suppress(subprocess.TimeoutExpired):
        process.wait(BACKLOG_SECONDS_MAX)
    # The generator waits for as long as a watcher makes progress. This ends the wait, and the backlog counts as errors.
    for i in range(3):
        cluster.kill(i)
    try:
        return json.loads(process.communicate(timeout=BACKLOG_SECONDS_MAX)[0])
    except subprocess.TimeoutExpired, json.JSONDecodeError:
        raise RuntimeError("the generator printed no report") from None


def snapshots(cluster: Cluster) -> list[int]:
    """The number of snapshots that each member has completed, from its server log."""
    logs = (Path(f"{place.folder}/m{i}.log").read_text() for i, place in enumerate(cluster.places))
    return [log.count("saved a snapshot") + log.count("saved snapshot") for log in logs]


def leaders_seen(cluster: Cluster) -> dict[int, float]:
    """The changes of leader, for each member that answers."""
    seen = {}
    for i in range(3):
        with suppress(*CALL_ERRORS):
            seen[i] = cluster.metric(i, "etcd_server_leader_changes_seen_total")
    return seen


def resident_mib(cluster: Cluster) -> list[float]:
    """The memory of each member that still runs."""
    sizes = []
    for i in range(3):
        with suppress(subprocess.CalledProcessError, ValueError):
            sizes.append(cluster.proc(i, "status", "VmRSS") / 1024)
    return sizes
