"""Measures the physical limits on a member's machine, and prints microseconds.

Arguments: `sync FILE`, `echo ADDRESS` (prints its port, and serves one connection), or `round-trip ADDRESS PORT`.
"""

import os
import socket
import statistics
import sys
import time
from collections.abc import Callable


def print_median(action: Callable[[], object]) -> None:
    times = []
    end = time.monotonic() + 0.5
    while (start := time.monotonic()) < end:
        action()
        times.append(time.monotonic() - start)
    print(statistics.median(times) * 1e6)


def overwrite(file: int) -> None:
    os.pwrite(file, b"x" * 4096, 0)
    os.fdatasync(file)


if sys.argv[1] == "sync":
    file = os.open(sys.argv[2], os.O_WRONLY | os.O_CREAT)
    print_median(lambda: overwrite(file))
elif sys.argv[1] == "echo":
    listener = socket.create_server((sys.argv[2], 0))
    print(listener.getsockname()[1], flush=True)
    peer = listener.accept()[0]
    while byte := peer.recv(1):
        peer.send(byte)
else:
    peer = socket.create_connection((sys.argv[2], int(sys.argv[3])), timeout=10)
    print_median(lambda: (peer.send(b"x"), peer.recv(1)))
