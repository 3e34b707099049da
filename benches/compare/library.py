"""The Python package beside Celery on redis, with tasks that do nothing."""

import asyncio
import statistics
import sys
from functools import partial

from gossip_mesh import Mesh
from launcher import free_ports

from .servers import HOST, Gossip, Redis
from .trial import Figure, Row, Trial

_PROGRAM = [sys.executable, "-m", f"{__package__}.programs"]
_JOIN = """
import sys, time
started = time.perf_counter()
from gossip_mesh.blocking import Mesh
with Mesh.join(sys.stdin.read()) as mesh:
    print(1000 * (time.perf_counter() - started))
    assert len(mesh.members()) > 1
"""


class Celery(Redis):
    name = "Celery"


async def _output(*command: str, given: str = "") -> str:
    program = await asyncio.create_subprocess_exec(
        *command, stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE
    )
    try:
        output, _ = await asyncio.wait_for(program.communicate(given.encode()), 120)
    finally:
        if program.returncode is None:
            program.kill()
    if program.returncode:
        raise RuntimeError(f"{command[:4]} has ended with exit code {program.returncode}")
    return output.decode()


async def _submit(figure: str, cluster: Gossip | Celery, seconds: float) -> Figure:
    if isinstance(cluster, Gossip):
        submitter, worker = str(cluster.socket(0)), str(cluster.socket(1))
    else:
        submitter = worker = f"redis://{HOST}:{cluster.client_ports[0]}"
    if len(cluster.processes) == cluster.size:
        cluster.start(cluster.size, [*_PROGRAM, "work", worker, "0"])
    return float(await _output(*_PROGRAM, figure, submitter, str(seconds)))


async def _join(cluster: Gossip, _: float) -> Figure:
    address = f"{HOST}:{free_ports(1)[0]}"
    invite = await _output(cluster.command(0)[0], "invite", "--new", address)
    async with Mesh.join(invite):
        return statistics.median([float(await _output(sys.executable, "-c", _JOIN, given=invite)) for _ in range(5)])


TRIALS = [
    Trial(
        lambda: [Gossip(2), Celery(1)],
        [
            Row("Python: from submission to result", "ms", partial(_submit, "delay")),
            Row("Python: tasks a second", "", partial(_submit, "rate")),
        ],
        "Python: one blocking program submits, and another runs a plain function. With gossip each has its own agent. "
        "Celery has its fastest pool for this, solo, and redis as broker and result store. The rate is that of 1 000 "
        "tasks that are submitted at once, with their results.",
    ),
    Trial(
        lambda: [Gossip(1)],
        [Row("Python: from import to joined", "ms", _join)],
        "Joining: the median of five new programs that start an agent and join a sealed cluster.",
    ),
]
