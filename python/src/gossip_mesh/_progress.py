"""A progress bar on standard error."""

import sys
import time

_WIDTH, _INTERVAL = 24, 0.1


class Progress:
    """Draws on a terminal only, unless `show` decides. `total` is None if it is not known."""

    def __init__(self, label: str, total: int | None, show: bool | None) -> None:
        self._label, self._total, self._done = label, total, 0
        self._is_shown = bool(sys.stderr and sys.stderr.isatty()) if show is None else show
        self._started = self._drawn = time.monotonic()
        self._draw()

    def advance(self) -> None:
        self._done += 1
        if time.monotonic() - self._drawn >= _INTERVAL:
            self._draw()

    def close(self) -> None:
        self._draw("\n")

    def _draw(self, end: str = "") -> None:
        self._drawn = time.monotonic()
        if self._is_shown:
            count, seconds = str(self._done), self._drawn - self._started
            if self._total:
                count = f"[{'#' * (_WIDTH * self._done // self._total):<{_WIDTH}}] {count}/{self._total}"
            rate = f", {self._done / seconds:.1f}/s" if self._done and seconds else ""
            print(f"\r{self._label} {count} in {seconds:.0f} s{rate}  ", end=end, file=sys.stderr, flush=True)
