"""A cluster with a keyring and key pairs: keys rotate under faults, and agents without valid keys are rejected."""

import asyncio
import json
import signal
from itertools import count

from .agents import Agent, Cluster
from .clock import eventually, now
from .network import execute
from .report import Aborted


class Security:
    """Follows the steps in docs/security.md."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.report, self.random = cluster, cluster.report, cluster.random("keys")
        self.serials = count()
        self.key = self.generate_key()
        for agent in (*cluster.agents, cluster.outsider):
            made = execute(cluster.binary, "keygen", "--json", "--identity", str(agent.file("identity")))
            agent.owner = json.loads(made)["id"]
            agent.file("members").touch()
            self.equip(agent, self.key)

    def generate_key(self) -> str:
        file = self.cluster.folder / f"{next(self.serials)}.key"
        execute(self.cluster.binary, "keygen", str(file))
        return file.read_text()

    @staticmethod
    def equip(agent: Agent, keyring: str, has_key_pair: bool = True) -> None:
        """Writes the agent's keyring, and sets the options for its next start. An empty keyring means none."""
        draft = agent.file("draft")
        draft.touch(mode=0o600)
        draft.write_text(keyring)
        draft.rename(agent.file("keyring"))
        agent.options = [f"--keyring={agent.file('keyring')}"] if keyring else []
        if has_key_pair:
            agent.options += ["--sealed-only", *(f"--{name}={agent.file(name)}" for name in ("identity", "members"))]

    @staticmethod
    async def reload(agent: Agent) -> None:
        # SIGHUP would end a process that does not answer yet. A later process reads the files by itself.
        process = agent.process
        if await agent.answers(120) and agent.process is process:
            agent.send(signal.SIGHUP)

    async def distribute(self, keyring: str, longest_pause: float) -> None:
        for agent in self.random.sample(self.cluster.agents, self.cluster.size):
            self.equip(agent, keyring)
            await self.reload(agent)
            await asyncio.sleep(self.random.random() * longest_pause)

    async def change_key(self, longest_pause: float) -> None:
        async def is_in_use() -> bool:
            answer = await self.random.choice(self.cluster.agents).get("/v1/keyring")
            return "all live members use" in answer.body.get("next", "")

        former, self.key = self.key, self.generate_key()
        self.report.note("add a new key")
        await self.distribute(self.key + former, longest_pause)
        if not await eventually(is_in_use, 180, every=1):
            self.report.violation("key-change", "some member does not use the new key after 180 s")
        self.report.note("remove the old key")
        await self.distribute(self.key, longest_pause)
        self.report.counts["key-changes"] += 1

    async def change_keys_until(self, deadline: float) -> None:
        while now() < deadline:
            await asyncio.sleep(self.random.uniform(2, 15))
            await self.change_key(3)

    async def check_admission(self) -> None:
        outsider, former = self.cluster.outsider, self.key
        await self.change_key(0)
        cases = {
            "without a key": ("", False),
            "with another key": (self.generate_key(), True),
            "with the old key": (former, True),
            "without a key pair": (self.key, False),
        }
        for case, (keyring, has_key_pair) in cases.items():
            self.equip(outsider, keyring, has_key_pair)
            await self.expect_out(outsider, f"an agent {case}", may_get_packets=keyring == self.key)
            outsider.wipe()

        async def has_joined() -> bool:
            is_member = outsider.name in await self.cluster.agents[0].live_members()
            return is_member and bool(await outsider.entries("admission/"))

        # This shows that the keys were the only obstacle above.
        self.equip(outsider, self.key)
        await outsider.start()
        if not await self.report.timed_wait("admission", has_joined, 30):
            self.report.violation("admission", "an agent with the cluster's key and a key pair was not admitted")
        await outsider.stop()

    async def check_denial(self) -> None:
        denied, *others = self.random.sample(self.cluster.agents, self.cluster.size)
        for agent in others:
            agent.file("members").write_text(f"deny {denied.owner}\n")
            await agent.run("reload")
        await asyncio.sleep(2)
        await self.expect_out(denied, "a denied member", may_get_packets=True)
        for agent in (denied, others[0]):
            agent.kill()
        await others[0].start()
        await self.expect_out(denied, "a denied member that restarted", may_get_packets=True)

    async def expect_out(self, outsider: Agent, title: str, may_get_packets: bool) -> None:
        members = [agent for agent in self.cluster.agents if agent is not outsider]
        prefix = f"admission/{next(self.serials)}/"
        inner, outer = f"{prefix}inner", f"{prefix}outer"
        self.cluster.network.start_counting(outsider.host)
        await outsider.start()
        for agent, key in ((members[0], inner), (outsider, outer)):
            if not (await agent.call("PUT", "/v1/key", key=key, value="1")).ok:
                raise Aborted(f"{agent.name} rejected a write in the check of {title}")
        await outsider.call("POST", "/v1/join", 3, contacts=[members[0].address])
        findings = {"had an agreed key set": (await outsider.set_agreed(outer, "1")).ok}
        await asyncio.sleep(6)
        findings["read a key"] = inner in (await outsider.entries(prefix) or {})
        findings["was sent packets"] = not may_get_packets and self.cluster.network.packets_counted() > 0
        for member in members:
            findings[f"wrote a key to {member.name}"] = outer in (await member.entries(prefix) or {})
            findings[f"is a live member for {member.name}"] = outsider.name in await member.live_members()
        if found := [finding for finding, is_true in findings.items() if is_true]:
            self.report.violation("admission", f"{title} {', '.join(found)}")
        else:
            self.report.note(f"{title} stays out")
