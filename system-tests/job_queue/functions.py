"""The jobs of `concurrency`."""

import fcntl
import os
from collections.abc import Callable

from gossip_mesh import worker

COUNT = 200


def adder(summand: int) -> Callable[[int], int]:
    def add(number: int) -> int:
        # The check holds this lock until all results are awaited.
        with open(os.environ["GATE"]) as gate:
            fcntl.flock(gate, fcntl.LOCK_SH)
        return number + summand

    return add


globals().update({f"add_{it}": worker(f"add_{it}")(adder(it)) for it in range(COUNT)})
