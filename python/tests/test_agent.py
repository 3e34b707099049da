"""The life of an agent that a program starts, and the ways to a running one."""

import asyncio
import os
import signal
import socket
import subprocess
import tempfile
from pathlib import Path
from unittest import mock

from gossip_mesh import AgentUnreachable, Change, Error, Incomplete, InvalidInput, Mesh, Unconfirmed, _invite

from .support import HAS_PROC, LOOPBACK, Case, agent_pid, eventually, pause_agent, soon, take


def ps(pid: int, column: str) -> str:
    command = ["ps", "-ww", "-o", f"{column}=", "-p", str(pid)]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()


def command_line(pid: int) -> str:
    return Path(f"/proc/{pid}/cmdline").read_text() if HAS_PROC else ps(pid, "command")


def is_running(pid: int) -> bool:
    if not HAS_PROC:
        return ps(pid, "stat")[:1] not in ("", "Z")
    try:
        return ") Z " not in Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return False


class AgentTest(Case):
    async def assert_ends(self, pid: int) -> None:
        await eventually(lambda: asyncio.sleep(0, not is_running(pid)))

    async def test_join_returns_when_the_member_has_the_keys(self) -> None:
        first = await self.member("a")
        await first.set("model", "large")
        second = await self.member("b")
        self.assertEqual(await second.api.call("GET /readyz"), {"phase": "ready"})
        self.assertEqual(await second.get("model"), "large")

    async def test_join_works_with_a_temporary_directory_too_long_for_a_socket(self) -> None:
        with (
            tempfile.TemporaryDirectory(suffix="ä" * 50) as folder,
            mock.patch.dict(os.environ, TMPDIR=folder, XDG_RUNTIME_DIR=""),
        ):
            mesh = await self.member("a")
        self.assertEqual(await mesh.api.call("GET /readyz"), {"phase": "ready"})

    async def test_join_uses_the_socket_that_its_arguments_name(self) -> None:
        with tempfile.TemporaryDirectory(dir="/tmp") as folder:
            for name, args in (("a", ["--socket", f"{folder}/a"]), ("b", [f"--socket={folder}/b"])):
                mesh = await self.member(name, args=args)
                self.assertEqual(mesh.address, f"{folder}/{name}")
                await mesh.set("model", "large")

    async def test_a_json_log_is_not_taken_for_the_ready_line(self) -> None:
        with mock.patch.dict(os.environ, GOSSIP_LOG="info", GOSSIP_LOG_FORMAT="json"), self.assertLogs("gossip_mesh"):
            # The agent logs the address of this name before it is ready.
            await self.member("a", bind="localhost:0")
            with self.assertRaises(InvalidInput):
                await self.member("a/b")

    async def test_a_member_that_has_not_joined_says_so(self) -> None:
        await (await self.member("a")).close()
        late = await self.member("b", wait=False)
        with self.assertRaisesRegex(Unconfirmed, "contact"):
            await late.ready(timeout=0)
        with self.assertRaisesRegex(Incomplete, "has not joined yet"):
            await late.get("model", default="a guess")
        self.assertIsNone(await late.get("model", local=True))
        with self.assertLogs("gossip_mesh", "WARNING") as logs:
            self.assertEqual(len(await late.members()), 1)
        self.assertIn("has not joined yet", "".join(logs.output))

    async def test_a_watch_waits_until_its_member_has_joined(self) -> None:
        a = await self.member("a")
        pause_agent(a)
        self.addCleanup(os.kill, agent_pid(a), signal.SIGCONT)
        late = await self.member("b", wait=False)
        await late.set("local", 1)
        changes = late.watch()
        with self.assertLogs("gossip_mesh", "WARNING") as logs:
            first = asyncio.ensure_future(changes.get())
            while not logs.output and not first.done():
                await asyncio.sleep(0.01)
        self.assertFalse(first.done())

        os.kill(agent_pid(a), signal.SIGCONT)
        self.assertEqual((await soon(first)).key, "local")

    async def test_members_meet_by_an_invite_and_leave_when_closed(self) -> None:
        a, b = await self.pair()
        self.assertEqual([it.name for it in await a.members(tags={"role": "b"})], ["b"])
        self.assertNotIn(self.invite, command_line(agent_pid(b)))
        async with a.events("member") as events:
            await b.close()
            while (event := await take(events))["change"] != "left":
                pass
        self.assertEqual(event["name"], "b")
        self.assertFalse(is_running(agent_pid(b)) or os.path.exists(b.address))
        with self.assertRaisesRegex(AgentUnreachable, "closed"):
            await b.get("k")

    async def test_an_empty_variable_founds_no_cluster(self) -> None:
        with mock.patch.dict(os.environ, GOSSIP_INVITE=""), self.assertRaisesRegex(InvalidInput, "set but empty"):
            Mesh.join(bind=LOOPBACK)

    async def test_an_empty_data_dir_is_refused_before_an_invite_is_stored(self) -> None:
        with self.assertRaisesRegex(InvalidInput, "data_dir is empty"):
            Mesh.join(bind=LOOPBACK, data_dir="")

    async def test_a_directory_that_has_joined_a_cluster_founds_another_only_by_force(self) -> None:
        await self.member("a")
        folder = self.folder / "b"
        b = await self.member("b", data_dir=folder)
        await b.set("model", "large")
        await b.close()

        with self.assertRaisesRegex(InvalidInput, "belongs to an encrypted cluster"):
            await Mesh.join(bind=LOOPBACK, data_dir=folder)
        self.assertFalse((folder / "invite").exists())

        for args in (["--force"], []):
            async with Mesh.join(bind=LOOPBACK, data_dir=folder, args=args) as moved:
                self.assertEqual(await moved.get("model"), "large")
        with self.assertRaisesRegex(InvalidInput, "shares no key"):
            await Mesh.join(self.invite, bind=LOOPBACK, data_dir=folder)

    async def test_a_child_without_the_invite_founds_no_cluster_of_its_own(self) -> None:
        withheld = mock.patch.dict(os.environ, GOSSIP_INVITE="", GOSSIP_INVITE_WITHHELD="1")
        with withheld, self.assertRaisesRegex(InvalidInput, "does not pass GOSSIP_INVITE"):
            Mesh.join(bind=LOOPBACK)

    async def test_the_agent_ends_with_a_killed_parent_whose_fork_lives_on(self) -> None:
        await self.member("a")
        parent = await self.program("""
            import os, sys
            from gossip_mesh.blocking import Mesh
            mesh = Mesh.join()
            if os.fork():
                print(mesh._inner._agent._process.pid, mesh.address)
            sys.stdin.read()
        """)
        pid, socket = (await self.line(parent)).split()
        parent.kill()
        await self.assert_ends(int(pid))
        self.assertFalse(os.path.exists(socket))

    async def test_the_agent_ends_when_its_parent_becomes_another_program(self) -> None:
        await self.member("a")
        parent = await self.program("""
            import os
            from gossip_mesh.blocking import Mesh
            print(Mesh.join()._inner._agent._process.pid)
            os.execvp("cat", ["cat"])
        """)
        await self.assert_ends(int(await self.line(parent)))

    async def test_an_agent_without_its_parent_does_not_wait_for_a_running_task(self) -> None:
        a = await self.member("a", args=[*self.args, "--drain-time", "1h"])
        running = asyncio.Event()

        @a.worker("endless")
        async def endless(_: str) -> None:
            running.set()
            await asyncio.Event().wait()

        await a.submit("endless", "")
        await soon(running.wait())

        # The agent takes the end of this pipe for the end of its parent.
        assert a._agent and a._agent._process and a._agent._process.stdin
        a._agent._process.stdin.close()
        await self.assert_ends(agent_pid(a))

    async def test_a_fork_neither_uses_nor_closes_the_mesh_of_its_parent(self) -> None:
        await self.member("a")
        parent = await self.program("""
            import os, sys
            from gossip_mesh import Error
            from gossip_mesh.blocking import Mesh
            with Mesh.join() as mesh:
                mesh.set("k", "kept")
                if not os.fork():
                    try:
                        mesh.get("k")
                    except Error as error:
                        print(error.hint)
                    with Mesh.connect(mesh.address) as own:
                        print(own.get("k"))
                    sys.exit()
                os.wait()
                print(mesh.get("k"))
        """)
        self.assertIn("after the fork", await self.line(parent))
        self.assertEqual([await self.line(parent), await self.line(parent)], ["kept", "kept"])

    async def test_a_founder_chooses_again_if_another_process_takes_its_free_port(self) -> None:
        free_port = _invite._free_port
        with socket.create_server(("127.0.0.1", 0)) as other:
            taken = [other.getsockname()[1]]
            with mock.patch.object(_invite, "_free_port", lambda *args: taken.pop() if taken else free_port(*args)):
                a = await self.member("a", data_dir=self.folder / "a")
        address = (await a.api.call("GET /v1/info"))["bind"]
        self.assertEqual(_invite.contacts_of((self.folder / "a" / "invite").read_text()), [address])

    async def test_a_kept_invite_may_have_a_byte_order_mark(self) -> None:
        kept = self.folder / "invite"
        for encoding in ("utf-8-sig", "utf-16"):
            kept.write_bytes("gossip1:00\r\n".encode(encoding))
            self.assertEqual(_invite.found("gossip", {"data-dir": str(self.folder)}).strip(), "gossip1:00")

        kept.write_bytes(b"gossip1:\xfc")
        with self.assertRaisesRegex(InvalidInput, "invite is not valid UTF-8"):
            _invite.found("gossip", {"data-dir": str(self.folder)})

    async def test_streams_workers_and_tasks_go_on_after_the_agent_is_killed(self) -> None:
        a = await self.member("a", data_dir=self.folder / "a")
        a.worker("upper")(str.upper)
        await a.update({"same": 1, "gone": 2})
        async with a.watch() as changes, a.events("reload") as events:
            self.assertEqual({(await take(changes)).key for _ in range(2)}, {"same", "gone"})
            task = await a.submit("later", "x")
            os.kill(agent_pid(a), signal.SIGKILL)
            self.assertEqual((await take(events))["event"], "lagged")
            await a.delete("gone")
            await a.set("new", 3)
            self.assertEqual({await take(changes) for _ in range(2)}, {Change("new", 3), Change("gone", None, True)})
        a.worker("later")(str.upper)
        self.assertEqual(await soon(a.run("upper", "y")), "Y")
        self.assertEqual(await soon(task.result()), "X")

    async def test_a_founder_with_a_data_directory_keeps_its_cluster(self) -> None:
        invites = []
        for _ in range(2):
            async with Mesh.join(bind=LOOPBACK, data_dir=self.folder / "a") as mesh:
                invites.append((await mesh.api.call("GET /v1/invite", contact="127.0.0.1:1"))["invite"])
        self.assertEqual(*invites)

    async def test_the_first_member_may_be_the_contact_of_its_own_invite(self) -> None:
        await (await self.member("a")).close()
        async with Mesh.join(self.invite) as first, Mesh.join(self.invite) as second:
            self.assertIn(first.name, [it.name for it in await second.members()])

    async def test_a_failed_start_says_why(self) -> None:
        for invite, words in ("hello", "no invite"), ("gossip1:00", "incomplete"), (" ", "empty"):
            with self.assertRaisesRegex(InvalidInput, words):
                await Mesh.join(invite)
        with self.assertRaisesRegex(InvalidInput, "--nonsense"):
            await self.member("a", args=["--nonsense"])
        with mock.patch.dict(os.environ, GOSSIP_BIN=str(self.folder / "none")), self.assertRaisesRegex(Error, "wheel"):
            await self.member("a")
        with self.assertRaisesRegex(AgentUnreachable, "hint: start one"):
            await Mesh.connect(self.folder / "none.sock")

    async def test_joining_fails_if_no_contact_answers(self) -> None:
        a = await self.member("a")
        pause_agent(a)
        self.addCleanup(os.kill, agent_pid(a), signal.SIGCONT)
        (self.folder / "local.toml").write_text('preset = "local"\n[membership]\njoin_timeout = "300ms"\n')
        with self.assertRaisesRegex(Unconfirmed, "cannot join"):
            await self.member("b")
        self.assertEqual(len(await (await self.member("c", wait=False)).members()), 1)

    async def test_a_port_with_a_token_works_like_the_socket(self) -> None:
        (token := self.folder / "token").write_text("0123456789abcdefgh\n")
        token.chmod(0o600)
        a = await self.member("a", args=["--http", LOOPBACK, "--http-token-file", str(token)])
        url = f"http://{(await a.api.call('GET /v1/info'))['http']}"
        async with Mesh.connect(url, token=token.read_text()) as remote:
            await remote.set("k", "v")
            self.assertTrue(await remote.delete("k"))
        with self.assertRaisesRegex(Error, "token"):
            await Mesh.connect(url)

    async def test_a_generated_token_is_found_and_sent_only_to_its_own_port(self) -> None:
        a = await self.member("a", args=["--http", LOOPBACK])
        info = await a.api.call("GET /v1/info")
        async with Mesh.connect(f"http://{info['http']}") as remote:
            await remote.set("k", "v")
        with self.assertRaisesRegex(Error, "token"):
            await Mesh.connect(f"http://{info['http']}", token="a-token-that-is-wrong")

        requests = []

        async def name_the_agents_socket(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            requests.append(await reader.readuntil(b"\r\n\r\n"))
            body = '{"error": "no token", "exit": 2}'
            head = f"HTTP/1.1 401 Unauthorized\r\nGossip-Socket: {a.address}\r\nContent-Length: {len(body)}"
            writer.write(f"{head}\r\n\r\n{body}".encode())
            writer.close()

        async with await asyncio.start_server(name_the_agents_socket, "127.0.0.1") as other:
            with self.assertRaisesRegex(Error, "no token"):
                await Mesh.connect(f"http://127.0.0.1:{other.sockets[0].getsockname()[1]}")
        self.assertEqual([b"Authorization" in request for request in requests], [False, False])

        await a.close()
        self.assertFalse(os.path.exists(info["http_token_file"]))
