"""Helpers for unit testing job functions without an agent."""

import contextlib
from collections.abc import Iterator

from ._run import CURRENT, CurrentTask


class FakeTask(CurrentTask):
    """A test double for the current task. `reports` records the messages passed to `progress`."""

    def __init__(self, id: str, attempt: int) -> None:
        self.id = id
        self.attempt = attempt
        self.reports: list[str] = []
        self._is_stopped = False

    def progress(self, text: str) -> None:
        self.reports.append(text)


@contextlib.contextmanager
def fake_task(id: str = "test", *, attempt: int = 1) -> Iterator[FakeTask]:
    """Makes `current_task()` return a `FakeTask` within a block."""
    task = FakeTask(id, attempt)
    token = CURRENT.set(task)
    try:
        yield task
    finally:
        CURRENT.reset(token)
