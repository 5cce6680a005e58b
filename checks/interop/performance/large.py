"""The table `large`: the cost of a large store whose objects are overwritten and compacted."""

import os
import shutil
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from cluster import Cluster, Server, wait_for
from figures import Figure, Figures
from places import own_device

VALUE_BYTES = 6_000
# A round is a twentieth of the store. The warm-up lasts until Driftless has moved old values.
ROUNDS_PER_STORE = 20
WARM_UP_ROUNDS = 50
# It also includes the first periodic comparison of Driftless, which begins after five minutes.
WARM_UP_SECONDS = 360
MEASURED_ROUNDS = 20
# These rounds together span more than the distance between two snapshots of either server.
RESTART_ROUNDS = 4


def measure(keys: int, server: Server, stack: ExitStack) -> Figures:
    place = stack.enter_context(own_device())
    client = f"{Path(place.folder).parent}/large"
    place.run("go", "-C", str(Path(__file__).parents[1] / "go"), "build", "-o", client, "./large")
    empty = shutil.disk_usage(place.folder).used
    cluster = stack.enter_context(Cluster(server, [place]).running())
    device, puts, used = os.stat(place.folder).st_dev, keys // ROUNDS_PER_STORE, [0]

    def written() -> int:
        place.run("sync", "--file-system", place.folder)
        return 512 * int(Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text().split()[6])

    def write(what: int | str) -> None:
        with place.spawn("sh", "-c", '"$@"; echo $?', "sh", client, cluster.endpoints[0], str(keys), str(what)) as (
            _,
            out,
        ):
            os.set_blocking(out.fileno(), False)
            while not (status := out.readline().strip()):
                used.append(shutil.disk_usage(place.folder).used - empty)
                time.sleep(0.05)
        if status != "0":
            raise RuntimeError(f"{server.name}: a put has failed")

    warm_at = time.monotonic() + WARM_UP_SECONDS
    write("fill")
    write(WARM_UP_ROUNDS * puts)
    while time.monotonic() < warm_at:
        write(5 * puts)
    before, start = written(), time.monotonic()
    write(MEASURED_ROUNDS * puts)
    yield Figure("puts per second", MEASURED_ROUNDS * puts / (time.monotonic() - start))
    yield Figure("bytes at the device for each put", (written() - before) / (MEASURED_ROUNDS * puts), VALUE_BYTES)
    yield Figure("most disk space, MB", max(used) / 1e6, keys * VALUE_BYTES / 1e6)
    yield Figure("anonymous memory, MB", cluster.proc(0, "status", "RssAnon") * 1024 / 1e6)

    restarts = []
    for _ in range(RESTART_ROUNDS):
        write(puts * 3 // 4)
        cluster.kill(0)
        start = time.monotonic()
        cluster.start(0)
        wait_for("a get", partial(cluster.http, 0, "/v3/kv/range", {"key": "a2V5"}))
        restarts.append(time.monotonic() - start)
    yield Figure("longest restart until the first read, s", max(restarts))
