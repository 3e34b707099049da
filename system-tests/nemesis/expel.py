"""Expels one of eight members with a single command. With GOSSIP_TIMED=1, it must finish within 5 s.

The others are three plain agents, one behind NAT, one that is offline, a Python program, and a program on an adapter.
The expelled member must be unable to read new data, write or have a task run: while it keeps running, after a restart,
and with its invite under a new name. Before the command, each of these operations must succeed.
The offline member must rejoin automatically, and no other member loses a lock or a task.
"""

import asyncio
import sys
from collections.abc import Awaitable, Callable
from functools import partial
from math import inf
from pathlib import Path

from .agents import Agent, Cluster
from .clock import eventually, now
from .harness import conduct, new_folder, new_parser, program
from .jobs import ENDLESS, SLOTS, Jobs, Kind
from .locks import Locks
from .network import execute
from .report import Aborted
from .workload import Job

MAX_EXPEL_SECONDS = 5
# Seconds for an attempt to take effect. They outlast a lease, and the time without verdicts after a change of the key.
WINDOW = 15
RIGHTS = {"reads", "writes", "gets a task run"}
BRIEF = Kind("brief", lasts=0.3, retries=0)
# The exit code of an agent whose invite is refused.
REFUSED = 2


class Member(Agent):
    def __init__(self, cluster: Cluster, host: int, name: str, invite: str = "mesh") -> None:
        super().__init__(cluster, host)
        self.name = name
        self.invite = cluster.folder / f"{invite}.invite"
        self.options = [f"--bind={self.address}", f"--data-dir={self.file('data')}", "--sealed-only"]

    def arguments(self) -> list[str]:
        return [f"--invite-file={self.invite}", *self.options]

    def save_invite(self, text: str) -> None:
        self.invite.touch(0o600)
        self.invite.write_text(text)

    async def has(self, key: str) -> bool:
        return (await self.get("/v1/key", 2, key=key)).ok

    def exit_code(self) -> int | None:
        return self.process.exit_code() if self.process else None

    async def answers_or_has_ended(self) -> bool:
        return self.exit_code() is not None or (await self.get("/v1/info", 2)).ok


class PythonMember(Member):
    def command(self) -> list[str]:
        here = Path(__file__).resolve().parent
        python = ["env", f"PYTHONPATH={here.parents[1] / 'python/src'}", sys.executable, "-B"]
        options = [f"--name={self.name}", f"--socket={self.socket}", *self.options]
        return [*python, str(here / "python_member.py"), self.binary, str(self.invite), *options]


class AdapterMember(Member):
    """It has no socket for commands, but answers each key `ping/X` with a key `pong/X`."""

    def command(self) -> list[str]:
        return [self.binary, self.name, self.address, str(self.invite)]


class Expulsion:
    def __init__(self, cluster: Cluster, adapter: str) -> None:
        self.cluster = cluster
        self.report = cluster.report
        plain = [Member(cluster, host, f"n{host}") for host in range(3)]
        self.first = plain[0]
        self.hidden = Member(cluster, 3, "hidden")
        self.absent = Member(cluster, 4, "absent")
        # These run all the time. Each holds a lock, submits tasks and works.
        self.steady = [*plain, self.hidden, PythonMember(cluster, 5, "python")]
        self.adapter = AdapterMember(cluster, 6, "adapter")
        self.adapter.binary = adapter
        self.guest = Member(cluster, 7, "guest", invite="guest")
        self.alias = Member(cluster, 8, "alias", invite="guest")
        cluster.agents = sorted([*self.steady, self.absent, self.adapter, self.guest], key=lambda it: it.host)
        cluster.outsider = self.alias
        self.admin = f"--admin={cluster.folder / 'admin.key'}"
        self.jobs = Jobs(cluster)
        self.locks = Locks(cluster)
        # The labels of the attempts whose tasks have run, and of those that must stay without effect.
        self.served: set[str] = set()
        self.forbidden: list[str] = []

    async def expect(self, what: str, condition: Callable[[], Awaitable[bool]], limit: float = 30) -> None:
        begun = now()
        if not await eventually(condition, limit, 0.1):
            raise Aborted(f"timed out after {limit} s waiting for: {what}")
        self.report.note(f"after {now() - begun:.2f} s: {what}")

    async def all_see(self, *further: Member) -> bool:
        names = {member.name for member in (*self.steady, self.adapter, *further)}
        views = await asyncio.gather(*(member.live_members() for member in (*self.steady, *further)))
        return all(view == names for view in views)

    async def sees_nat(self) -> bool:
        rows = (await self.first.get("/v1/members")).body.get("members", [])
        return any(row["name"] == self.hidden.name and row.get("route") for row in rows)

    async def found(self) -> None:
        self.cluster.network.put_behind_nat(self.hidden.host)
        self.first.save_invite(execute(self.cluster.binary, "invite", "--new", self.first.ip, self.admin))
        await self.first.start()
        await self.first.ready()
        self.guest.save_invite(await self.first.run("invite", self.admin))
        self.adapter.spawn()
        await self.cluster.start()
        await self.expect("eight members are alive", partial(self.all_see, self.absent, self.guest))
        await self.expect("the member behind NAT has a special route", self.sees_nat)
        await self.first.run("committee", *(member.name for member in (*self.steady[:4], self.guest)))

    async def attempt(self, member: Member, label: str) -> None:
        """Writes a key for the member to read, and lets it write a key and submit a task."""
        await self.expect(f"{member.name} answers or has ended", member.answers_or_has_ended)
        await self.first.run("set", f"news/{label}", "1")
        write, task = await asyncio.gather(
            member.call("PUT", "/v1/key", key=f"ping/{label}", value="1"),
            member.call("POST", "/v1/tasks", can="attempt", data=label),
        )
        self.report.note(f"{label}: the write has the status {write.status}, and the task {task.status}")

    async def serve_attempts(self, member: Member) -> None:
        async with member.follow("/v1/tasks/work", can=["attempt"], slots=1) as orders:
            while (order := await orders.get())["event"] != "closed":
                if order["event"] == "run":
                    self.served.add(order["data"])
                    await member.call("POST", "/v1/tasks/end", task=order["task"], result="")
        raise Aborted(f"the worker of {member.name} has ended")

    async def rights(self, member: Member, label: str) -> set[str]:
        """The parts of an attempt that have taken effect."""
        copies = [other.has(f"{kind}/{label}") for other in (*self.steady, self.absent) for kind in ("ping", "pong")]
        effects = {
            "writes": any(await asyncio.gather(*copies)),
            "reads": await member.has(f"news/{label}"),
            "gets a task run": label in self.served,
        }
        return {right for right, has_effect in effects.items() if has_effect}

    async def expect_access(self, member: Member, label: str) -> None:
        async def has_all_rights() -> bool:
            return await self.rights(member, label) == RIGHTS and await self.first.has(f"pong/{label}")

        await self.attempt(member, label)
        await self.expect(f"{label}: it reads, writes and gets a task run", has_all_rights, WINDOW)

    async def expect_no_access(self, member: Member, label: str) -> None:
        rights: set[str] = set()

        async def has_all_rights() -> bool:
            rights.update(await self.rights(member, label))
            return rights == RIGHTS

        self.forbidden.append(label)
        # A refused agent ends soon, so the watch begins at once.
        await asyncio.gather(self.attempt(member, label), eventually(has_all_rights, WINDOW))
        for right in sorted(rights):
            self.report.violation("access", f"{label}: {member.name} {right}")
        code = member.exit_code()
        last_words = " ".join(member.log()[-2:])
        self.report.note(f"{label}: {member.name} " + ("runs on" if code is None else f"has ended: {last_words}"))
        if code is not None:
            member.process = None
            if code != REFUSED or "closed" not in last_words:
                self.report.violation("exit", f"{label}: the code is {code}, and the cause should be a closed invite")

    async def controls(self) -> None:
        await self.expect_access(self.guest, "invited")
        await self.guest.stop()
        self.guest.spawn()
        await self.expect_access(self.guest, "invited-restarted")
        self.alias.spawn()
        await self.expect_access(self.alias, "invited-renamed")
        await self.alias.stop()
        self.alias.wipe()
        self.alias.name = "second-alias"

    async def expel(self) -> None:
        begun = now()
        await self.first.run("expel", self.guest.name, self.admin)
        self.report.latency("gossip expel", now() - begun, MAX_EXPEL_SECONDS)

    async def aftermath(self) -> None:
        await self.expect_no_access(self.guest, "expelled")

        # It starts with the old key, which the guest still uses.
        self.absent.spawn()
        await asyncio.gather(
            self.expect("the offline member has rejoined", partial(self.all_see, self.absent)),
            self.expect_no_access(self.guest, "expelled-during-return"),
        )

        self.guest.kill()
        self.guest.spawn()
        await self.expect_no_access(self.guest, "expelled-restarted")
        self.alias.spawn()
        await self.expect_no_access(self.alias, "expelled-renamed")

        for member in (*self.steady, self.absent):
            await self.expect_access(member, f"kept-{member.name}")
        await self.hidden.run("submit", "--can=python", "--text=hello", "--wait")
        await self.expect("seven members are alive", partial(self.all_see, self.absent))

    async def hold_lock(self, member: Member) -> None:
        await self.locks.claim(member, f"lock-{member.name}", inf)
        self.report.violation("lock-lost", f"{member.name} does not hold its lock")

    async def submit(self, member: Member, kind: Kind) -> None:
        try:
            await self.jobs.submit(member, kind)
        except Aborted as error:
            self.report.violation("submit", str(error))

    async def occupy_guest(self) -> None:
        """Fills the guest's slots with tasks that others must take over. It has to be the only worker."""

        async def all_run() -> bool:
            return all(task.runs for task in self.jobs.tasks)

        await asyncio.gather(*(self.submit(self.first, ENDLESS) for _ in range(SLOTS)))
        await self.expect("the guest runs tasks of another member", all_run)

    async def submit_tasks(self, member: Member) -> None:
        await self.submit(member, ENDLESS)
        while not self.jobs.stops_are_over.is_set():
            await self.submit(member, BRIEF)
            await asyncio.sleep(1)

    async def is_busy(self) -> bool:
        running = [task for task in self.jobs.tasks if task.kind == ENDLESS and task.runs]
        return len(running) - SLOTS == len(self.locks.tenures) == len(self.steady)

    async def judge(self) -> None:
        for label in self.forbidden:
            if rights := await self.rights(self.guest, label):
                self.report.violation("access", f"{label}, at the end: {sorted(rights)}")
        self.guest.kill()
        await self.jobs.judge()
        for task in self.jobs.tasks:
            if task.kind == ENDLESS and sum(run.agent != self.guest.name for run in task.runs) != 1:
                self.report.violation("task-runs", str(task))

    async def check(self) -> None:
        await self.found()
        async with asyncio.TaskGroup() as group:

            def at_each(job: Callable[[Member], Job]) -> list[asyncio.Task[None]]:
                return [group.create_task(job(member)) for member in self.steady]

            workers = at_each(self.serve_attempts)
            await self.controls()
            await self.absent.stop()
            workers.append(group.create_task(self.jobs.work(self.guest)))
            await self.occupy_guest()
            workers += at_each(self.jobs.work)
            holders = at_each(self.hold_lock)
            submitters = at_each(self.submit_tasks)
            await self.expect("one member is offline", partial(self.all_see, self.guest))
            await self.expect("locks are held, and tasks run", self.is_busy)
            await self.expel()
            await self.aftermath()
            self.jobs.stops_are_over.set()
            await asyncio.gather(*submitters)
            await self.judge()
            for client in workers + holders:
                client.cancel()
        # A kill would let the Python member's agent outlive the check.
        await self.steady[-1].stop()


def main() -> int:
    parser = new_parser(__doc__)
    parser.add_argument("--adapter", type=program, required=True, help="the example `invited` of gossip-examples")
    options = parser.parse_args()
    cluster = Cluster(options.binary, new_folder(), seed=1, size=8)
    return conduct(cluster, "expel", Expulsion(cluster, options.adapter).check, 400)


if __name__ == "__main__":
    sys.exit(main())
