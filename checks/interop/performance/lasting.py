"""The table of faults that last. Under each of them, the holder of a lease dies, and then the leader."""

import json
import math
import os
import re
import signal
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial

from cluster import Cluster, Server, wait_for
from figures import Figure, Figures
from places import Network

TTL_SECONDS = 10
KILL_AFTER_SECONDS = 3
LIMIT_SECONDS = 60
LOCK = "bG9jaw=="

# A fault begins in a running cluster, and ends with it.
Fault = Callable[[Cluster, Network], None]


def slow_syncs(seconds: float, cluster: Cluster, _: Network) -> None:
    calls = "fsync,fdatasync"
    strace = f"strace -f -qq -o /dev/null -e trace={calls} -e inject={calls}:delay_enter={round(seconds * 1e6)}"
    for place, pid in zip(cluster.places, cluster.pids, strict=True):
        cluster.enter_context(place.spawn(*strace.split(), "-p", str(pid)))


def loss(share: float, _: Cluster, network: Network) -> None:
    network.loss.value = share


def tenth_of_the_time(cluster: Cluster, _: Network) -> None:
    ended = threading.Event()

    def throttle() -> None:
        while not ended.is_set():
            for number, seconds in ((signal.SIGSTOP, 0.09), (signal.SIGCONT, 0.01)):
                for pid in filter(None, cluster.pids):
                    with suppress(ProcessLookupError):
                        os.kill(pid, number)
                time.sleep(seconds)

    thread = threading.Thread(target=throttle)
    thread.start()
    cluster.callback(thread.join)
    cluster.callback(ended.set)


FAULTS: dict[str, Fault] = {
    **{f"syncs take {seconds} s": partial(slow_syncs, seconds) for seconds in (0.3, 0.6, 1.1, 2)},
    **{f"{percent}% of packets are lost": partial(loss, percent / 100) for percent in (5, 20, 30)},
    "members run for 10 of each 100 ms": tenth_of_the_time,
}


def measure(server: Server, stack: ExitStack) -> Figures:
    """The clusters mostly wait, so they run at once. Their relays are forked before there are threads."""
    networks = [Network(stack) for _ in FAULTS]
    with ThreadPoolExecutor(len(FAULTS)) as pool:
        for figures in pool.map(partial(measure_fault, server), FAULTS, networks):
            yield from figures


def latest_term(cluster: Cluster) -> int:
    """From the server logs. etcd's status has the term of its last applied entry, so it hides failed elections."""
    logs = (place.run("cat", f"{place.folder}/m{i}.log") for i, place in enumerate(cluster.places))
    return max(int(term) for log in logs for term in re.findall(r"\b(?:at|in) term (\d+)", log))


def measure_fault(server: Server, name: str, network: Network) -> list[Figure]:
    def is_lock_free() -> bool:
        time.sleep(0.2)
        answers = (cluster.http(i, "/v3/kv/range", {"key": LOCK, "serializable": True}) for i in (1, 2))
        return any("kvs" not in json.loads(answer) for answer in answers)

    with Cluster(server, network.places).running() as cluster:
        cluster.lead_from_first()
        # The other clusters finish their starts meanwhile.
        time.sleep(3)
        term, granted = int(cluster.status(0)["raftTerm"]), time.monotonic()
        cluster.http(0, "/v3/lease/grant", {"TTL": TTL_SECONDS, "ID": 7})
        cluster.http(0, "/v3/kv/put", {"key": LOCK, "lease": 7})
        FAULTS[name](cluster, network)
        with cluster.puts([1, 2], 2) as puts:
            time.sleep(KILL_AFTER_SECONDS)
            killed, freed = time.monotonic(), math.inf
            cluster.kill(0)
            with suppress(RuntimeError):
                wait_for("the end of the lease", is_lock_free, LIMIT_SECONDS)
                freed = time.monotonic()
                wait_for("a put", lambda: any(start > killed for start, _ in puts), killed + LIMIT_SECONDS - freed)
        served = min((end for start, end in puts if start > killed), default=math.inf)
        return [
            Figure(name, served - killed, group="first put after the kill, s"),
            Figure(name, freed - granted, group="life of the lease, s"),
            Figure(name, latest_term(cluster) - term, group="new terms"),
        ]
