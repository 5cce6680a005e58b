"""The places where members run: this machine, a device of their own, distant network namespaces, and real machines."""

import ctypes
import fcntl
import heapq
import multiprocessing
import os
import random
import select
import shlex
import shutil
import struct
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from typing import IO

ROUND_TRIP_MS = [[0, 30, 150], [30, 0, 130], [150, 130, 0]]
NARROW_BYTES_PER_SECOND = 10e6 / 8
NARROW_QUEUE_SECONDS = 0.2
CLONE_NEWNET, TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x40000000, 0x400454CA, 0x1, 0x1000
LIBC = ctypes.CDLL(None, use_errno=True)


@dataclass(frozen=True)
class Place:
    address: str = "127.0.0.1"
    folder: str = ""
    namespace: int | None = None
    ssh: str | None = None

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Meanwhile, the new sockets and processes of this thread are in the place's network namespace."""
        with open("/proc/thread-self/ns/net") as home:
            if self.namespace is not None and LIBC.setns(self.namespace, CLONE_NEWNET):
                raise OSError(ctypes.get_errno(), "cannot enter a network namespace")
            try:
                yield
            finally:
                if self.namespace is not None:
                    LIBC.setns(home.fileno(), CLONE_NEWNET)

    def command(self, *words: str) -> list[str]:
        return ["ssh", "-4", "-oBatchMode=yes", "--", self.ssh, shlex.join(words)] if self.ssh else list(words)

    def run(self, *words: str) -> str:
        with self.entered():
            return subprocess.check_output(self.command(*words), stdin=subprocess.DEVNULL, text=True).strip()

    @contextmanager
    def spawn(self, *words: str) -> Iterator[tuple[int, IO[str]]]:
        """Runs a command in the background. Yields its process ID and its output.

        The shell kills the process when its input closes, so also after a crash of this program or of ssh.
        """
        script = """sh -c 'echo $$; exec "$@"' sh "$@" & read _; kill -KILL $! 2>/dev/null; wait"""
        command, pipe = self.command("sh", "-c", script, "sh", *words), subprocess.PIPE
        with self.entered():
            shell = subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, start_new_session=True)
        with shell:
            assert shell.stdout
            yield int(shell.stdout.readline()), shell.stdout

    def install(self, program: str, name: str) -> str:
        """Returns the path of a program of this machine in this place."""
        if not self.ssh:
            return program
        path = f"{self.folder}/{name}"
        with open(shutil.which(program) or program, "rb") as file:
            copy = self.command("sh", "-c", '[ -x "$0" ] || { cat >"$0" && chmod +x "$0"; }', path)
            subprocess.run(copy, stdin=file, check=True)
        return path


@contextmanager
def machine(ssh: str | None = None) -> Iterator[Place]:
    """This machine or another one, with a temporary folder."""
    place, data = Place(ssh=ssh), os.environ.get("DATA") or "/var/tmp"
    address = place.run("printenv", "SSH_CONNECTION").split()[2] if ssh else place.address
    place.run("mkdir", "-p", "--", data)
    folder = place.run("mktemp", "-d", "-p", data, "side-by-side.XXXXXX")
    try:
        yield Place(address, folder, ssh=ssh)
    finally:
        place.run("rm", "-rf", "--", folder)
        # Otherwise the disk discards the freed blocks during the next run.
        place.run("sync", "--file-system", data)


@contextmanager
def own_device() -> Iterator[Place]:
    """A folder with ext4 on a loop device, whose counters include no other process."""
    with machine() as place:
        image, folder = f"{place.folder}/image", f"{place.folder}/mounted"
        place.run("mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", image, "12G")
        place.run("mount", "-o", "loop,X-mount.mkdir", image, folder)
        try:
            yield replace(place, folder=folder)
        finally:
            place.run("umount", folder)


class Network:
    """Three network namespaces. A process relays their IP packets between TUN devices, so the kernel needs no netem."""

    def __init__(self, stack: ExitStack, is_distant: bool = True) -> None:
        self.round_trip_ms = ROUND_TRIP_MS if is_distant else [[0] * 3] * 3
        self.is_first_cut = multiprocessing.RawValue(ctypes.c_bool, False)
        self.loss = multiprocessing.RawValue(ctypes.c_double, 0)
        self.is_narrow = multiprocessing.RawValue(ctypes.c_bool, False)
        self.places: list[Place] = []
        self.devices: list[int] = []
        local = stack.enter_context(machine())
        for index in range(3):
            with local.spawn("unshare", "--net", "sh", "-c", "echo; exec sleep 60") as (pid, output):
                output.readline()
                namespace = os.open(f"/proc/{pid}/ns/net", os.O_RDONLY)
            stack.callback(os.close, namespace)
            place = replace(local, address=f"10.0.0.{index + 1}", namespace=namespace)
            with place.entered():
                device = os.open("/dev/net/tun", os.O_RDWR)
            stack.callback(os.close, device)
            fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"far", IFF_TUN | IFF_NO_PI))
            place.run("ip", "address", "add", f"{place.address}/24", "dev", "far")
            for name in ("lo", "far"):
                place.run("ip", "link", "set", name, "up")
            # Kernels differ in their default, and the reaction to loss depends on it.
            place.run("ip", "route", "change", "10.0.0.0/24", "dev", "far", "congctl", "cubic")
            self.places.append(place)
            self.devices.append(device)
        relay = multiprocessing.get_context("fork").Process(target=self.relay, args=[os.getpid()])
        relay.start()
        stack.callback(relay.join)
        stack.callback(relay.kill)

    def relay(self, parent: int) -> None:
        in_flight: list[tuple[float, int, bytes]] = []
        busy_until = {False: 0.0, True: 0.0}  # Each direction of the third member's link.
        while os.getppid() == parent:
            wait = max(0, in_flight[0][0] - time.monotonic()) if in_flight else 1
            for device in select.select(self.devices, [], [], wait)[0]:
                packet, sent = os.read(device, 2048), time.monotonic()
                source, target = self.devices.index(device), packet[19] - 1
                if packet[0] >> 4 != 4 or target not in range(3) or random.random() < self.loss.value:
                    continue
                if self.is_first_cut.value and 0 in (source, target):
                    continue
                if self.is_narrow.value and 2 in (source, target):
                    if busy_until[target == 2] > sent + NARROW_QUEUE_SECONDS:
                        continue
                    sent = max(sent, busy_until[target == 2]) + len(packet) / NARROW_BYTES_PER_SECOND
                    busy_until[target == 2] = sent
                heapq.heappush(in_flight, (sent + self.round_trip_ms[source][target] / 2000, target, packet))
            while in_flight and in_flight[0][0] <= time.monotonic():
                _, target, packet = heapq.heappop(in_flight)
                os.write(self.devices[target], packet)
