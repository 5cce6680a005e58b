"""The scenarios of the server, and of the commands that change its files."""

import base64
import http.client
import json
import os
import signal
from collections.abc import Sequence
from typing import Any

from machine import TIMEOUT_S, DataLoss, Failure, Machine, Process

Keys = dict[str, str]

DATA = "first/data"
SEPARATE_LOG = "--wal-dir=second/log"
FREQUENT_SNAPSHOTS = ("--snapshot-count=8", "--snapshot-catchup-entries=1")
ENDPOINT = "--endpoints=127.0.0.1:3001"


def first_start(machine: Machine) -> None:
    """The member creates a certificate and its log, and takes snapshots."""
    serve_until_cut(machine, {}, 14, *FREQUENT_SNAPSHOTS, "--auto-tls", "--listen-metrics-urls=https://127.0.0.1:3200")


def moved_log(machine: Machine) -> None:
    serve_until_cut(machine, earlier_life(machine), 2, SEPARATE_LOG)


def migration(machine: Machine) -> None:
    serve_until_cut(machine, earlier_life(machine, is_etcd=True), 2)


def hand_back(machine: Machine) -> None:
    written = earlier_life(machine, SEPARATE_LOG)
    interrupt(machine, ["hand-back", DATA], "does not belong")
    Member(machine, SEPARATE_LOG, is_etcd=True).expect(written)


def restore(machine: Machine) -> None:
    saved = save_snapshot(machine)
    interrupt(machine, restore_command("saved.db", SEPARATE_LOG), "is not empty")
    Member(machine, SEPARATE_LOG).expect(saved)


def restore_in_place(machine: Machine) -> None:
    """The restore keeps the replaced data, so that it can be undone."""
    saved = save_snapshot(machine)
    replaced = earlier_life(machine, SEPARATE_LOG)
    interrupt(machine, restore_command("saved.db", SEPARATE_LOG, "--replace=before"))
    Member(machine, SEPARATE_LOG).expect(saved)

    machine.kill_all()
    execute(machine, ["data", "undo", "before", f"--data-dir={DATA}", SEPARATE_LOG])
    Member(machine, SEPARATE_LOG).expect(replaced)


def undo(machine: Machine) -> None:
    save_snapshot(machine)
    replaced = earlier_life(machine, SEPARATE_LOG)
    execute(machine, restore_command("saved.db", SEPARATE_LOG, "--replace=before"))
    interrupt(machine, ["data", "undo", "before", f"--data-dir={DATA}", SEPARATE_LOG])
    Member(machine, SEPARATE_LOG).expect(replaced)


def recovery(machine: Machine) -> None:
    survivor = Member(machine, size=2)
    Member(machine, number=2, size=2, directory="second/data")
    written = survivor.put_keys(10)
    machine.kill_all()

    interrupt(machine, ["recover", DATA], "only voter already")
    Member(machine, size=2).expect(written)


def snapshot_file(machine: Machine) -> None:
    """The file is missing or whole, and it exists once the command has succeeded."""
    written = Member(machine, directory="second/data").put_keys(10)
    has_succeeded = execute(machine, ["snapshot", "save", "first/file.db", ENDPOINT], has_fuse=True)
    machine.cut_power()

    if has_succeeded or os.path.exists("first/file.db"):
        execute(machine, restore_command("first/file.db"))
        Member(machine).expect(written)


def continuous_backup(machine: Machine) -> None:
    """The backup continues after the cut, and its export has all keys."""
    command = ["backup", "run", "first/backup", ENDPOINT]
    member = Member(machine, directory="second/data")
    written = member.put_keys(5)
    backup = machine.start(machine.programs / "driftless", *command, has_fuse=True)
    machine.wait_for([backup], lambda: export_backup(machine, member.revision))
    written |= member.put_keys(20)
    machine.wait_for([backup], lambda: export_backup(machine, member.revision))
    machine.cut_power()

    Member(machine, directory="second/data").expect(written)
    backup = machine.start(machine.programs / "driftless", *command)
    machine.wait_for([backup], lambda: export_backup(machine, member.revision))
    execute(machine, ["backup", "verify", "first/backup"])
    execute(machine, restore_command("exported.db"))
    machine.cut_power()
    Member(machine).expect(written)


def three_members(machine: Machine) -> None:
    """All members lose their power at once, when the first of them reaches its sync."""

    def start(has_fuse: bool) -> list[Member]:
        return [
            Member(machine, *FREQUENT_SNAPSHOTS, number=number, size=3, directory=f"{DATA}{number}", has_fuse=has_fuse)
            for number in (1, 2, 3)
        ]

    written = start(has_fuse=True)[0].put_keys(30)
    machine.cut_power()
    for member in start(has_fuse=False):
        member.expect(written)


class Member:
    """A process of the server, or of etcd, and a client of its JSON gateway."""

    def __init__(
        self,
        machine: Machine,
        *options: str,
        number: int = 1,
        size: int = 1,
        directory: str = DATA,
        is_etcd: bool = False,
        has_fuse: bool = False,
    ) -> None:
        self.machine = machine
        self.port = 3000 + number
        # The revision of the last acknowledged put.
        self.revision = 0
        program = [str(machine.programs / "driftless"), "serve"]
        if is_etcd:
            # With its default timeout, etcd would wait a second for its first election.
            program = ["etcd", "--heartbeat-interval=20", "--election-timeout=100"]
        self.process: Process = machine.start(
            *program,
            f"--data-dir={directory}",
            f"--listen-client-urls=http://127.0.0.1:{self.port}",
            f"--advertise-client-urls=http://127.0.0.1:{self.port}",
            f"--listen-peer-urls={peer_url(number)}",
            *identity(number, size),
            *options,
            has_fuse=has_fuse,
        )

    def put_keys(self, count: int) -> Keys:
        """Puts new keys until the fuse kills a process. Returns those that were acknowledged."""
        written: Keys = {}
        for number in range(count):
            key = encode(os.urandom(8))
            value = encode(os.urandom((10, 600, 6000)[number % 3]))
            response = self.call("put", key=key, value=value)
            if response is None:
                break
            self.revision = int(response["header"]["revision"])
            written[key] = value
        return written

    def expect(self, written: Keys) -> None:
        response = self.call("range", key=encode(b"\0"), range_end=encode(b"\0")) or {}
        found = {pair["key"]: pair["value"] for pair in response.get("kvs", [])}
        lost = written.items() - found.items()
        if lost:
            raise DataLoss(f"{len(lost)} of {len(written)} acknowledged keys are missing")

    def call(self, method: str, **request: str) -> dict[str, Any] | None:
        others = [process for process in self.machine.running if process is not self.process]
        servers = [self.process, *(process for process in others if process.poll() in (None, -signal.SIGKILL))]
        return self.machine.wait_for(servers, lambda: self.try_call(method, request))

    def try_call(self, method: str, request: dict[str, str]) -> dict[str, Any] | None:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=1)
        try:
            connection.request("POST", f"/v3/kv/{method}", json.dumps(request))
            response = connection.getresponse()
            return dict(json.load(response)) if response.status == 200 else None
        except OSError, ValueError, http.client.HTTPException:
            return None
        finally:
            connection.close()


def serve_until_cut(machine: Machine, earlier: Keys, count: int, *options: str) -> None:
    written = Member(machine, *options, has_fuse=True).put_keys(count)
    machine.cut_power()
    Member(machine, *options).expect(earlier | written)


def earlier_life(machine: Machine, *options: str, is_etcd: bool = False) -> Keys:
    """Leaves a durable data directory, and returns its keys."""
    member = Member(machine, *options, is_etcd=is_etcd)
    written = member.put_keys(10)
    if is_etcd:
        # Otherwise its database may still be empty, which a migration refuses.
        member.process.terminate()
        member.process.wait(TIMEOUT_S)
    machine.kill_all()
    machine.flush()
    return written


def save_snapshot(machine: Machine) -> Keys:
    """Writes `saved.db`, which no cut touches."""
    written = Member(machine, directory="second/source").put_keys(5)
    execute(machine, ["snapshot", "save", "saved.db", ENDPOINT])
    machine.kill_all()
    return written


def export_backup(machine: Machine, revision: int) -> bool | None:
    """Writes `exported.db`. Returns `None` until the backup has this revision."""
    if os.path.exists("exported.db"):
        os.remove("exported.db")
    command = ["backup", "export", "first/backup", "exported.db", f"--revision={revision}"]
    return machine.start(machine.programs / "driftless", *command).wait(TIMEOUT_S) == 0 or None


def execute(machine: Machine, arguments: Sequence[str], has_fuse: bool = False, refusal: str | None = None) -> bool:
    """Returns false if the fuse has killed the command. The command may fail only with the words of `refusal`."""
    process = machine.start(machine.programs / "driftless", *arguments, has_fuse=has_fuse)
    status = process.wait(TIMEOUT_S)
    output = machine.output(process)
    is_refused = refusal is not None and refusal in output
    if status not in (0, -signal.SIGKILL) and not is_refused:
        raise Failure(f"`{' '.join(arguments)}` fails:\n{output}")
    return status != -signal.SIGKILL


def interrupt(machine: Machine, arguments: Sequence[str], refusal: str | None = None) -> None:
    """Repeats a command after the cut, unless it has succeeded. `refusal` says that the first attempt was complete."""
    has_succeeded = execute(machine, arguments, has_fuse=True)
    machine.cut_power()
    if not has_succeeded:
        execute(machine, arguments, refusal=refusal)


def restore_command(file: str, *options: str) -> list[str]:
    return ["snapshot", "restore", file, f"--data-dir={DATA}", *identity(1, 1), *options]


def identity(number: int, size: int) -> list[str]:
    members = ",".join(f"n{other}={peer_url(other)}" for other in range(1, size + 1))
    return [f"--name=n{number}", f"--initial-advertise-peer-urls={peer_url(number)}", f"--initial-cluster={members}"]


def peer_url(number: int) -> str:
    return f"http://127.0.0.1:{3100 + number}"


def encode(data: bytes) -> str:
    return base64.b64encode(data).decode()
