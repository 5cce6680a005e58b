"""Compares the throughput of the Driftless leader and of a Redis master, with redis-benchmark.

Both call fsync before they answer a write. Driftless also waits for a second member. Redis waits for a replica only in
the case with `WAITAOF`. redis-benchmark cannot send two commands in turn, so that case has a client of its own.
"""

import argparse
import csv
import random
import selectors
import shutil
import socket
import subprocess
import time
from pathlib import Path
from statistics import median

from clusters import HOST, Cluster, Driftless, Redis, print_table

REPLICATED = "SET, WAITAOF 1 1 0"
# The command, the requests per pipeline, and the requests per run.
CASES = [
    ("SET", 1, 100_000),
    (REPLICATED, 1, 50_000),
    ("GET", 1, 200_000),
    ("SET", 16, 600_000),
    ("GET", 16, 1_500_000),
]
CLIENTS = 50


def measure_replicated(cluster: Cluster, requests: int) -> float:
    """Writes per second that are on two disks. Driftless needs no second command for that."""
    waits = b"WAITAOF 1 1 0\r\n" if isinstance(cluster, Redis) else b""
    port, selector, began, answered = cluster.settle(), selectors.DefaultSelector(), time.monotonic(), 0

    def send(connection: socket.socket) -> None:
        connection.sendall(b"SET key:%012d xxx\r\n%s" % (random.randrange(100_000), waits))

    for _ in range(CLIENTS):
        connection = socket.create_connection((HOST, port))
        selector.register(connection, selectors.EVENT_READ, (connection, bytearray()))
        send(connection)
    while answered < requests:
        ready = selector.select(timeout=60)
        assert ready, "the server does not answer"
        for key, _ in ready:
            connection, reply = key.data
            reply += connection.recv(100)
            assert reply and b"-" not in reply, reply
            if reply.count(b"\n") == (4 if waits else 1):
                reply.clear()
                answered += 1
                send(connection)
    seconds = time.monotonic() - began
    for key in list(selector.get_map().values()):
        key.data[0].close()
    return requests / seconds


def measure(cluster: Cluster, command: str, pipeline: int, requests: int) -> float:
    """Requests per second. An error reply makes redis-benchmark fail."""
    if command == REPLICATED:
        return measure_replicated(cluster, requests)
    options = f"-h {HOST} -p {cluster.settle()} -t {command} -P {pipeline} -n {requests} -c {CLIENTS} -r 100000 --csv"
    output = subprocess.check_output(["redis-benchmark", *options.split()], text=True, timeout=600)
    return float(next(csv.DictReader(output.splitlines()))["rps"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the path of driftless-redis, an optimised build")
    parser.add_argument("--rounds", type=int, default=3, help="the runs of each case; the table shows their median")
    parser.add_argument("--requests", type=int, help="per run (default: 50,000 to 1,500,000, by case)")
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
