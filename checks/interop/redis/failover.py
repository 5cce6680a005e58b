"""Runs locks, rate limiters, counters and queues of unchanged client libraries while leaders are killed and suspended.

Fails if Driftless violates a guarantee or stops making progress. The results of Redis with Sentinel are only reported.
"""

import argparse
import itertools
import logging
import random
import shutil
import signal
import subprocess
import sys
import threading
import time
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import astuple, dataclass
from functools import partial
from pathlib import Path
from typing import Any

import limits
import pottery
import redis
import redis_lock  # type: ignore[import-untyped]
from limits.storage import RedisSentinelStorage
from limits.strategies import (
    FixedWindowRateLimiter,
    MovingWindowRateLimiter,
    RateLimiter,
    SlidingWindowCounterRateLimiter,
)
from redis.backoff import NoBackoff
from redis.exceptions import LockNotOwnedError, TryAgainError
from redis.retry import Retry
from redis.sentinel import MasterNotFoundError, Sentinel

from clusters import HOST, NAME, Cluster, Driftless, Redis, addresses, print_table, redisson, until

FAULTS = ["SIGKILL", "SIGSTOP"] * 2
# The timeout of each client of a workload. Two clients leave a suspended leader, and the third waits until it resumes.
TIMEOUTS = [1, 1, 60]
# The successful operations that count as progress of a client.
PROGRESS = 5
# The mean pause of a client, in seconds. If the clients used all CPU time, a member that returns would stay behind.
PAUSE = 0.1
# No window ends during a run.
LIMIT = limits.RateLimitItemPerDay(20)


def options(timeout: float) -> dict[str, Any]:
    """A retry after a lost reply would increment twice, with any server."""
    once = {"retry": Retry(NoBackoff(), 0), "socket_connect_timeout": 1}
    return {**once, "socket_timeout": timeout, "sentinel_kwargs": {**once, "socket_timeout": 1}}


def connect(cluster: Cluster, timeout: float) -> redis.Redis:
    sentinel: Any = Sentinel
    client: redis.Redis = sentinel([(HOST, port) for port in cluster.sentinels], **options(timeout)).master_for(NAME)
    return client


@dataclass
class Result:
    acknowledged: int
    unknown: int
    # Acknowledged increments, pushes or granted hits that are not stored, or locks that were gone before their time.
    lost: int
    # Second holders of a lock, hits beyond the limit, or increments and jobs that no client can have caused.
    excess: int


class Workload(ABC):
    def __init__(self, name: str) -> None:
        self.name = name
        self.successes = [0] * len(TIMEOUTS)
        # The key of each request that may have had an effect.
        self.unknown: list[str] = []
        self.unexpected: set[str] = set()

    @abstractmethod
    def step(self, client: int) -> bool:
        """Runs one operation, and returns whether it was successful."""

    @abstractmethod
    def result(self) -> Result: ...

    def run(self, client: int, stop: threading.Event) -> None:
        while not stop.wait(random.uniform(0, 2 * PAUSE)):
            self.successes[client] += self.step(client)

    @contextmanager
    def request(self, key: str) -> Iterator[None]:
        """Records and suppresses an error."""
        try:
            yield
        except Exception as error:
            cause = next(iter(error.redis_errors)) if isinstance(error, pottery.QuorumIsImpossible) else error
            if not isinstance(cause, MasterNotFoundError | TryAgainError):
                self.unknown.append(key)
                is_cut_off = isinstance(cause, redis.ConnectionError | redis.TimeoutError)
                if not is_cut_off and not str(cause).startswith("UNKNOWN") and repr(cause) not in self.unexpected:
                    print(f"{self.name}: unexpected {cause!r}", file=sys.stderr)
                    self.unexpected.add(repr(cause))
            time.sleep(0.1)

    def read[T](self, query: Callable[[], T]) -> T:
        """Repeats a query until it is answered."""

        def attempt() -> tuple[T] | None:
            with suppress(redis.RedisError, pottery.QuorumIsImpossible):
                return (query(),)
            return None

        return until(f"an answer for {self.name}", attempt)[0]


class Increments(Workload):
    def __init__(self, cluster: Cluster) -> None:
        super().__init__("`INCR`")
        self.clients = [connect(cluster, timeout) for timeout in TIMEOUTS]

    def step(self, client: int) -> bool:
        with self.request("counter"):
            self.clients[client].incr("counter")
            return True
        return False

    def result(self) -> Result:
        stored: Any = self.read(lambda: self.clients[0].get("counter"))
        acknowledged, unknown, final = sum(self.successes), len(self.unknown), int(stored or 0)
        return Result(acknowledged, unknown, max(acknowledged - final, 0), max(final - acknowledged - unknown, 0))


class Queue(Workload):
    """Each client pushes a job, and waits until it can move one to the list of finished jobs."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__("`RPUSH` and `BLMOVE`")
        self.clients = [connect(cluster, timeout) for timeout in TIMEOUTS]
        self.numbers = itertools.count()
        self.pushed: set[bytes] = set()

    def step(self, client: int) -> bool:
        job = b"%d" % next(self.numbers)
        with self.request("jobs"):
            # The jobs of one client are for the next one, which may be waiting.
            self.clients[client].rpush(f"jobs:{(client + 1) % 2}", job)
            self.pushed.add(job)
            self.clients[client].blmove(f"jobs:{client % 2}", "finished", 0.05)  # type: ignore[arg-type]
            return True
        return False

    def result(self) -> Result:
        script = "local all = {} for i, key in ipairs(KEYS) do all[i] = redis.call('lrange', key, 0, -1) end return all"
        lists: Any = self.read(lambda: self.clients[0].eval(script, 3, "jobs:0", "jobs:1", "finished"))
        jobs = [job for jobs in lists for job in jobs]
        return Result(len(self.pushed), len(self.unknown), len(self.pushed - set(jobs)), len(jobs) - len(set(jobs)))


class Limiter(Workload):
    """Each client hits one key until it is refused, and then the next key."""

    def __init__(self, cluster: Cluster, name: str, strategy: Callable[[RedisSentinelStorage], RateLimiter]) -> None:
        super().__init__(name)
        uri = f"redis+sentinel://{addresses(cluster.sentinels)}/{NAME}"
        self.clients = [strategy(RedisSentinelStorage(uri, **options(timeout))) for timeout in TIMEOUTS]
        self.positions = [0] * len(TIMEOUTS)
        self.granted: list[str] = []

    def step(self, client: int) -> bool:
        key = f"{self.name}:{self.positions[client]}"
        with self.request(key):
            if self.clients[client].hit(LIMIT, key):
                self.granted.append(key)
                return True
            self.positions[client] += 1
        return False

    def result(self) -> Result:
        result, unknown = Result(len(self.granted), len(self.unknown), 0, 0), Counter(self.unknown)
        for key, granted in Counter(self.granted).items():
            stored = LIMIT.amount - self.read(partial(self.clients[0].get_window_stats, LIMIT, key)).remaining
            result.lost += max(min(granted, LIMIT.amount) - stored, 0)
            result.excess += max(granted - LIMIT.amount, stored - granted - unknown[key], 0)
        return result


class Locks(Workload):
    """The clients compete for one lock, and record when they are entitled to it."""

    def __init__[T](self, name: str, clients: list[T], create: Callable[[T, str, int], Any]) -> None:
        super().__init__(name)
        self.clients = clients
        self.create = create
        # A client does one thing at a time.
        self.in_use = [threading.Lock() for _ in clients]
        self.holds: list[tuple[float, float]] = []
        self.lost: list[str] = []

    def step(self, client: int) -> bool:
        # The lock's time begins no earlier than the request.
        lock, expiry = self.create(self.clients[client], self.name, 2), time.monotonic() + 2
        with self.in_use[client], self.request(self.name):
            if not lock.acquire(blocking=False):
                return False
            begun = time.monotonic()
            time.sleep(0.02)
            if begun < expiry:
                self.holds.append((begun, min(time.monotonic(), expiry)))
            try:
                lock.release()
            except LockNotOwnedError, pottery.ReleaseUnlockedLock, redis_lock.NotAcquired:
                if time.monotonic() < expiry:
                    self.lost.append(self.name)
            # These locks have no queue. Without a random pause of a few round trips, two clients that are answered
            # by the same slow syncs can pass the lock between them, and the third never gets it.
            time.sleep(random.uniform(0, 4) * min(time.monotonic() - begun, 0.5))
            return begun < expiry
        return False

    def take_lasting(self, fault: int) -> bool:
        """Tries to acquire another lock, which outlasts the run."""
        lock = self.create(self.clients[0], f"{self.name}:{fault}", 86_400)
        with self.in_use[0]:
            return bool(self.read(lambda: lock.acquire(blocking=False)))

    def result(self) -> Result:
        overlaps, held_until = 0, 0.0
        for begun, ended in sorted(self.holds):
            overlaps += begun < held_until
            held_until = max(held_until, ended)
        self.lost += [self.name for fault in range(len(FAULTS)) if self.take_lasting(fault)]
        return Result(len(self.holds), len(self.unknown), len(self.lost), overlaps)


def redlock(client: redis.Redis, key: str, seconds: float) -> pottery.Redlock:
    return pottery.Redlock(key=key, masters={client}, auto_release_time=seconds, raise_on_redis_errors=True)


class RedissonLock:
    """A lock of the Redisson client in another process."""

    def __init__(self, process: subprocess.Popen[str], key: str, seconds: int) -> None:
        self.process, self.key, self.seconds = process, key, seconds

    def ask(self, seconds: int) -> str:
        assert self.process.stdin and self.process.stdout
        print(seconds, self.key, file=self.process.stdin, flush=True)
        answer: str = self.process.stdout.readline().strip()
        if "IllegalMonitorStateException" in answer:
            raise LockNotOwnedError(answer)
        if answer not in ("true", "false", "null"):
            raise redis.ConnectionError(answer)
        return answer

    def acquire(self, *, blocking: bool) -> bool:
        return self.ask(self.seconds) == "true"

    def release(self) -> None:
        self.ask(0)


def await_progress(workloads: list[Workload], clients: int, when: str) -> None:
    """Waits for the first `clients` clients of each workload."""
    goals = [(load, client, load.successes[client] + PROGRESS) for load in workloads for client in range(clients)]

    def is_reached(load: Workload, client: int, goal: int) -> bool:
        return load.successes[client] >= goal

    for load, client, goal in goals:
        until(f"progress of client {client} of {load.name} {when}", partial(is_reached, load, client, goal))


def test(cluster: Cluster, *, with_redisson: bool) -> list[tuple[Workload, Result]]:
    def clients() -> list[redis.Redis]:
        return [connect(cluster, timeout) for timeout in TIMEOUTS]

    locks = [
        Locks("redis-py `Lock`", clients(), lambda client, key, seconds: client.lock(key, timeout=seconds)),
        Locks("pottery `Redlock`", clients(), redlock),
        Locks("python-redis-lock", clients(), redis_lock.Lock),
    ]
    if with_redisson:
        # They end with their input. Redisson waits for its whole timeout also after a connection is lost.
        commands = [redisson("lock", min(timeout, 5) * 1000, addresses(cluster.sentinels)) for timeout in TIMEOUTS]
        processes = [subprocess.Popen(it, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) for it in commands]
        locks.append(Locks("Redisson `RLock`", processes, RedissonLock))
    workloads = [
        *locks,
        Limiter(cluster, "limits, fixed window", FixedWindowRateLimiter),
        Limiter(cluster, "limits, sliding window counter", SlidingWindowCounterRateLimiter),
        Limiter(cluster, "limits, moving window", MovingWindowRateLimiter),
        Increments(cluster),
        Queue(cluster),
    ]
    stop, everyone = threading.Event(), len(TIMEOUTS)
    threads = [threading.Thread(target=load.run, args=(n, stop)) for load in workloads for n in range(everyone)]
    try:
        for thread in threads:
            thread.start()
        await_progress(workloads, everyone, "before the first fault")
        for number, fault in enumerate(FAULTS):
            old = cluster.settle()
            for lock in locks:
                lock.take_lasting(number)
            cluster.processes[old].send_signal(signal.Signals[fault])
            new = until(f"another leader after {fault}", partial(cluster.successor, old))
            print(f"{cluster.name}: {fault} moved the leader from port {old} to {new}", file=sys.stderr)
            await_progress(workloads, everyone - 1, f"after {fault}")
            if fault == "SIGKILL":
                cluster.kill(old)
                cluster.start(old)
            else:
                cluster.processes[old].send_signal(signal.SIGCONT)
            cluster.settle()
            await_progress(workloads, everyone, "after the old leader's return")
    finally:
        stop.set()
    for thread in threads:
        thread.join()
    cluster.settle()
    return [(load, load.result()) for load in workloads]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the path of driftless-redis")
    parser.add_argument("--only", choices=["driftless"], help="skips Redis with Sentinel")
    parser.add_argument("--redisson", action="store_true", help="adds its lock; see libraries.py")
    arguments = parser.parse_args()
    # These libraries log each failed request.
    logging.disable()

    with Driftless(arguments.program) as driftless:
        results = test(driftless, with_redisson=arguments.redisson)
    rows = [["Driftless", load.name, *astuple(result)] for load, result in results]
    failures = [f"{load.name}: {result}" for load, result in results if result.lost or result.excess]
    failures += [f"{load.name}: unexpected {error}" for load, _ in results for error in load.unexpected]

    if arguments.only or not shutil.which("redis-server"):
        print("SKIPPED: Redis with Sentinel:", "--only driftless" if arguments.only else "install redis-server")
    else:
        try:
            with Redis(with_sentinels=True) as reference:
                results = test(reference, with_redisson=arguments.redisson)
            rows += [["Redis with Sentinel", load.name, *astuple(result)] for load, result in results]
        except TimeoutError as error:
            print(f"SKIPPED: Redis with Sentinel: {error}")

    print_table(["System", "Workload", "Acknowledged", "Unknown", "Lost", "Excess"], rows)
    print("\nLost: acknowledged increments, pushes or hits that are not stored; locks that were gone too early.")
    print("Excess: second holders of a lock; hits beyond the limit; increments or jobs that no client can have caused.")
    for failure in failures:
        print(f"FAILED: Driftless: {failure}")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
