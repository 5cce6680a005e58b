"""Checks that the README's first table and its chart have the figures of docs/benchmarks/results.md.

With `--write`, regenerates both from that page.
"""

import argparse
import re
import sys
from collections.abc import Callable
from pathlib import Path

import chart
import markdown
from sizes import LATENCIES, LATENCY_MAX_MS, Row, holds, largest, nodes_of

ROOT = Path(__file__).resolve().parents[3]
PAGE, README, CHART = "docs/benchmarks/results.md", "README.md", "docs/images/kubernetes.svg"


def row(label: str, best: Callable[[list[float]], float], figure: Callable[[str], float], unit: str = "") -> str:
    """The better figure is bold. The last cell has Driftless ÷ etcd."""
    values = [figure("etcd"), figure("Driftless")]
    cells = [f"{value:,.0f}{unit}" for value in values]
    if cells[0] != cells[1]:
        cells[values.index(best(values))] = f"**{best(values):,.0f}{unit}**"
    ratio = markdown.cell(values[1] / values[0]) if values[0] else ""
    return markdown.row([label, *cells, ratio]) + "\n"


def compared_sizes(sizes: list[Row]) -> tuple[int, int]:
    """The smallest size that etcd misses, and the largest that Driftless holds. Coarse sizes then favour etcd."""
    missed = [nodes_of(it) for it in sizes if it["server"] == "etcd" and not holds(it)]
    if not missed:
        raise LookupError("the Kubernetes workload has no size at which etcd misses the bound")
    return min(missed), largest(sizes, "Driftless", holds)


def rows(page: str) -> list[str]:
    missed, held = compared_sizes(markdown.find_table(page, LATENCIES[0]))
    failovers = {(it["server"], nodes_of(it)): it for it in markdown.find_table(page, "slowest event, ms")}
    our_tool = markdown.find_table(page, "CPU time per request, µs: etcd")
    etcd_tool = markdown.find_table(page, "99%, ms: etcd")
    nodes = min(nodes for _, nodes in failovers)

    def pause(server: str) -> float:
        return markdown.numbers(failovers[server, nodes]["longest pause, ms"])[0]

    def rate(table: list[dict[str, str]], work: str) -> Callable[[str], float]:
        requests = {(it["work"], it["clients"]): it for it in table}
        return lambda server: markdown.numbers(requests[work, "256"][f"requests per second: {server}"])[0]

    def memory(server: str) -> float:
        found = re.search(rf"With all keys written, .*?([\d,.]+) MiB (of memory )?with {server}", page)
        if not found:
            raise LookupError(f"there is no line 'With all keys written, … MiB with {server}'")
        return markdown.numbers(found[1])[0]

    within = f"nodes of our generated Kubernetes workload, with 99% of writes and events under {LATENCY_MAX_MS} ms"
    puts = "puts per second, 256 clients"
    gets = "linearizable gets per second, 256 clients"
    return [
        row(f"{puts}: etcd's benchmark tool", max, rate(etcd_tool, "put")),
        row(f"{puts}: our generator", max, rate(our_tool, "put")),
        row(f"{gets}: etcd's benchmark tool", max, rate(etcd_tool, "linearizable range of one key")),
        row(f"{gets}: our generator", max, rate(our_tool, "linearizable get")),
        markdown.row([within, f"under {missed:,}", f"**{held:,}**", markdown.cell(held / missed)]) + "\n",
        row(f"pause of writes after the leader is killed, {nodes:,} nodes", min, pause, " ms"),
        row("memory of the leader, 100,000 keys", min, memory, " MiB"),
    ]


def generate(page: str, readme: str) -> dict[str, str]:
    sizes = markdown.find_table(page, LATENCIES[0])
    missed, held = compared_sizes(sizes)
    description = (
        f"The latency of a generated Kubernetes workload exceeds {LATENCY_MAX_MS} ms at {missed:,} nodes with etcd, "
        f"and is below that at {held:,} with Driftless"
    )
    for pattern, text in (
        (r"(\| Driftless \| ratio \|\n\|---\|--:\|--:\|--:\|\n)(?:\|.*\n)+", "".join(rows(page))),
        (rf'(<img src="{CHART}"[^>]* alt=")[^"]*', description),
    ):
        readme, count = re.subn(pattern, rf"\g<1>{text}", readme, count=1)
        if not count:
            sys.exit(f"{README}: nothing matches {pattern}")
    return {README: readme, CHART: chart.draw(sizes)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--write", action="store_true")
    should_write = parser.parse_args().write
    try:
        files = generate((ROOT / PAGE).read_text(), (ROOT / README).read_text())
    except KeyError as error:
        sys.exit(f"{PAGE}: a table lacks the row or column {error}")
    except LookupError as error:
        sys.exit(f"{PAGE}: {error}")
    stale = [name for name, text in files.items() if (ROOT / name).read_text() != text]
    if stale and not should_write:
        sys.exit(f"{' and '.join(stale)}: the figures differ from {PAGE}; run `python3 -B {sys.argv[0]} --write`")
    for name in stale:
        (ROOT / name).write_text(files[name])


if __name__ == "__main__":
    main()
