"""One process of `python -m gossip_mesh`."""

import argparse
import asyncio
import contextlib
import functools
import io
import logging
import math
import os
import signal
import socket
import sys
import threading
from collections.abc import Awaitable

from ._http import log
from ._loops import in_service, start_service, tell
from ._modules import Modules, skills_of
from ._retirement import Retirement, Sources
from ._run import job_log
from ._stage import EXIT_SECONDS, RETIRE, Stage
from ._watchdog import watchdog
from .errors import Error
from .mesh import Mesh

# A stopped function gets the grace to return, and at least this time. Then its process is replaced.
_MIN_HUNG_SECONDS = 1


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser()
    parser.add_argument("lifeline", type=int)
    parser.add_argument("grace", type=float)
    parser.add_argument("modules", nargs="+")
    parser.add_argument("--skill", action="append", default=[])
    parser.add_argument("--slots", type=int)
    parser.add_argument("--reload", action="store_true")
    parser.add_argument("--verbose", action="store_true")
    return parser.parse_args()


def _listen(lifeline: socket.socket, retirement: Retirement) -> asyncio.Event:
    """Follows the supervisor and the signals. Returns the event with which they stop this process."""
    loop = asyncio.get_running_loop()
    stop = asyncio.Event()
    loop.add_signal_handler(signal.SIGTERM, stop.set)
    loop.add_signal_handler(signal.SIGINT, stop.set)
    os.register_at_fork(after_in_child=_reset_signals)

    def follow_supervisor() -> None:
        with contextlib.suppress(OSError):
            while lifeline.recv(1) == RETIRE:
                retirement.has_successor = True
        tell(loop, stop.set)

    threading.Thread(target=follow_supervisor, daemon=True).start()
    return stop


async def _ends_before(stop: asyncio.Event, work: Awaitable[object]) -> bool:
    """Awaits the work, or cancels it at the stop."""
    working = asyncio.ensure_future(work)
    stopping = asyncio.create_task(stop.wait())
    await asyncio.wait([working, stopping], return_when=asyncio.FIRST_COMPLETED)
    stopping.cancel()
    if working.cancel():
        return False
    working.result()
    return True


async def _work(modules: Modules, lifeline: socket.socket, arguments: argparse.Namespace) -> None:
    jobs = modules.jobs(arguments.skill)
    hung_after = max(arguments.grace, _MIN_HUNG_SECONDS)
    watchdog.grace = hung_after + _MIN_HUNG_SECONDS
    retirement = Retirement(lifeline, hung_after, Sources() if arguments.reload else None)
    stop = _listen(lifeline, retirement)

    for hook in modules.start_coroutines():
        if not await _ends_before(stop, hook):
            return

    # By default, `dictConfig` and `fileConfig` disable all loggers that exist when a module or a hook calls them.
    log.disabled = job_log.disabled = False

    async with Mesh.connect(patience=math.inf, slots=arguments.slots) as mesh:
        if stop.is_set():
            return
        log.info("offering %s", ", ".join(skills_of(jobs)))
        Stage.OFFERING.report(lifeline)
        try:
            mesh._offer(jobs)
            watch = start_service(retirement.watch(list(mesh._workers)))
            if await _ends_before(stop, mesh._seated()):
                Stage.READY.report(lifeline)
        except Exception:
            Stage.FAILED.report(lifeline)
            raise
        await mesh._serve(stop, arguments.grace)
        watch.cancel()
        if any(it.unfinished(None) for it in mesh._workers):
            await in_service(functools.partial(_keep_jobs_until_exit, mesh))


async def _keep_jobs_until_exit(mesh: Mesh) -> None:
    """A thread runs until the process ends. If its connection closed earlier, its job would run twice at once."""
    mesh._service_api.hold_streams_until_exit()
    watchdog.watch(mesh, EXIT_SECONDS)


def _reset_signals() -> None:
    """A fork, such as one of a process pool, would pass its signals on to this process."""
    signal.set_wakeup_fd(-1)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.default_int_handler)


def main() -> None:
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(line_buffering=True)
    arguments = _arguments()
    lifeline = socket.socket(fileno=arguments.lifeline)
    lifeline.set_inheritable(False)
    try:
        modules = Modules(arguments.modules)
        # This has no effect if a module has set the log up.
        logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s [%(process)d] %(name)s: %(message)s")
        if arguments.verbose:
            job_log.setLevel(logging.DEBUG)
        asyncio.run(_work(modules, lifeline, arguments))
    except Error as error:
        sys.exit(f"error: {error}")


if __name__ == "__main__":
    main()
