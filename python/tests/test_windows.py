"""A client on Windows. GOSSIP_WINE_PYTHON names a python.exe for wine. Without it, this Python loses its Unix calls."""

import asyncio
import os
import subprocess
import sys

from .support import LOOPBACK, PATIENCE, Case

CLIENT = """
import asyncio, concurrent.futures.thread, ctypes, os, random, signal, sys, tempfile, time

if sys.platform != "win32":
    asyncio.new_event_loop().close()  # From 3.14 on, asyncio reads the platform at its first loop.
    del os.register_at_fork, os.fork, os.getuid, os.killpg, os.sysconf
    del signal.SIGURG, signal.SIGKILL, signal.pthread_kill, time.clock_gettime
    sys.platform = "win32"

from gossip_mesh import Error
from gossip_mesh.blocking import Mesh

with Mesh.connect(sys.argv[1]) as mesh:
    with mesh.watch() as changes:
        mesh.set("key", "value")
        print(next(changes).value)
    mesh.worker("double")(lambda it: 2 * it)
    print(mesh.map("double", [1, 2]), len(mesh.run("double", "x" * 300_000)))
    with mesh.lock("lock"):
        print("locked")

for needs_unix in (lambda: Mesh.join(bind="127.0.0.1:0"), Mesh.connect, lambda: Mesh.connect("agent.sock")):
    try:
        needs_unix()
    except Error as error:
        print("refused" if "WSL" in str(error) else error)
"""


class WindowsTest(Case):
    async def test_a_client_of_a_port_works_and_the_rest_points_to_wsl(self) -> None:
        a = await self.member("a", args=[*self.args, "--http", LOOPBACK, "--insecure"])
        await a.set_committee("a")
        url = f"http://{(await a.api.call('GET /v1/info'))['http']}"

        exe = os.environ.get("GOSSIP_WINE_PYTHON")
        command = [*(["wine", exe] if exe else [sys.executable]), "-c", CLIENT, url]
        environment = os.environ | {"XDG_RUNTIME_DIR": str(self.folder), "GOSSIP_SOCKET": ""}
        done = await asyncio.to_thread(
            subprocess.run, command, input="", env=environment, capture_output=True, text=True, timeout=PATIENCE
        )
        expected = ["value", "[2, 4] 600000", "locked", *["refused"] * 3]
        self.assertEqual((done.returncode, done.stdout.splitlines()), (0, expected), done.stderr)
