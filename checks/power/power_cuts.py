#!/usr/bin/env python3
"""Cuts the power under real members, hosts and commands, and checks that no acknowledged write is lost.

Each round of a scenario cuts before a later sync, until the scenario ends before its cut. A cut tears no write, and
does not model the cache of a drive. The test needs root, and touches only file systems that it has created.
"""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import library
import server
from machine import Cut, DataLoss, Failure, Machine, run

SCENARIOS_AT_ONCE = 3
NEVER = 10**9


@dataclass(frozen=True)
class Scenario:
    play: Callable[[Machine], None]
    syncs: range = range(1, 1000)
    # Whether the scenario also runs without syncs, and must then lose a write.
    has_control: bool = False
    needs_etcd: bool = False


SCENARIOS = {
    scenario.play.__name__.replace("_", "-"): scenario
    for scenario in [
        Scenario(library.three_hosts, range(3, 1000, 11), has_control=True),
        Scenario(server.three_members, range(3, 1000, 7), has_control=True),
        Scenario(library.typed_member, has_control=True),
        Scenario(library.sqlite_member, has_control=True),
        Scenario(server.first_start, has_control=True),
        Scenario(server.moved_log),
        Scenario(server.migration, needs_etcd=True),
        Scenario(server.hand_back, needs_etcd=True),
        Scenario(server.restore),
        Scenario(server.restore_in_place),
        Scenario(server.undo),
        Scenario(server.recovery),
        Scenario(server.snapshot_file),
        Scenario(server.continuous_backup),
    ]
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the folder of `cargo build --workspace --bins --examples`")
    parser.add_argument("--only", action="append", choices=SCENARIOS, help="run this scenario; can be repeated")
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    programs = arguments.programs.resolve()
    if arguments.inside:
        os.chdir(arguments.inside)
        sys.exit(0 if sweep(arguments.only[0], Machine(programs, arguments.inside.parent / "fuse.so")) else 1)

    if obstacle := find_obstacle():
        print(f"SKIPPED: power cuts: {obstacle}")
        return
    with tempfile.TemporaryDirectory() as home:
        source = Path(__file__).with_name("fuse.c")
        run("cc", "-Wall", "-Wextra", "-Werror", "-shared", "-fPIC", source, "-o", f"{home}/fuse.so")
        with ThreadPoolExecutor(SCENARIOS_AT_ONCE) as pool:
            names = arguments.only or SCENARIOS
            passes = list(pool.map(lambda name: run_in_namespaces(name, programs, Path(home)), names))
    sys.exit(0 if all(passes) else 1)


def find_obstacle() -> str | None:
    if os.geteuid() != 0:
        return "they need root"
    for program in ("cc", "ip", "losetup", "mkfs.ext4", "unshare"):
        if not shutil.which(program):
            return f"install {program}"
    if subprocess.run(["unshare", "--mount", "--net", "--pid", "--fork", "true"], capture_output=True).returncode:
        return "they need the permission to create namespaces"
    device = subprocess.run(["losetup", "--find"], capture_output=True, text=True).stdout.strip()
    return None if os.path.exists(device) else "they need loop devices"


def has_etcd() -> bool:
    return bool(shutil.which("etcd")) and b"Version: 3.7." in subprocess.check_output(["etcd", "--version"])


def run_in_namespaces(name: str, programs: Path, home: Path) -> bool:
    """The end of the namespaces ends the processes, and frees the mounts and the loop devices."""
    if SCENARIOS[name].needs_etcd and not has_etcd():
        print(f"SKIPPED: power cuts: {name} needs etcd 3.7")
        return True
    folder = home / name
    folder.mkdir()
    # With the images in memory, the speed of the machine's disk does not matter.
    script = 'mount -t tmpfs tmpfs "$0" && exec "$@" --inside "$0"'
    unshare = ["unshare", "--mount", "--net", "--pid", "--kill-child", "--mount-proc", "sh", "-c", script, str(folder)]
    return subprocess.call([*unshare, sys.executable, "-B", __file__, str(programs), "--only", name]) == 0


def sweep(name: str, machine: Machine) -> bool:
    scenario = SCENARIOS[name]
    rounds = 0
    try:
        for sync in scenario.syncs:
            play(scenario, machine, Cut(sync, keeps_names=rounds % 2 == 1))
            rounds += 1
            if not machine.has_blown_fuse:
                # A missing sync shows best after the end, so that moment gets both kinds of cut.
                play(scenario, machine, Cut(sync, keeps_names=rounds % 2 == 1))
                rounds += 1
                break
        if rounds <= 2:
            raise Failure("the fuse has not noticed any sync")
        if scenario.has_control:
            run_control(scenario, machine)
    except Failure as failure:
        print(f"{name}: FAILED with {machine.cut}: {failure}", flush=True)
        return False
    print(f"{name}: {rounds} rounds passed" + (", and the control lost data" * scenario.has_control), flush=True)
    return True


def run_control(scenario: Scenario, machine: Machine) -> None:
    try:
        play(scenario, machine, Cut(NEVER, keeps_names=False, ignores_syncs=True))
    except DataLoss:
        return
    raise Failure("the control has lost nothing, so the cuts prove nothing")


def play(scenario: Scenario, machine: Machine, cut: Cut) -> None:
    machine.begin_round(cut)
    scenario.play(machine)


if __name__ == "__main__":
    main()
