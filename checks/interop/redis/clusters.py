"""Clusters of three Driftless members or three Redis servers, as child processes on loopback ports."""

import random
import signal
import socket
import subprocess
import sys
import tempfile
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Self

FOLDER = Path(__file__).resolve().parent
HOST = "127.0.0.1"
NAME = "mymaster"
WAIT_SECONDS = 90

# Below the ephemeral range, so that no outgoing connection takes the port of a killed process.
candidate_ports = iter(random.sample(range(20_000, 32_000), 1000))


def free_ports() -> list[int]:
    ports: list[int] = []
    while len(ports) < 3:
        with socket.socket() as probe, suppress(OSError):
            probe.bind((HOST, next(candidate_ports)))
            ports.append(probe.getsockname()[1])
    return ports


def addresses(ports: list[int]) -> str:
    return ",".join(f"{HOST}:{port}" for port in ports)


def redisson(*arguments: object) -> list[str]:
    """The command that runs the clients of Redisson."""
    options = ["-XX:TieredStopAtLevel=1", "-cp", str(FOLDER / "target" / "dependency" / "*")]
    return ["java", *options, str(FOLDER / "RedissonClients.java"), *map(str, arguments)]


def until[T](what: str, attempt: Callable[[], T | None]) -> T:
    """The first result of `attempt` that is true."""
    deadline = time.monotonic() + WAIT_SECONDS
    while not (result := attempt()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {WAIT_SECONDS} s for {what}")
        time.sleep(0.05)
    return result


def info(port: int, section: str) -> str:
    """A section of `INFO`, or an empty string if the server does not answer."""
    with suppress(OSError), socket.create_connection((HOST, port), timeout=2) as server, server.makefile("rb") as reply:
        server.sendall(f"*2\r\n$4\r\nINFO\r\n${len(section)}\r\n{section}\r\n".encode())
        if (header := reply.readline()).startswith(b"$"):
            return reply.read(int(header[1:])).decode()
    return ""


def print_table(header: list[str], rows: Iterable[Iterable[object]]) -> None:
    for row in [header, ["---"] * len(header), *rows]:
        print("|", " | ".join(f"{cell:,}" if isinstance(cell, int) else str(cell) for cell in row), "|")


class Cluster(ABC):
    """A context manager that ends its processes. A process is identified by its port for clients."""

    name: str
    sentinels: list[int]

    def __init__(self) -> None:
        self.directory = tempfile.TemporaryDirectory(prefix="driftless-redis-")
        self.folder = Path(self.directory.name)
        self.ports = free_ports()
        self.commands: dict[int, list[str]] = {}
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def __enter__(self) -> Self:
        signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
        try:
            for port in self.commands:
                self.start(port)
            self.settle()
        except BaseException as error:
            self.__exit__(type(error))
            raise
        return self

    def __exit__(self, error: type[BaseException] | None, *_: object) -> None:
        for port in self.processes:
            self.kill(port)
        if error and issubclass(error, Exception):
            for log in sorted(self.folder.glob("*.log")):
                print(f"--- {log.name}", *log.read_text(errors="replace").splitlines()[-15:], sep="\n", file=sys.stderr)
        self.directory.cleanup()

    def start(self, port: int) -> None:
        with (self.folder / f"{port}.log").open("ab") as log:
            self.processes[port] = subprocess.Popen(self.commands[port], stdout=log, stderr=log)

    def kill(self, port: int) -> None:
        """Also ends a suspended process."""
        self.processes[port].kill()
        self.processes[port].wait()

    def settle(self) -> int:
        """Waits until all processes agree on the leader, and returns it."""
        return until(f"all processes of {self.name} to follow one leader", self.agreed_leader)

    @abstractmethod
    def agreed_leader(self) -> int | None: ...

    @abstractmethod
    def successor(self, old: int) -> int | None:
        """The leader, if it is not `old`. Sends nothing to `old`."""


class Driftless(Cluster):
    name = "Driftless"

    def __init__(self, program: Path) -> None:
        super().__init__()
        self.sentinels = self.ports
        serve = [str(program.resolve()), "serve", "--addresses", addresses(self.ports)]
        serve += ["--peers", addresses(free_ports())]
        for number, port in enumerate(self.ports, 1):
            self.commands[port] = [*serve, "--id", str(number), "--dir", str(self.folder / str(port))]

    def agreed_leader(self) -> int | None:
        states = [info(port, "raft").split() for port in self.ports]
        if not all("raft_store_version:1" in state for state in states):
            return None
        for number, port in enumerate(self.ports, 1):
            if "raft_is_leader:1" in states[number - 1] and all(f"raft_leader:{number}" in state for state in states):
                return port
        return None

    def successor(self, old: int) -> int | None:
        return next((port for port in self.ports if port != old and "raft_is_leader:1" in info(port, "raft")), None)


class Redis(Cluster):
    """A master and two asynchronous replicas. Each calls fsync before it answers a write."""

    name = "Redis"

    def __init__(self, *, with_sentinels: bool) -> None:
        super().__init__()
        self.sentinels = free_ports() if with_sentinels else []
        master = f"{HOST} {self.ports[0]}"
        for port in self.ports:
            role = [] if port == self.ports[0] else [f"replicaof {master}"]
            self.configure(
                port, ["appendonly yes", "appendfsync always", 'save ""', "repl-diskless-sync-delay 0", *role]
            )
        for port in self.sentinels:
            settings = [("monitor", f"{master} 2"), ("down-after-milliseconds", "1000"), ("failover-timeout", "3000")]
            self.configure(port, [f"sentinel {key} {NAME} {value}" for key, value in settings], "--sentinel")

    def configure(self, port: int, lines: list[str], *options: str) -> None:
        # Redis rewrites this file, so that a restarted server keeps its role.
        file = self.folder / str(port) / "redis.conf"
        file.parent.mkdir()
        file.write_text("\n".join([f"bind {HOST}", f"port {port}", f'dir "{file.parent}"', *lines, ""]))
        self.commands[port] = ["redis-server", str(file), *options]

    def start(self, port: int) -> None:
        # A sentinel asks for the replicas at its start, and then only every ten seconds.
        if port in self.sentinels:
            until("the replicas", lambda: info(self.ports[0], "replication").count("state=online") == 2)
        super().start(port)

    def is_announced(self, port: int) -> bool:
        state = f"status=ok,address={HOST}:{port},slaves=2,sentinels=3"
        return all(state in info(sentinel, "sentinel") for sentinel in self.sentinels)

    def agreed_leader(self) -> int | None:
        masters = (port for port in self.ports if info(port, "replication").count("state=online") == 2)
        return next(filter(self.is_announced, masters), None)

    def successor(self, old: int) -> int | None:
        return next((port for port in self.ports if port != old and self.is_announced(port)), None)
