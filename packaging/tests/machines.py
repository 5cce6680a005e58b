"""An empty Debian machine: systemd in a container, with sshd and a user who may use sudo."""

import os
import shutil
import signal
import subprocess
from pathlib import Path

from support import TARGET, WARNING, Failed, Network, eventually, run

USER = "ann"
# Ends the shell before a command that may change something. A file has the count, because of subshells.
INTERRUPT = """interrupt() {
  [[ $BASH_COMMAND =~ ^(ssh|sudo|driftless\\ member) && ! $BASH_COMMAND =~ (sudo\\ cat|backup\\ verify) ]] || return 0
  (( $(<~/changes) )) || exit 99
  echo $(( $(<~/changes) - 1 )) >~/changes
}
set -o functrace
trap interrupt DEBUG"""


class Machine:
    def __init__(self, folder, number):
        self.name, self.network = f"machine{number}", Network(number)
        self.address = self.network.address
        self.layers, self.root = folder / f"{self.name}-layers", folder / self.name
        self.home = self.root / "home" / USER
        self.create_root(folder / "id_ed25519")
        enter = ""
        for parent in os.environ["CONTROL_GROUPS"].split():
            group = Path(parent, f"{folder.name}-{number}")
            group.mkdir()
            enter += f"echo $$ >{group}/cgroup.procs; "
        nspawn = f"""systemd-nspawn --quiet --boot --directory={self.root} --network-namespace-path={self.network.path}
            --register=no --keep-unit --link-journal=no --resolv-conf=off --console=pipe""".split()
        self.nspawn = subprocess.Popen(["sh", "-ec", enter + 'exec "$@"', "-", *nspawn], stdin=subprocess.DEVNULL)

    def create_root(self, key):
        self.layers.mkdir()
        run("mount", "-t", "tmpfs", "layers", self.layers)
        for folder in self.root, self.layers / "upper", self.layers / "work":
            folder.mkdir()
        layers = f"lowerdir={TARGET}/debian,upperdir={self.layers}/upper,workdir={self.layers}/work"
        run("mount", "-t", "overlay", "-o", layers, "root", self.root)
        (self.root / "etc/hostname").write_text(f"{self.name}\n")
        (self.root / "etc/hosts").write_text(f"127.0.0.1 localhost {self.name}\n")
        (self.root / "etc/resolv.conf").write_text("")
        (self.root / "etc/sudoers.d/user").write_text(f"{USER} ALL=(ALL) NOPASSWD: ALL\n")
        run("chroot", self.root, "/usr/sbin/useradd", "--create-home", "--shell=/bin/bash", USER)
        ssh = self.home / ".ssh"
        ssh.mkdir()
        shutil.copy(key, ssh)
        shutil.copy(key.with_suffix(".pub"), ssh / "authorized_keys")
        shared = "ControlMaster auto\nControlPath ~/.ssh/%h\nControlPersist yes\n"
        (ssh / "config").write_text(f"StrictHostKeyChecking accept-new\n{shared}")
        run("chroot", self.root, "chown", "-R", USER, f"/home/{USER}")

    def wait_for_boot(self):
        def booted():
            assert self.nspawn.poll() is None, "systemd-nspawn has failed"
            self.init = run("pgrep", "--parent", self.nspawn.pid, "--exact", "systemd").strip()
            return self.shell("systemctl is-active ssh multi-user.target").split() == ["active", "active"]

        eventually(booted)

    def shell(self, *commands):
        """Runs the commands as the user, in the home directory. The first that fails ends them."""
        enter = ["nsenter", f"--target={self.init}", "--all", "setpriv", f"--reuid={USER}", f"--regid={USER}"]
        bash = ["bash", "-euo", "pipefail", "-c", "\n".join(["cd", *commands])]
        return run(*enter, "--init-groups", "--reset-env", *bash)

    def allow_quick_restarts(self):
        """systemd refuses the sixth start within ten seconds. Applies to units that are installed later."""
        folder = self.root / "etc/systemd/system/service.d"
        folder.mkdir()
        (folder / "restarts.conf").write_text("[Unit]\nStartLimitIntervalSec=0\n")

    def is_interrupted(self, count, *commands):
        """Runs the last of the commands until it has made `count` changes. Returns whether that ended it early."""
        *setup, procedure = commands
        try:
            self.shell(*setup, f"echo {count} >~/changes", INTERRUPT, procedure)
        except Failed as error:
            if ": exit code 99\n" not in str(error):
                raise
            return True
        return False

    def unit(self, name, unit="driftless"):
        """A property of the unit."""
        return self.shell(f"systemctl show --value --property={name} {unit}").strip()

    def warnings(self):
        """The warnings and errors that Driftless has logged on this machine."""
        journal = self.shell("sudo journalctl --sync", "sudo journalctl --quiet --output=cat _EXE=/usr/bin/driftless")
        return [line for line in journal.splitlines() if WARNING.search(line)]

    def power_off(self):
        try:
            # pytest shows this if the test has failed.
            print(self.shell("sudo journalctl --no-pager --lines=40 --unit=driftless --unit=driftless-backup"))
        finally:
            os.kill(int(self.init), signal.SIGKILL)
            self.nspawn.wait(120)
            run("umount", "--lazy", self.root, self.layers)
            self.network.remove()
