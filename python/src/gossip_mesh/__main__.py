"""Runs the workers declared in the given modules, in supervised processes that share one agent."""

import argparse
import asyncio
import contextlib
import logging
import math
import os
import signal
import sys

from ._duration import seconds
from ._supervisor import Succession, log
from ._system import need_unix
from .errors import Error, InvalidInput
from .mesh import Mesh, Opening


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m gossip_mesh",
        description=__doc__,
        epilog="If GOSSIP_INVITE is set and no socket is given, the command starts its own agent. Otherwise it "
        "connects to a running one. SIGTERM and Ctrl-C let running tasks finish. "
        "A second signal stops them immediately.",
    )
    parser.add_argument(
        "modules",
        nargs="+",
        metavar="MODULE",
        help="a module with @gossip_mesh.worker functions, or one that sets up the modules listed after it",
    )
    parser.add_argument("--processes", type=int, default=1, metavar="N", help="default: 1")
    parser.add_argument("--slots", type=int, metavar="N", help="concurrent jobs per process; default: no limit")
    parser.add_argument("--skills", action="append", default=[], metavar="A,B", help="skills to offer; default: all")
    parser.add_argument("--reload", action="store_true", help="restart a process when its source files change")
    parser.add_argument("--verbose", action="store_true", help="also log each successful job")
    parser.add_argument("--grace", type=seconds, default=30, metavar="TIME", help="shutdown grace period; default: 30s")
    parser.add_argument(
        "--socket", default=os.environ.get("GOSSIP_SOCKET"), help="socket of a running agent [GOSSIP_SOCKET]"
    )
    own = parser.add_argument_group("options for starting an agent")
    own.add_argument("--name")
    own.add_argument("--bind", metavar="ADDRESS")
    own.add_argument("--data-dir", metavar="PATH")
    own.add_argument("--config", metavar="FILE")
    own.add_argument("--tag", action="append", default=[], metavar="KEY=VALUE")
    arguments = parser.parse_args()
    if arguments.processes < 1:
        parser.error("--processes must be at least 1")
    if arguments.slots is not None and arguments.slots < 1:
        parser.error("--slots must be at least 1")
    if not 0 <= arguments.grace < math.inf:
        parser.error("--grace must be a finite, non-negative duration")
    return arguments


def _open(arguments: argparse.Namespace) -> Opening:
    more = [f"--tag={it}" for it in arguments.tag] + ([f"--config={arguments.config}"] if arguments.config else [])
    if os.environ.get("GOSSIP_INVITE") and not arguments.socket:
        return Mesh.join(name=arguments.name, bind=arguments.bind, data_dir=arguments.data_dir, args=more)
    if more or arguments.name or arguments.bind or arguments.data_dir:
        hint = "to start an agent with these options, set GOSSIP_INVITE and do not specify a socket"
        raise InvalidInput("agent options have no effect on an agent that is already running", hint)
    return Mesh.connect(arguments.socket)


def _items(text: str) -> list[str]:
    """Splits a list. A text without any item stays whole: an empty list would select all skills."""
    return [item.strip() for item in text.split(",") if item.strip()] or [text]


def _process_arguments(arguments: argparse.Namespace) -> list[str]:
    options = [f"--skill={skill}" for skills in arguments.skills for skill in _items(skills)]
    options += [f"--{flag}" for flag in ("reload", "verbose") if getattr(arguments, flag)]
    if arguments.slots:
        options.append(f"--slots={arguments.slots}")
    return [str(arguments.grace), *arguments.modules, *options]


async def _supervise(arguments: argparse.Namespace) -> None:
    async with _open(arguments) as mesh:
        passed_on = _process_arguments(arguments)
        successions = [Succession(passed_on, mesh.address, arguments.grace) for _ in range(arguments.processes)]
        tasks = [asyncio.create_task(it.run()) for it in successions]
        tasks.append(asyncio.create_task(mesh.serve()))
        try:
            ended, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            ended.pop().result()
        finally:
            log.info("stopping: running tasks have %g s to finish", arguments.grace)
            for task in tasks:
                task.cancel()
            # A second cancellation reaches the tasks, which then kill their processes.
            await asyncio.gather(*tasks, return_exceptions=True)


async def _main(arguments: argparse.Namespace) -> None:
    supervisor = asyncio.create_task(_supervise(arguments))
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, supervisor.cancel)
    with contextlib.suppress(asyncio.CancelledError):
        await supervisor


def main() -> None:
    arguments = _arguments()
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s: %(message)s")
    try:
        need_unix("the command `python -m gossip_mesh`")
        asyncio.run(_main(arguments))
    except Error as error:
        print(f"error: {error}", file=sys.stderr)
        sys.exit(2 if isinstance(error, InvalidInput) else 1)


if __name__ == "__main__":
    main()
