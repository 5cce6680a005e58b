"""The table `commands`: the commands that read or write a whole store."""

import subprocess
import time
from contextlib import ExitStack

from cluster import Cluster, Server
from figures import Figure, Figures
from places import Place, machine

# The number of keys, and the size of their values.
STORES = {"100,000 keys, s": (100_000, 256), "a million keys, s": (1_000_000, 256), "2 GB, s": (333_000, 6_000)}


def measure(repetitions: int, server: Server, stack: ExitStack) -> Figures:
    place = stack.enter_context(machine())
    for store, (keys, value_bytes) in STORES.items():
        with Cluster(server, [place]).running() as cluster:
            cluster.load(keys, value_bytes)
            for _ in range(repetitions):
                for name, command in commands(cluster, place).items():
                    yield Figure(name, seconds(command), group=store)
                place.run("rm", "-r", "--", f"{place.folder}/saved.db", f"{place.folder}/restored")


def commands(cluster: Cluster, place: Place) -> dict[str, list[str]]:
    """Each server has its own tool, except for the calls that `driftless` does not offer."""
    endpoint, file = f"--endpoints={cluster.endpoints[0]}", f"{place.folder}/saved.db"
    etcdctl = ["etcdctl", "--command-timeout=10m"]
    is_etcd = cluster.server.name == "etcd"
    client = etcdctl if is_etcd else [cluster.server.program]
    tool = "etcdutl" if is_etcd else cluster.server.program
    return {
        "`get --prefix --keys-only`": [*client, "get", "--prefix", "", "--keys-only", endpoint],
        "`get --prefix`": [*client, "get", "--prefix", "", endpoint],
        "`endpoint hashkv`": [*etcdctl, "endpoint", "hashkv", endpoint],
        "`defrag`": [*etcdctl, "defrag", endpoint],
        "`snapshot save`": [*client, "snapshot", "save", file, endpoint],
        "`snapshot status`": [tool, "snapshot", "status", file],
        "`snapshot restore`": [tool, "snapshot", "restore", file, f"--data-dir={place.folder}/restored"],
    }


def seconds(command: list[str]) -> float:
    # Otherwise the command would share the disk with the writes of the previous one.
    subprocess.run(["sync"], check=True)
    start = time.monotonic()
    done = subprocess.run(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True, check=False)
    if done.returncode:
        raise RuntimeError(f"{' '.join(command)}: {done.stderr}")
    return time.monotonic() - start
