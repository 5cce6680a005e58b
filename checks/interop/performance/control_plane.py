"""The table `kubernetes`: the workload of a control plane, with more and more nodes, and its chart."""

import json
import math
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from cluster import Cluster, Server
from places import machine

LATENCY_MAX_MS = 100


class Run(NamedTuple):
    server: str
    nodes: int
    report: Any
    snapshots: float
    memory_mib: float

    def p99_ms(self, *kinds: str) -> float:
        return float(max(self.report[kind]["p99_us"] for kind in kinds or ("writes", "events")) / 1000)

    def holds(self) -> bool:
        faults = sum(self.report[field] for field in ("errors", "missing_events", "wrong_answers"))
        return self.p99_ms() < LATENCY_MAX_MS and not faults


@contextmanager
def cluster_with_tls(server: Server) -> Iterator[Cluster]:
    """Three members with the options of kubeadm."""
    with machine() as host:
        tls = f"{host.folder}/tls"
        host.run(
            *("sh", "-c", 'openssl "$@" 2>/dev/null', "sh", "req", "-x509", "-newkey", "rsa:2048", "-nodes"),
            *("-subj", "/CN=bench", "-addext", f"subjectAltName=IP:{host.address}"),
            *("-keyout", f"{tls}.key", "-out", f"{tls}.crt"),
        )
        options = "--snapshot-count=10000", "--watch-progress-notify-interval=5s"
        with Cluster(server, [host] * 3, *options, tls=tls).running() as cluster:
            yield cluster


def bench(cluster: Cluster, nodes: int, *options: str) -> Any:
    """The command also prints a report if it fails because events are missing."""
    command = [
        *(cluster.clients[0], "bench", "kubernetes", f"--nodes={nodes}", "--json", "--keep-keys", *options),
        *(f"--cacert={cluster.tls}.crt", f"--cert={cluster.tls}.crt", f"--key={cluster.tls}.key"),
        *("--endpoints=" + ",".join(cluster.tls_endpoints), "--pids=" + ",".join(map(str, cluster.pids))),
    ]
    output = subprocess.run(command, stdout=subprocess.PIPE, check=False).stdout
    if not output:
        raise RuntimeError(f"{cluster.server.name}: the workload of {nodes} nodes could not run")
    return json.loads(output)


def measure(server: Server, nodes: int, seconds: int) -> Run:
    with cluster_with_tls(server) as cluster:
        report = bench(cluster, nodes, f"--seconds={seconds}", "--warmup=5", f"--compaction-interval={seconds / 2}")
        memory = max(cluster.proc(i, "status", "VmRSS") for i in range(3)) / 1024
        return Run(server.name, nodes, report, snapshots_since(cluster, seconds), memory)


def snapshots_since(cluster: Cluster, seconds: int) -> int:
    """The snapshots that the first member has logged in the last seconds."""
    since = cluster.hosts[0].run("date", "-u", f"--date=-{seconds} seconds", "+%FT%T")
    lines = Path(f"{cluster.hosts[0].folder}/m0.log").read_text().splitlines()
    saved = [line for line in lines if "saved a snapshot" in line or "saved snapshot" in line]
    return sum((json.loads(line)["ts"] if line.startswith("{") else line) >= since for line in saved)


def print_table(servers: Sequence[Server], sizes: Sequence[int], seconds: int, chart: str) -> None:
    """A server gets no larger size after the first one that it does not hold."""
    headings = (
        "nodes | server | writes per second | 99% of writes, ms | of events, ms | of pages, ms | errors | "
        "compactions | snapshots | CPU time per write, µs | in the busiest thread, µs | memory, MiB"
    )
    print(f"\nkubernetes:\n\n| {headings} |\n|--:|---|" + "--:|" * 10)
    runs: list[Run] = []
    for nodes in sizes:
        for server in servers:
            if not all(run.holds() for run in runs if run.server == server.name):
                continue
            print(f"kubernetes, {nodes} nodes: {server.name}", file=sys.stderr)
            runs.append(run := measure(server, nodes, seconds))
            figures = [
                run.report["writes_per_second"],
                *(run.p99_ms(kind) for kind in ("writes", "events", "pages")),
                sum(run.report[field] for field in ("errors", "missing_events", "wrong_answers")),
                *(run.report["compactions"], run.snapshots, run.report["server_cpu_us_per_write"]),
                *(run.report["busiest_thread_cpu_us_per_write"], run.memory_mib),
            ]
            print(f"| {nodes:,} | {server.name} |", *(f"{figure:,.0f} |" for figure in figures), flush=True)
    print()
    for server in servers:
        most = max((run.nodes for run in runs if run.server == server.name and run.holds()), default=0)
        print(f"{server.name}: 99% of writes and events take under {LATENCY_MAX_MS} ms up to {most:,} nodes")
    if chart:
        Path(chart).write_text(draw([(run.server, run.nodes, run.p99_ms()) for run in runs]))


def draw(points: Sequence[tuple[str, int, float]]) -> str:
    """An SVG of the latency by the number of nodes, for each server. Both axes are logarithmic."""
    sizes = sorted({nodes for _, nodes, _ in points})
    decades = max(3, math.ceil(math.log10(max(ms for _, _, ms in points))))

    def x(nodes: float) -> int:
        return round(100 + 400 * math.log(nodes / sizes[0]) / (math.log(sizes[-1] / sizes[0]) or 1))

    def y(ms: float) -> int:
        return round(230 - 180 * math.log10(max(ms, 1)) / decades)

    def text(left: int, top: int, words: str, anchor: str = "middle", colour: str = "#333") -> str:
        return f'<text x="{left}" y="{top}" text-anchor="{anchor}" fill="{colour}">{words}</text>'

    parts = [
        '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 560 280" font-family="sans-serif" font-size="13">',
        '<rect width="560" height="280" fill="#fff"/>',
        text(280, 24, "99th percentile of writes and watch events, generated Kubernetes workload"),
        text(300, 270, "nodes"),
        *(text(x(nodes), 250, f"{nodes:,}") for nodes in sizes),
    ]
    for ms in (10**power for power in range(decades + 1)):
        style = 'stroke="#333" stroke-dasharray="4"' if ms == LATENCY_MAX_MS else 'stroke="#ddd"'
        parts += [f'<path d="M80 {y(ms)}H540" {style}/>', text(74, y(ms) + 4, f"{ms:,} ms", "end")]
    names = dict.fromkeys(server for server, _, _ in points)
    for name, colour in zip(names, ["#b45309", "#1d4ed8", "#15803d", "#7e22ce"], strict=False):
        line = [(x(nodes), y(ms)) for server, nodes, ms in points if server == name]
        path = " ".join(f"{left},{top}" for left, top in line)
        parts.append(f'<polyline points="{path}" fill="none" stroke="{colour}" stroke-width="2"/>')
        parts += [f'<circle cx="{left}" cy="{top}" r="4" fill="{colour}"/>' for left, top in line]
        parts.append(text(line[-1][0] - 8, line[-1][1] - 8, name, "end", colour))
    return "\n".join([*parts, "</svg>", ""])
