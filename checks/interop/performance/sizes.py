"""The tables `kubernetes` and `failover`, which have a row for each number of nodes and each server."""

import json
import sys
from collections.abc import Callable, Mapping, Sequence
from statistics import median

import control_plane
import markdown
from cluster import Server
from control_plane import Run

LATENCY_MAX_MS = 100
LATENCIES = "99% of writes, ms", "of events, ms"

# The servers to measure at each number of nodes.
Sizes = Mapping[int, Sequence[Server]]
Column = Callable[[list[float]], str]
Row = dict[str, str]


def whole(combine: Callable[[list[float]], float]) -> Column:
    return lambda values: f"{combine(values):,.0f}"


KUBERNETES: dict[str, Column] = {
    "writes per second": whole(median),
    **dict.fromkeys(LATENCIES, markdown.with_range),
    "of pages, ms": whole(median),
    "errors": whole(sum),
    "compactions": whole(median),
    "snapshots": whole(min),
    "changes of leader": markdown.with_range,
    "CPU time per write, µs": whole(median),
    "in the busiest thread, µs": whole(median),
    "in the generator, µs": whole(median),
    "memory, MiB": whole(median),
}
FAILOVER: dict[str, Column] = dict.fromkeys(
    ("longest pause, ms", "failed writes", "slowest event, ms", "missing events", "wrong answers"), markdown.with_range
)


def window_seconds(nodes: int) -> int:
    """Long enough for three members to save a snapshot in turn, unless the cores are saturated."""
    return max(120, 60 + 60 * nodes // 25_000)


def print_kubernetes(sizes: Sizes, repetitions: int, seconds: int | None) -> None:
    def measure(server: Server, nodes: int) -> Run:
        run = control_plane.steady(server, nodes, seconds or window_seconds(nodes))
        for figure, what in (("compactions", "no compaction"), ("snapshots", "a member without a snapshot")):
            if run.get(figure) == 0:
                print(f"WARNING: {server.name}, {nodes} nodes: the run had {what}; raise WINDOW", file=sys.stderr)
        return run

    rows = print_rows("kubernetes", KUBERNETES, measure, sizes, repetitions)
    print()
    for server in dict.fromkeys(row["server"] for row in rows):
        print(
            f"{server}: the largest size within {LATENCY_MAX_MS} ms by the median is {largest(rows, server, holds):,}",
            f"nodes, and the largest without an error is {largest(rows, server, is_served):,}.",
        )


def print_failover(sizes: Sizes, repetitions: int) -> None:
    print_rows("failover", FAILOVER, control_plane.failover, sizes, repetitions)


def print_rows(
    name: str, columns: dict[str, Column], measure: Callable[[Server, int], Run], sizes: Sizes, repetitions: int
) -> list[Row]:
    """A server gets no larger size after a size with errors."""
    print(f"\n{name}:\n\n{markdown.head(['nodes', 'server', 'runs', *columns])}", flush=True)
    rows: list[Row] = []
    for nodes, servers in sorted(sizes.items()):
        overloaded = {row["server"] for row in rows if not is_served(row)}
        runs: dict[str, list[Run]] = {server.name: [] for server in servers if server.name not in overloaded}
        for repetition in range(1, repetitions + 1):
            for server in servers:
                if server.name in runs:
                    runs[server.name].append(run := measure(server, nodes))
                    figures = json.dumps({key: round(value, 2) for key, value in run.items()}, ensure_ascii=False)
                    print(f"{name}, {nodes} nodes, run {repetition}: {server.name}: {figures}", file=sys.stderr)
        for server_name, own in runs.items():
            rows.append(row := {"nodes": f"{nodes:,}", "server": server_name, "runs": str(len(own))})
            for heading, column in columns.items():
                values = [run[heading] for run in own if heading in run]
                row[heading] = column(values) if values else ""
            print(markdown.row(row.values()), flush=True)
    return rows


def is_served(row: Row) -> bool:
    return row.get("errors", "0") == "0"


def holds(row: Row) -> bool:
    """Judges the printed medians, so that a row of the page gives the same result."""
    return is_served(row) and all(markdown.numbers(row[heading])[0] < LATENCY_MAX_MS for heading in LATENCIES)


def nodes_of(row: Row) -> int:
    return int(markdown.numbers(row["nodes"])[0])


def largest(rows: Sequence[Row], server: str, condition: Callable[[Row], bool]) -> int:
    return max((nodes_of(row) for row in rows if row["server"] == server and condition(row)), default=0)
