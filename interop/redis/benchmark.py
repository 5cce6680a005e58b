"""Compares the throughput of the Driftless leader and of a Redis master, with redis-benchmark.

Both call fsync before they answer a write. Driftless also waits for a second member; Redis does not wait for a replica.
"""

import argparse
import csv
import shutil
import subprocess
from pathlib import Path
from statistics import median

from clusters import HOST, Cluster, Driftless, Redis, print_table

# The command, the requests per pipeline, and the requests per run.
CASES = [("SET", 1, 100_000), ("GET", 1, 200_000), ("SET", 16, 600_000), ("GET", 16, 1_500_000)]


def measure(cluster: Cluster, command: str, pipeline: int, requests: int) -> float:
    """Requests per second. An error reply makes redis-benchmark fail."""
    options = f"-h {HOST} -p {cluster.settle()} -t {command} -P {pipeline} -n {requests} -c 50 -r 100000 --csv"
    output = subprocess.check_output(["redis-benchmark", *options.split()], text=True, timeout=600)
    return float(next(csv.DictReader(output.splitlines()))["rps"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the path of driftless-redis, an optimised build")
    parser.add_argument("--rounds", type=int, default=3, help="the runs of each case; the table shows their median")
    parser.add_argument("--requests", type=int, help="per run (default: 100,000 to 1,500,000, by case)")
    arguments = parser.parse_args()
    if arguments.rounds < 1 or (arguments.requests is not None and arguments.requests < 1):
        parser.error("--rounds and --requests must be positive")
    if not shutil.which("redis-server") or not shutil.which("redis-benchmark"):
        parser.error("redis-server and redis-benchmark must be in PATH")

    rows = []
    with Driftless(arguments.program) as driftless, Redis(with_sentinels=False) as redis:
        for command, pipeline, requests in CASES:
            rates: dict[Cluster, list[float]] = {driftless: [], redis: []}
            for _ in range(arguments.rounds):
                for cluster, found in rates.items():
                    found.append(measure(cluster, command, pipeline, arguments.requests or requests))
            ours, theirs = median(rates[driftless]), median(rates[redis])
            rows.append([command, pipeline, round(ours), round(theirs), f"{ours / theirs:.2f}"])
    print_table(["Command", "Pipeline", "Driftless, requests/s", "Redis, requests/s", "Ratio"], rows)


if __name__ == "__main__":
    main()
