"""The kinds of rows, and the measurement of one round."""

import resource
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Protocol

from ..report import short
from .lab import Lab

# Runs one round, and returns the CPU seconds per operation.
Round = Callable[[], float]
# Prepares one side of a row.
Side = Callable[[Lab], Round]
# Prepares a side with an amount of data.
Sized = Callable[[Lab, int], Round]

_GROWTH = 10
# Caches and tree depths explain a cost up to this multiple of what the job needs.
_TOLERANCE = 2
_BLOCKING_LIMIT = 1.3
# This pause keeps operations from sharing wake-ups and packets.
_PAUSE_SECONDS = 0.01


@dataclass(frozen=True)
class Row:
    """Its ratio is the cost of `subject` over that of `baseline`. `sides` describes the two."""

    title: str
    sides: str
    subject: Side
    baseline: Side
    limit: float


def by_amount(title: str, prepare: Sized, large: int, small: int, limit: float) -> Row:
    sides = f"{short(large)}; {short(small)}"
    return Row(title, sides, lambda lab: prepare(lab, large), lambda lab: prepare(lab, small), limit)


def constant(title: str, prepare: Sized, amount: int) -> Row:
    """A row whose job does not depend on the amount."""
    return by_amount(title, prepare, _GROWTH * amount, amount, _TOLERANCE)


def linear(title: str, prepare: Sized, amount: int) -> Row:
    """A row whose job is proportional to the amount."""
    return by_amount(title, prepare, _GROWTH * amount, amount, _TOLERANCE * _GROWTH)


def versus(title: str, sides: str, subject: Sized, baseline: Sized, amount: int, limit: float) -> Row:
    """A row that compares two ways of doing the same job."""
    return Row(title, sides, lambda lab: subject(lab, amount), lambda lab: baseline(lab, amount), limit)


def blocking_versus_async(title: str, blocking: Sized, asynchronous: Sized, amount: int) -> Row:
    return versus(title, "blocking; async", blocking, asynchronous, amount, _BLOCKING_LIMIT)


class Consumer(Protocol):
    def processor_seconds(self) -> float: ...


class _ThisProcess:
    def processor_seconds(self) -> float:
        return time.process_time()


class _Commands:
    """The child processes that have ended."""

    def processor_seconds(self) -> float:
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return usage.ru_utime + usage.ru_stime


PYTHON = _ThisProcess()
COMMANDS = _Commands()


def cost(consumers: Iterable[Consumer], operation: Callable[[], object], times: int = 1) -> float:
    """Returns the CPU seconds that the consumers spend on one operation."""
    before = [(consumer, consumer.processor_seconds()) for consumer in consumers]
    for _ in range(times):
        operation()
    return sum(consumer.processor_seconds() - earlier for consumer, earlier in before) / times


def repeated(consumers: list[Consumer], operation: Callable[[], object], times: int = 1) -> Round:
    return lambda: cost(consumers, operation, times)


def paced(operation: Callable[[], object]) -> Callable[[], None]:
    def run() -> None:
        operation()
        time.sleep(_PAUSE_SECONDS)

    return run


def idle(consumers: list[Consumer], seconds: int) -> Round:
    return repeated(consumers, lambda: time.sleep(1), seconds)
