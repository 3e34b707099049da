"""The limit on the runs of all workers of a mesh."""

from collections.abc import Callable

from ._run import Run
from .errors import InvalidInput

_MAX_SLOTS = 65535


def check_slots(slots: int | None) -> None:
    if slots is not None and not (type(slots) is int and 1 <= slots <= _MAX_SLOTS):
        raise InvalidInput(f"slots must be a whole number from 1 to {_MAX_SLOTS}, not {slots!r}")


class SharedSlots:
    """The agent keeps the limit, too. But it fills the slot of a stopped run before the run's code has returned."""

    def __init__(self, limit: int | None) -> None:
        self._limit = limit or _MAX_SLOTS
        # The runs whose code has not returned, and those of them that were stopped.
        self.busy: set[Run] = set()
        self.stopped: set[Run] = set()
        # The runs that have no slot yet, each with the call that starts it if one is free.
        self.queued: dict[Run, Callable[[], None]] = {}

    @property
    def usable(self) -> int:
        return max(0, self._limit - len(self.stopped))

    def has_room(self, *, counts_stopped: bool) -> bool:
        return len(self.busy) - (0 if counts_stopped else len(self.stopped)) < self._limit

    def start_queued(self) -> None:
        for start in list(self.queued.values()):
            start()
