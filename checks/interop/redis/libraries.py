"""Runs common client libraries with their default settings against three members.

Before, run `npm ci` and `mvn dependency:copy-dependencies` in this folder.
"""

import argparse
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import celery  # type: ignore[import-untyped]
import limits
import redis
import redis_lock  # type: ignore[import-untyped]
from django.conf import settings  # type: ignore[import-untyped]
from django.core.cache import cache  # type: ignore[import-untyped]

from clusters import FOLDER, HOST, WAIT_SECONDS, Driftless, redisson, until


def add_numbers(numbers: list[int]) -> int:
    return sum(numbers)


# A worker imports this file.
tasks = celery.Celery("libraries")
add = tasks.task(name="add")(add_numbers)


def check_python_redis_lock(cluster: Driftless) -> None:
    """Clients of all members wait for one lock, and add to a counter without an atomic command."""

    def work(port: int) -> None:
        client = redis.Redis(HOST, port)
        for _ in range(10):
            with redis_lock.Lock(client, "lock", expire=600):
                client.set("protected", int(client.get("protected") or 0) + 1)

    with ThreadPoolExecutor() as pool:
        list(pool.map(work, cluster.ports))
    assert redis.Redis(HOST, cluster.ports[0]).get("protected") == b"30"


def check_moving_window(cluster: Driftless) -> None:
    storages = [limits.storage.RedisStorage(f"redis://{HOST}:{port}") for port in cluster.ports]
    limiters = [limits.strategies.MovingWindowRateLimiter(storage) for storage in storages]
    hits = [limiter.hit(limits.parse("5/day"), "user") for limiter in limiters * 3]
    assert hits == [True] * 5 + [False] * 4, hits


def check_django_redis(cluster: Driftless) -> None:
    location = f"redis://{HOST}:{cluster.ports[0]}/1"
    settings.configure(CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": location}})
    cache.set_many({"session:1": {"user": 1}, "session:2": 5})
    assert cache.get("session:1") == {"user": 1} and cache.incr("session:2") == 6 and 0 < cache.ttl("session:1") <= 300
    assert redis.Redis(HOST, cluster.ports[1]).keys("*session*") == []
    with cache.lock("report"):
        assert cache.delete_pattern("session:*") == 2
    assert cache.sadd("tags", "a", "b") == 2 and cache.smembers("tags") == {"a", "b"}
    cache.clear()
    assert cache.keys("*") == []


def check_celery(cluster: Driftless) -> None:
    """The worker and the caller use different members."""
    worker_url, url = (f"redis://{HOST}:{port}/2" for port in cluster.ports[:2])
    tasks.conf.update(broker_url=url, result_backend=url)
    command = [sys.executable, "-B", "-m", "celery", "--app=libraries:tasks", "--quiet", "worker", "--pool=solo"]
    variables = {**os.environ, "CELERY_BROKER_URL": worker_url, "CELERY_RESULT_BACKEND": worker_url}
    worker = subprocess.Popen(command, cwd=FOLDER, env={**variables, "C_FORCE_ROOT": "1"})
    try:
        assert add.delay([1, 2]).get(timeout=WAIT_SECONDS) == 3
        assert celery.chord(add.s([n, n]) for n in range(5))(add.s()).get(timeout=WAIT_SECONDS) == 20
        until("the worker to answer a broadcast", tasks.control.ping)
    finally:
        worker.kill()
        worker.wait()


def check_redisson(cluster: Driftless) -> None:
    subprocess.run(redisson("defaults", *cluster.ports[:2]), check=True, timeout=3 * WAIT_SECONDS)


def node(check: str, ports: list[int]) -> list[str]:
    return ["node", str(FOLDER / "clients.js"), check, *map(str, ports)]


def check_bottleneck(cluster: Driftless) -> None:
    subprocess.run(node("bottleneck", cluster.ports), check=True, timeout=WAIT_SECONDS)


def check_suspended_leader(library: str, cluster: Driftless) -> None:
    """The first sentinel of the client is another member. A suspended sentinel announces nothing."""
    old = cluster.settle()
    command = node(library, sorted(cluster.ports, key=lambda port: port == old))
    client = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    try:
        assert client.stdout and client.stdout.readline()
        # The client subscribes in the background.
        listeners = [redis.Redis(HOST, port) for port in cluster.ports if port != old]
        until("the subscription", lambda: any(it.pubsub_numpat() or it.pubsub_channels("+*") for it in listeners))
        cluster.processes[old].send_signal(signal.SIGSTOP)
        began = time.monotonic()
        client.communicate(b"suspended\n", timeout=WAIT_SECONDS)
        assert client.returncode == 0
        print(f"{library} writes again after {time.monotonic() - began:.1f} s")
    finally:
        client.kill()
        client.wait()
        cluster.processes[old].send_signal(signal.SIGCONT)


CHECKS: dict[str, Callable[[Driftless], None]] = {
    "python-redis-lock": check_python_redis_lock,
    "limits": check_moving_window,
    "django-redis": check_django_redis,
    "celery": check_celery,
    "redisson": check_redisson,
    "bottleneck": check_bottleneck,
    "ioredis": partial(check_suspended_leader, "ioredis"),
    "node-redis": partial(check_suspended_leader, "node-redis"),
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the path of driftless-redis")
    parser.add_argument("--without", action="append", default=[], choices=CHECKS, help="skips a library")
    arguments = parser.parse_args()
    for name, check in CHECKS.items():
        if name not in arguments.without:
            with Driftless(arguments.program) as cluster:
                check(cluster)
            print(f"{name} works", flush=True)


if __name__ == "__main__":
    main()
