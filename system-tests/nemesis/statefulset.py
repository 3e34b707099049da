"""Runs the pods of the StatefulSet in namespaces, without Docker or Kubernetes.

Command line, variables, user, volumes and probes come from the manifest and the Dockerfile. The pods start before the
name of their service resolves. Then the key changes, the pods are replaced in turn, and all restart as another user.
"""

import asyncio
import json
import os
import re
import shlex
import shutil
import signal
import sys
from pathlib import Path

import yaml  # type: ignore[import-untyped]
from launcher import Process

from .agents import Agent, Cluster
from .api import Json
from .clock import eventually
from .harness import conduct, new_folder, new_parser
from .network import execute
from .report import Aborted


def require(holds: object, expectation: str) -> None:
    if not holds:
        raise Aborted(f"expected: {expectation}")


class Manifest:
    def __init__(self, folder: Path) -> None:
        objects = {it["kind"]: it for it in yaml.safe_load_all((folder / "kubernetes.yaml").read_text())}
        self.name: str = objects["StatefulSet"]["metadata"]["name"]
        self.spec: Json = objects["StatefulSet"]["spec"]
        self.pod: Json = self.spec["template"]["spec"]
        self.container: Json = self.pod["containers"][0]

        image = dict(re.findall(r"^(ENV|ENTRYPOINT) (.*)", (folder / "Dockerfile").read_text(), re.MULTILINE))
        self.entrypoint: list[str] = json.loads(image["ENTRYPOINT"])
        self.variables: dict[str, str] = dict(word.split("=") for word in image["ENV"].split())

        service = objects["Service"]["spec"]
        labels = self.spec["template"]["metadata"]["labels"]
        budget = objects["PodDisruptionBudget"]["spec"]
        require(objects["Service"]["metadata"]["name"] == self.spec["serviceName"], "the set names its service")
        require(service["clusterIP"] == "None" and service["publishNotReadyAddresses"], "DNS has every pod")
        require(service["selector"] == budget["selector"]["matchLabels"] == labels, "the selectors match the pods")
        require(self.spec["podManagementPolicy"] == "Parallel", "the pods start together")


class PodProcess(Process):
    """The `unshare` command whose child is process 1 of a pod. It ends when that child does."""

    def send(self, number: signal.Signals) -> None:
        """Signals process 1 of the pod, because `unshare` passes nothing on."""
        if self.exit_code() is None:
            for child in Path(f"/proc/{self.pid}/task/{self.pid}/children").read_text().split():
                os.kill(int(child), number)


class Pod(Agent):
    """The agent is process 1 in a read-only root directory, which has the host's libraries."""

    process_type = PodProcess

    def __init__(self, cluster: Cluster, host: int, manifest: Manifest) -> None:
        super().__init__(cluster, host)
        self.manifest = manifest
        self.name = f"{manifest.name}-{host}"
        self.root = self.file("root")
        self.socket = self.inside(manifest.variables["GOSSIP_SOCKET"])
        self.security: Json = dict(manifest.pod["securityContext"])
        self.volumes = {it["name"]: self.inside(it["mountPath"]) for it in manifest.container["volumeMounts"]}

    def inside(self, path: str) -> Path:
        return self.root / path.lstrip("/")

    def set_secret(self, invite: str) -> None:
        volume = next(it for it in self.manifest.pod["volumes"] if "secret" in it)
        file = self.volumes[volume["name"]] / "..data/invite"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(invite)
        file.chmod(volume["secret"]["defaultMode"])
        os.chown(file, 0, self.security["fsGroup"])
        link = self.volumes[volume["name"]] / "invite"
        link.unlink(missing_ok=True)
        link.symlink_to("..data/invite")

    def mounts(self) -> list[list[str]]:
        """The commands that set up the root directory. They give the volumes to the group, as the kubelet does."""
        root = str(self.root)
        shared = {path: path for path in ("/usr/lib", "/usr/lib64", "/lib", "/lib64", "/proc", "/dev")}
        shared |= {path: path for path in ("/etc/hosts", "/etc/host.conf", "/etc/nsswitch.conf")}
        shared[self.manifest.entrypoint[0]] = self.binary
        commands = [["mount", "--bind", root, root]]
        for path, source in shared.items():
            if Path(source).exists():
                target = self.inside(path)
                target.parent.mkdir(parents=True, exist_ok=True)
                commands.append(["mkdir", "-p", str(target)] if Path(source).is_dir() else ["touch", str(target)])
                commands.append(["mount", "--bind", "-o", "ro", source, str(target)])
        for mount in self.manifest.container["volumeMounts"]:
            if not mount.get("readOnly"):
                folder = str(self.volumes[mount["name"]])
                commands += [
                    ["mkdir", "-p", "-m", "2770", folder],
                    ["chgrp", "-R", str(self.security["fsGroup"]), folder],
                    ["chmod", "-R", "g+rwX", folder],
                    ["mount", "--bind", folder, folder],
                ]
        return [*commands, ["mount", "-o", "remount,bind,ro", root]]

    def command(self) -> list[str]:
        container = self.manifest.container
        fields = {"metadata.name": self.name, "status.podIP": self.ip}
        variables = {it["name"]: fields[it["valueFrom"]["fieldRef"]["fieldPath"]] for it in container["env"]}
        arguments = [re.sub(r"\$\((\w+)\)", lambda name: variables[name[1]], word) for word in container["args"]]

        start = ["exec", "env", "-i", *map("=".join, (self.manifest.variables | variables).items())]
        start += [shutil.which("chroot") or "/usr/sbin/chroot", f"--groups={self.security['fsGroup']}"]
        start += [f"--userspec={self.security['runAsUser']}:{self.security['runAsGroup']}", str(self.root)]
        script = "\n".join(map(shlex.join, [*self.mounts(), start + self.manifest.entrypoint + arguments]))
        return ["unshare", "--pid", "--fork", "--mount-proc", "sh", "-ec", script]

    async def passes(self, probe: str, limit: float = 30) -> bool:
        """Repeats a probe from outside the pod until it passes."""
        request = self.manifest.container[probe]["httpGet"]
        ports = {it["name"]: it["containerPort"] for it in self.manifest.container["ports"]}
        url = f"http://{self.ip}:{ports[request['port']]}{request['path']}"

        async def attempt() -> bool:
            try:
                self.cluster.network.at(None, "curl", "--fail", "--noproxy", "*", "--max-time", "1", url)
            except Aborted:
                return False
            return True

        return await eventually(attempt, limit, 0.1)


async def start_all(pods: list[Pod], service: str) -> None:
    for pod in pods:
        pod.move()
        pod.set_hosts()
        pod.spawn()
    for pod in pods:
        require(await pod.passes("startupProbe") and await pod.passes("livenessProbe"), f"{pod.name} lives")
        require(not await pod.passes("readinessProbe", 0.3), f"{pod.name} is not ready while it is alone")
    pods[0].cluster.publish(service)
    for pod in pods:
        require(await pod.passes("readinessProbe"), f"{pod.name} gets ready")


async def change_key(pods: list[Pod]) -> None:
    async def all_use_first_key() -> bool:
        keyrings = [(await pod.get("/v1/keyring")).body["lines"] for pod in pods]
        return all(lines[0]["key"] != former and len(lines[0]["members"]) == len(pods) - 1 for lines in keyrings)

    former = (await pods[0].get("/v1/keyring")).body["lines"][0]["key"]
    for step in ("--add-key", "--first-key"):
        invite = await pods[0].run("invite", step)
        for pod in pods:
            pod.set_secret(invite)
            await pod.run("reload")
        require(await eventually(all_use_first_key, 30), f"all use the new key after {step}")


async def check(cluster: Cluster, pods: list[Pod], service: str) -> None:
    async def require_data(pod: Pod) -> None:
        for options in ([], ["--agreed"]):
            require((await pod.run("get", *options, "key")).strip() == "kept", f"{pod.name} has the data")

    invite = execute(cluster.binary, "invite", "--new", service)
    for pod in pods:
        pod.set_secret(invite)
    await start_all(pods, service)
    await pods[0].run("set", "key", "kept")
    await pods[0].run("set", "--agreed", "key", "kept")

    cluster.report.note("change the key")
    await change_key(pods)

    for pod in reversed(pods):
        cluster.report.note(f"replace {pod.name}")
        await pod.stop()
        pod.move()
        cluster.publish(service)
        pod.spawn()
        require(await pod.passes("readinessProbe"), f"{pod.name} becomes ready at its new address")
        await require_data(pod)

    cluster.report.note("restart all as another user")
    await asyncio.gather(*(pod.stop() for pod in pods))
    for pod in pods:
        pod.security["runAsUser"] += 1
    await start_all(pods, service)
    await asyncio.gather(*map(require_data, pods))


def main() -> int:
    parser = new_parser(__doc__)
    parser.add_argument("folder", type=Path, help="the folder with the Dockerfile and kubernetes.yaml")
    options = parser.parse_args()
    manifest = Manifest(options.folder)
    cluster = Cluster(options.binary, new_folder(), seed=1, size=manifest.spec["replicas"])
    pods = [Pod(cluster, host, manifest) for host in range(cluster.size)]
    cluster.agents = [*pods]
    return conduct(cluster, "pods", lambda: check(cluster, pods, manifest.spec["serviceName"]), 300)


if __name__ == "__main__":
    sys.exit(main())
