"""What all tests use: commands, conditions, networks, the built files, and the commands of the manual."""

import contextlib
import os
import re
import shutil
import subprocess
import threading
import time
from pathlib import Path

import pytest

REPOSITORY = Path(__file__).parents[2]
TARGET = Path(os.environ["TARGET"])
BLOCK = re.compile(r"^```sh\n(.*?)^```", re.MULTILINE | re.DOTALL)
# Under the name etcd, the program logs JSON.
WARNING = re.compile(r'^\S+ (warn|error) |"level":"(warn|error)"')
QUOTED = re.compile(r"warns? `([^`]+)`")
OF_A_BUSY_MACHINE = [
    "did not run for",
    "others since the last warning",
    "the disk does not respond",
    "the disk responds",
]


class Failed(Exception):
    """A command has exited with an error."""


def run(*command, stdin="", **options):
    words = [str(word) for word in command]
    try:
        done = subprocess.run(words, input=stdin, errors="replace", capture_output=True, timeout=240, **options)
    except subprocess.TimeoutExpired as error:
        pytest.fail(f"{words} does not end:\n{(error.stdout or b'')[-3000:]}\n{(error.stderr or b'')[-3000:]}")
    if done.returncode:
        raise Failed(f"{' '.join(words)}: exit code {done.returncode}\n{done.stdout[-3000:]}{done.stderr[-3000:]}")
    return done.stdout


def eventually(condition):
    """Returns the first true result. A failed command or connection counts as false."""
    end, failure = time.monotonic() + 60, None
    while time.monotonic() < end:
        try:
            if result := condition():
                return result
        except (Failed, OSError) as error:
            failure = error
        time.sleep(0.2)
    pytest.fail(f"the condition does not become true; the last error was: {failure}")


def need(*programs):
    for program in programs:
        if not shutil.which(program):
            pytest.skip(f"install {program}")


def released(pattern):
    [file] = (TARGET / "packages").glob(pattern)
    return file


def earlier_release():
    program = TARGET / "upgrade/driftless-c6999dd3"
    if not program.exists():
        pytest.skip("release 0.1.2 is missing: `cargo xtask upgrade --build c6999dd3` builds it")
    return program


def manual(page, heading):
    """The blocks of shell commands in this section of a page."""
    sections = (REPOSITORY / "docs" / page).read_text().split("\n## ")
    [section] = (section for section in sections if section.startswith(f"{heading}\n"))
    blocks = re.findall(BLOCK, section)
    assert blocks, f"{heading} has no commands"
    return blocks


def steps(guide):
    """The blocks of shell commands in each numbered step of a guide."""
    text = (REPOSITORY / "docs/guides" / guide).read_text()
    sections = re.findall(r"^## \d\. (.*?)(?=^## |\Z)", text, re.MULTILINE | re.DOTALL)
    return ["\n".join(re.findall(BLOCK, section)) for section in sections]


@contextlib.contextmanager
def announced_warnings(guide, machines):
    """Fails if a member or the backup logs a warning within the `with` block, unless the guide quotes words of it."""
    seen = [len(machine.warnings()) for machine in machines]
    yield
    quoted = QUOTED.findall((REPOSITORY / "docs/guides" / guide).read_text())
    logged = [line for machine, count in zip(machines, seen, strict=True) for line in machine.warnings()[count:]]
    unexpected = [line for line in logged if not any(words in line for words in [*quoted, *OF_A_BUSY_MACHINE])]
    assert not unexpected, f"{guide} does not announce:\n" + "\n".join(unexpected)


class Network:
    """A network namespace with the address 10.0.0.NUMBER on the bridge."""

    def __init__(self, number):
        self.name, self.address = f"net{number}", f"10.0.0.{number}"
        self.path = f"/run/netns/{self.name}"
        run("ip", "netns", "add", self.name)
        run("ip", "link", "add", self.name, "type", "veth", "peer", "eth0", "netns", self.name)
        run("ip", "link", "set", self.name, "master", "br0", "up")
        batch = f"link set lo up\naddress add {self.address}/24 dev eth0\nlink set eth0 up\n"
        run("ip", "-netns", self.name, "-batch", "-", stdin=batch + "route add default via 10.0.0.254\n")

    def remove(self):
        run("ip", "link", "delete", self.name)
        run("ip", "netns", "delete", self.name)
        run("ip", "neighbour", "flush", "all")


class Writes:
    """Writes keys while a `with` block runs, and then requires every acknowledged one."""

    def __init__(self, driftless):
        self.driftless, self.acknowledged, self.attempts = driftless, set(), 0

    def __enter__(self):
        self.ended = threading.Event()
        self.thread = threading.Thread(target=self.write)
        self.thread.start()
        return self

    def __exit__(self, failure, *_):
        try:
            if not failure:
                before = len(self.acknowledged)
                eventually(lambda: len(self.acknowledged) > before)
                self.check()
        finally:
            self.ended.set()
            self.thread.join()

    def write(self):
        while not self.ended.wait(0.1):
            self.attempts += 1
            with contextlib.suppress(Failed):
                self.driftless(f"put load/{self.attempts} value")
                self.acknowledged.add(f"load/{self.attempts}")

    def check(self):
        acknowledged = set(self.acknowledged)
        stored = eventually(lambda: self.driftless("get --prefix load/ --keys-only -w simple"))
        assert acknowledged <= set(stored.split())
