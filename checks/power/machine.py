"""A machine that can lose its power: two ext4 file systems on loop devices, and the processes that use them.

It lives in the working directory, and needs a mount namespace and a network namespace of its own.
"""

import fcntl
import os
import signal
import struct
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

VOLUMES = (Path("first"), Path("second"))
TIMEOUT_S = 60

# From linux/ext4.h. After this request, the file system writes nothing more.
EXT4_IOC_SHUTDOWN = 0x8004587D
EXT4_GOING_FLAGS_LOGFLUSH = 1
EXT4_GOING_FLAGS_NOLOGFLUSH = 2

Process = subprocess.Popen[bytes]


class Failure(Exception):
    """The product has not done what it promises."""


class DataLoss(Failure):
    """The product serves, but without a write that it has acknowledged."""


@dataclass(frozen=True)
class Cut:
    """When and how the power fails."""

    # A process with a fuse dies instead of its sync with this number.
    sync: int
    # Whether the journal is committed first. The names of new files then survive without their content.
    keeps_names: bool
    # For the control: the syncs of a process with a fuse do nothing.
    ignores_syncs: bool = False


def run(*command: str | Path) -> None:
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL, timeout=TIMEOUT_S)


class Machine:
    def __init__(self, programs: Path, fuse: Path) -> None:
        self.programs = programs
        self.fuse = fuse
        self.cut = Cut(sync=1, keeps_names=False)
        # Whether a process of this round has reached the sync of the cut.
        self.has_blown_fuse = False
        self.outputs: dict[Process, Path] = {}
        self.running: list[Process] = []

        run("ip", "link", "set", "lo", "up")
        for volume in VOLUMES:
            volume.mkdir()
            run("truncate", "--size=4G", f"{volume}.image")
            run("mkfs.ext4", "-q", "-J", "size=8", f"{volume}.image")
            self.mount(volume)

    def begin_round(self, cut: Cut) -> None:
        self.kill_all()
        self.cut = cut
        self.has_blown_fuse = False
        self.outputs.clear()
        run("find", *VOLUMES, "-mindepth", "1", "-delete")
        self.flush()

    def start(self, *command: str | Path, has_fuse: bool = False, directory: Path = Path()) -> Process:
        # The number of shards is for the example `accounts`.
        environment = {"PATH": os.environ["PATH"], "SHARDS": "4"}
        if has_fuse:
            environment |= {"LD_PRELOAD": str(self.fuse), "FUSE_SYNC": str(self.cut.sync)}
        if has_fuse and self.cut.ignores_syncs:
            environment["FUSE_IGNORES_SYNCS"] = "1"

        path = Path(f"output-{len(self.outputs)}")
        with path.open("wb") as output:
            process = subprocess.Popen(
                command, cwd=directory, env=environment, stdin=subprocess.PIPE, stdout=output, stderr=output
            )
        self.outputs[process] = path
        self.running.append(process)
        return process

    def output(self, process: Process) -> str:
        return self.outputs[process].read_text(errors="replace")

    def is_blown(self) -> bool:
        """Whether the fuse has killed a process."""
        self.has_blown_fuse |= any(process.poll() == -signal.SIGKILL for process in self.running)
        return self.has_blown_fuse

    def wait_for[Found](self, servers: list[Process], attempt: Callable[[], Found | None]) -> Found | None:
        """Repeats `attempt` until it has a result. Returns `None` if the fuse kills one of the servers first."""
        deadline = time.monotonic() + TIMEOUT_S
        while (found := attempt()) is None:
            for server in servers:
                if server.poll() == -signal.SIGKILL:
                    return None
                if server.returncode is not None:
                    raise Failure(f"{server.args!r} has ended:\n{self.output(server)[-2000:]}")
            if time.monotonic() > deadline:
                raise Failure(f"{servers[0].args!r} does not answer:\n{self.output(servers[0])[-2000:]}")
            time.sleep(0.02)
        return found

    def kill_all(self) -> None:
        for process in self.running:
            process.kill()
        for process in self.running:
            process.communicate()
        self.running.clear()

    def flush(self) -> None:
        run("sync", "--file-system", *VOLUMES)

    def cut_power(self) -> None:
        """Ends all processes, drops what the kernel has not written, and mounts the file systems again."""
        self.is_blown()
        self.kill_all()

        flags = EXT4_GOING_FLAGS_LOGFLUSH if self.cut.keeps_names else EXT4_GOING_FLAGS_NOLOGFLUSH
        for volume in VOLUMES:
            descriptor = os.open(volume, os.O_RDONLY)
            # On a plain folder, the request would shut down a file system of the user.
            if os.fstat(descriptor).st_dev == Path().stat().st_dev:
                raise RuntimeError(f"{volume} is not mounted")
            fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", flags))
            os.close(descriptor)

        for volume in VOLUMES:
            run("umount", volume)
            self.mount(volume)

    @staticmethod
    def mount(volume: Path) -> None:
        # By default, ext4 commits its journal every five seconds, which could hide a missing sync.
        run("mount", "-o", "loop,commit=600", f"{volume}.image", volume)
