"""The admin's commands of docs/security.md, beside a committee, tasks and a member that is off."""

import asyncio
import json
import os
import socket
from unittest import mock

from gossip_mesh import InvalidInput, Mesh, TaskFailed
from gossip_mesh._agent import find_binary
from gossip_mesh._invite import environment_of_jobs

from .support import LOOPBACK, Case, eventually, soon


class AccessTest(Case):
    async def gossip(self, at: Mesh | None, line: str, code: int = 0) -> str:
        """Returns the output, or the error if one is expected."""
        words = [*(["--socket", at.address] if at else []), *line.split()]
        pipe = asyncio.subprocess.PIPE
        process = await asyncio.create_subprocess_exec(find_binary(), *words, cwd=self.folder, stdout=pipe, stderr=pipe)
        output, errors = await process.communicate()
        self.assertEqual(process.returncode, code, errors)
        return (errors + output if code else output).decode().strip()

    async def join(self, name: str, invite: str, bind: str = LOOPBACK) -> Mesh:
        mesh = await Mesh.join(invite, name=name, bind=bind, data_dir=self.folder / name)
        self.addAsyncCleanup(mesh.close)
        return mesh

    async def found(self) -> tuple[Mesh, str]:
        # Nothing else uses this address, so its port stays free.
        host = "127.0.0.92" if os.uname().sysname == "Linux" else "127.0.0.1"
        with socket.create_server((host, 0)) as probe:
            address = f"{host}:{probe.getsockname()[1]}"
        invite = await self.gossip(None, f"invite --new {address} --admin admin.key")
        return await self.join("a", invite, address), invite

    async def test_one_command_expels_a_member(self) -> None:
        a, founding = await self.found()
        shared = await self.gossip(a, "invite --admin admin.key")
        b, off, x = await asyncio.gather(self.join("b", founding), self.join("off", shared), self.join("x", shared))
        await self.gossip(a, "committee a b x")
        await off.close()
        unwanted = await x.submit("echo", "x")
        wanted = await b.submit("echo", "b")

        self.assertIn("a member that stays", await self.gossip(x, "expel x --admin admin.key", 2))
        async with b.lock("held"):
            changed = json.loads(await self.gossip(a, "expel x --admin admin.key --json"))
        self.assertEqual(changed["absent"], ["off"])
        self.assertEqual(sorted(it.name for it in await b.members()), ["a", "b"])

        @a.worker("echo")
        async def echo(text: str) -> str:
            return text

        self.assertEqual(await soon(wanted.result()), "b")
        with self.assertRaisesRegex(TaskFailed, "cancelled"):
            await soon(a.task(unwanted.id).result())

        async def has_two_seats() -> bool:
            return len((await a.api.call("GET /v1/committee"))["members"]) == 2

        await eventually(has_two_seats)
        await x.close()
        for name in ("x", "new-name"):
            with self.assertRaisesRegex(InvalidInput, "the invite is closed"):
                await self.join(name, shared)
        await asyncio.gather(self.join("off", shared), self.join("c", changed["invite"]))
        self.assertRegex(await self.gossip(a, "invites"), "(?m)closed +- +off$")

    async def test_invites_expire_are_revoked_and_reach_no_job(self) -> None:
        a, founding = await self.found()
        dated = await self.gossip(a, "invite --admin admin.key --expires 1ms")
        (self.folder / "leaked.invite").touch(0o600)
        (self.folder / "leaked.invite").write_text(founding)
        await self.gossip(a, "revoke leaked.invite --admin admin.key")
        for name, invite, reason in (("b", founding, "is closed"), ("c", dated, "has expired")):
            with self.assertRaisesRegex(InvalidInput, reason):
                await self.join(name, invite)

        self.assertIn("--admin", await self.gossip(a, "invite", 2))
        plain = await self.gossip(None, "invite --new 127.0.0.1")
        for invite, wish, passed in ((dated, "", None), (plain, "", None), (plain, "1", plain)):
            with mock.patch.dict(os.environ, GOSSIP_INVITE=invite, GOSSIP_PASS_INVITE=wish):
                self.assertEqual(environment_of_jobs().get("GOSSIP_INVITE"), passed)

    async def test_an_expulsion_closes_the_invite_of_an_earlier_machine_of_that_name(self) -> None:
        a, _ = await self.found()
        invites = [await self.gossip(a, "invite --admin admin.key") for _ in range(2)]
        for number, invite in enumerate(invites):
            await (await self.join("laptop", invite)).close()
            (self.folder / "laptop").rename(self.folder / f"laptop-{number}")
        changed = json.loads(await self.gossip(a, "expel laptop --admin admin.key --json"))
        with self.assertRaisesRegex(InvalidInput, "the invite is closed"):
            await self.join("laptop", invites[0])
        self.assertEqual(len(changed["closed"]), 2)

    async def test_revoke_refuses_mistakes_and_closes_unused_invites(self) -> None:
        a, _ = await self.found()
        foreign = await self.gossip(None, "invite --new 127.0.0.1 --admin other.key")
        self.assertIn("another admin", await self.gossip(a, f"revoke {foreign} --admin admin.key", 2))
        self.assertIn("no member is known", await self.gossip(a, f"revoke {'7' * 32} --admin admin.key", 2))

        unused = await self.gossip(a, "invite --admin admin.key")
        await self.join("b", await self.gossip(a, "revoke --every-invite --admin admin.key"))
        with self.assertRaisesRegex(InvalidInput, "the invite is closed"):
            await self.join("c", unused)

    async def test_an_admin_adopts_a_running_cluster_and_is_replaced(self) -> None:
        a = await self.member("a", data_dir=self.folder / "a", args=[])
        file = self.folder / "mesh.invite"
        file.touch(0o600)
        file.write_text(self.invite)
        b = await self.member("b", args=["--invite-file", str(file)])
        for admin in ("first.key", "second.key"):
            file.write_text(await self.gossip(b, f"invite --adopt --admin {admin}"))
            self.assertIn("invite", await self.gossip(b, "reload"))
            self.assertIn("no invite of this admin: a", await self.gossip(b, f"rotate --admin {admin}", 1))
            await a.close()
            a = await self.join("a", file.read_text())
            await self.gossip(b, f"rotate --admin {admin}")
            await self.gossip(a, f"set {admin} 1 --wait all")
            await self.gossip(b, f"get {admin}")
        self.assertIn("not the admin", await self.gossip(a, "rotate --admin first.key", 2))
