"""A trial is a group of rows that share the start of their clusters."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Any

from .servers import Cluster

# A figure, or a figure and the operations a second at which it was taken.
Figure = float | tuple[float, float]


@dataclass(frozen=True)
class Row:
    """`measure` gets a running cluster and the seconds of a burst."""

    name: str
    unit: str
    measure: Callable[[Any, float], Awaitable[Figure]]


@dataclass(frozen=True)
class Trial:
    """`sides` makes our cluster, and then theirs if there is one. `method` says what each side does."""

    sides: Callable[[], Sequence[Cluster]]
    rows: Sequence[Row]
    method: str
