"""The table of leaders that fall silent. No connection closes, so the others must wait for a timeout."""

import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial

from cluster import CALL_ERRORS, Cluster, Server, wait_for
from figures import Figure, Figures
from places import Network

POWER, CUT, HANG = "the leader loses its power", "the leader is cut off", "the leader hangs"
TRIALS = 3
WRITER_TIMEOUT_SECONDS = 5
PUT = "/v3/kv/put", {"key": "a2V5"}


def measure(server: Server, stack: ExitStack) -> Figures:
    network = Network(stack, is_distant=False)
    cluster = stack.enter_context(Cluster(server, network.places).running())
    for fault in (POWER, CUT, HANG) * TRIALS:
        for i in range(3):
            wait_for("a put", partial(cluster.http, i, *PUT))
        cluster.lead_from_first()
        time.sleep(1.5)

        with cluster.puts([1, 2], 25) as puts, ThreadPoolExecutor() as pool:
            silence(cluster, network, fault)
            begun = time.monotonic()
            writers = pool.map(partial(write_until_acknowledged, cluster), [1, 2])
            waited = max(writers) - begun
            wait_for("a new put", partial(count_begun_after, puts, begun))
        first = min(end for start, end in puts if start > begun) - begun
        yield Figure(fault, first, group="first acknowledged put, s")
        yield Figure(fault, waited, group="wait of a single writer, s")

        network.is_first_cut.value = False
        if fault == POWER:
            cluster.start(0)
        os.kill(cluster.pids[0], signal.SIGCONT)


def count_begun_after(puts: list[tuple[float, float]], begun: float) -> int:
    return sum(start > begun for start, _ in puts)


def silence(cluster: Cluster, network: Network, fault: str) -> None:
    if fault == HANG:
        os.kill(cluster.pids[0], signal.SIGSTOP)
    else:
        network.is_first_cut.value = True
    if fault == POWER:
        cluster.kill(0)


def write_until_acknowledged(cluster: Cluster, i: int) -> float:
    """Sends one put at a time. Returns the time of the first acknowledgement."""
    for _ in range(100):
        with suppress(*CALL_ERRORS):
            cluster.http(i, *PUT, timeout=WRITER_TIMEOUT_SECONDS)
            return time.monotonic()
        time.sleep(0.1)
    raise RuntimeError("a writer's put has failed 100 times")
