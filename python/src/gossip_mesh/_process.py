"""One process of `python -m gossip_mesh`. Arguments: the descriptor of its lifeline, the grace, and the modules."""

import asyncio
import contextlib
import importlib
import logging
import os
import signal
import socket
import sys
import threading
from types import ModuleType

from ._http import log
from ._loops import start_service, tell
from ._stage import Stage
from ._watchdog import watchdog
from .errors import Error, InvalidInput
from .mesh import Mesh

# A stopped function gets the grace to return, and at least this time. Then its process is replaced.
_MIN_HUNG_SECONDS = 1
_EXIT_HUNG = 75


def _load(name: str) -> ModuleType:
    try:
        return importlib.import_module(name)
    except ModuleNotFoundError as error:
        if not f"{name}.".startswith(f"{error.name}."):
            raise
        hint = "name it as in `import`, without .py, and start the command in its folder or set PYTHONPATH"
        raise InvalidInput(f"there is no module {name}", hint) from None


async def _replace_when_hung(mesh: Mesh, grace: float) -> None:
    """Only the end of the process frees the slot of a hung thread. This runs in the service loop, which never hangs."""
    workers = list(mesh._workers)
    while max(it.hung_seconds for it in workers) < max(grace, _MIN_HUNG_SECONDS):
        await asyncio.sleep(0.25)
    log.error("a function does not return after its task was stopped, so this process ends")
    await asyncio.gather(*(it.retire() for it in workers))
    await asyncio.wait([asyncio.create_task(it.finished()) for it in workers], timeout=max(grace, _MIN_HUNG_SECONDS))
    with contextlib.suppress(OSError, ValueError):
        sys.stdout.flush()
    os._exit(_EXIT_HUNG)


async def _work(modules: list[ModuleType], lifeline: socket.socket, grace: float) -> None:
    loop = asyncio.get_running_loop()
    stop = asyncio.Event()
    loop.add_signal_handler(signal.SIGTERM, stop.set)
    loop.add_signal_handler(signal.SIGINT, stop.set)
    os.register_at_fork(after_in_child=_reset_signals)

    def wait_for_supervisor() -> None:
        with contextlib.suppress(OSError):
            lifeline.recv(1)
        tell(loop, stop.set)

    async with Mesh.connect() as mesh:
        watchdog.grace = max(grace, _MIN_HUNG_SECONDS) + _MIN_HUNG_SECONDS
        Stage.OFFERING.report(lifeline)
        try:
            mesh.offer(*modules)
            watch = start_service(_replace_when_hung(mesh, grace))
            await mesh._seated()
        except Exception:
            Stage.FAILED.report(lifeline)
            raise
        threading.Thread(target=wait_for_supervisor, daemon=True).start()
        Stage.READY.report(lifeline)
        await mesh._serve(stop, grace)
        watch.cancel()


def _reset_signals() -> None:
    """A fork, such as one of a process pool, would pass its signals on to this process."""
    signal.set_wakeup_fd(-1)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.default_int_handler)


def main(descriptor: str, grace: str, *names: str) -> None:
    lifeline = socket.socket(fileno=int(descriptor))
    lifeline.set_inheritable(False)
    try:
        modules = [_load(name) for name in names]
        # This has no effect if a module has set the log up.
        logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s [%(process)d] %(name)s: %(message)s")
        asyncio.run(_work(modules, lifeline, float(grace)))
    except Error as error:
        sys.exit(f"error: {error}")


if __name__ == "__main__":
    main(*sys.argv[1:])
