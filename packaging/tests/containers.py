"""Runs an image under crun, with the rules by which Docker and the kubelet combine it with their settings."""

import copy
import dataclasses
import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from support import run

# crun refuses machines with both versions of control groups, also if it is to use none.
CRUN = ["unshare", "--mount", "sh", "-c", 'umount -qR /sys/fs/cgroup; mount -t cgroup2 none /sys/fs/cgroup; exec "$@"']
CRUN += ["-", "crun", "--cgroup-manager=disabled"]
# Those of Docker's defaults that concern files.
ROOT_CAPABILITIES = ["CAP_CHOWN", "CAP_DAC_OVERRIDE", "CAP_FOWNER"]


@dataclasses.dataclass
class Image:
    root: Path
    config: dict
    specification: dict

    @staticmethod
    def pull(source, folder, **options):
        layout = f"{folder}/layout:pulled"
        run("skopeo", "copy", source, f"oci:{layout}", **options)
        run("umoci", "unpack", "--image", layout, folder / "bundle")
        config = json.loads(run("skopeo", "inspect", "--config", f"oci:{layout}"))["config"]
        return Image(folder / "bundle/rootfs", config, json.loads((folder / "bundle/config.json").read_text()))

    def with_program(self, program, folder, config):
        """Stands for another project's image, or for an earlier one of ours."""
        shutil.copytree(self.root, folder, symlinks=True)
        shutil.copy(program, folder / "usr/local/bin/driftless")
        for library in subprocess.run(["ldd", program], capture_output=True, text=True).stdout.split():
            if library.startswith("/"):
                run("install", "-D", library, f"{folder}{library}")
        return Image(folder, {"Env": ["PATH=/usr/local/bin"], "WorkingDir": "/", **config}, self.specification)


class Container:
    """Its root is read-only. `mounts` maps its paths to those of this machine."""

    def __init__(self, image, folder, network, *, entrypoint=None, command=None, env=None, mounts=None, user=0):
        self.bundle = Path(tempfile.mkdtemp(dir=folder))
        self.id = self.bundle.name
        self.exec_options = [f"--user={user}:{user}", self.id]
        (self.bundle / "hosts").write_text("127.0.0.1 localhost\n")
        mounts = {"/etc/hosts": self.bundle / "hosts", **(mounts or {})}
        for volume in image.config.get("Volumes", {}).keys() - mounts.keys():
            mounts[volume] = shutil.copytree(f"{image.root}{volume}", self.bundle / volume.replace("/", "-"))
        if entrypoint is None:
            entrypoint, command = image.config.get("Entrypoint", []), command or image.config["Cmd"]

        specification = copy.deepcopy(image.specification)
        # The runtime creates mount points, which another container must not see.
        run("cp", "--archive", "--link", image.root, self.bundle / "root")
        specification["root"] = {"path": "root", "readonly": True}
        specification["process"].update(
            terminal=False,
            args=entrypoint + (command or []),
            env=image.config["Env"] + [f"{name}={value}" for name, value in (env or {}).items()],
            cwd=image.config["WorkingDir"],
            user={"uid": user, "gid": user},
            capabilities=dict.fromkeys(["bounding", "effective", "permitted"], [] if user else ROOT_CAPABILITIES),
        )
        self.env = specification["process"]["env"]
        specification["mounts"] = [it for it in specification["mounts"] if it["destination"] in ("/proc", "/dev")]
        for path, source in mounts.items():
            specification["mounts"].append({"destination": path, "source": str(source), "options": ["rbind"]})
        namespaces = [{"type": name} for name in ("mount", "pid", "ipc", "uts")]
        specification["linux"] = {"namespaces": [*namespaces, {"type": "network", "path": network.path}]}
        (self.bundle / "config.json").write_text(json.dumps(specification))
        self.start()

    def start(self):
        self.process = subprocess.Popen([*CRUN, "run", "--bundle", self.bundle, self.id], stdin=subprocess.DEVNULL)

    def execute(self, command, stdin="", **env):
        # With --env, crun drops the variables of the container.
        variables = [f"--env={it}" for it in self.env + [f"{name}={value}" for name, value in env.items()]]
        return run(*CRUN, "exec", *variables, *self.exec_options, *command.split(), stdin=stdin)

    def stop(self):
        """Returns the exit code. crun forwards the signal."""
        self.process.terminate()
        return self.process.wait(60)


def run_pod(pod, image, folder, network, mounts):
    """Starts the only container of a pod. `mounts` has the files of its volumes by name, and others by path."""
    [container] = pod["spec"]["containers"]
    env = {}
    for variable in container.get("env", []):
        if "valueFrom" in variable:
            assert variable["valueFrom"]["fieldRef"]["fieldPath"] == "metadata.name"
        value = variable.get("value", pod["metadata"]["name"])
        for name, known in env.items():
            value = value.replace(f"$({name})", known)
        env[variable["name"]] = value
    security = pod["spec"]["securityContext"]
    paths = {path: source for path, source in mounts.items() if path.startswith("/")}
    for mount in container["volumeMounts"]:
        paths[mount["mountPath"]] = source = mounts[mount["name"]]
        if "fsGroup" in security:
            os.chown(source, 0, security["fsGroup"])
            source.chmod(0o2775)
    command = {"entrypoint": container.get("command"), "command": container.get("args")}
    return Container(image, folder, network, env=env, mounts=paths, user=security.get("runAsUser", 0), **command)


def probe(pod, kind, network):
    """Whether the probe succeeds, or the pod has none. The kubelet asks from outside of the container."""
    [container] = pod["spec"]["containers"]
    if kind not in container:
        return True
    get = container[kind]["httpGet"]
    ports = {port["name"]: port["containerPort"] for port in container.get("ports", [])}
    url = f"http://{get.get('host', network.address)}:{ports.get(get['port'], get['port'])}{get['path']}"
    # A probe of a pod on the node's network names the loopback address.
    enter = ["nsenter", f"--net={network.path}"] if pod["spec"].get("hostNetwork") else []
    curl = [*enter, "curl", "--noproxy", "*", "--fail", "--max-time", str(container[kind]["timeoutSeconds"]), url]
    return subprocess.run(curl, capture_output=True).returncode == 0
