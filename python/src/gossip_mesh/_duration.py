"""Durations on the command line, with the spellings of the `gossip` binary."""

import argparse
import contextlib
import math
import re

_SPELLINGS = {
    "us \u00b5s \u03bcs usec usecs microsecond microseconds": 1e-6,
    "ms msec msecs millis millisecond milliseconds": 1e-3,
    "s sec secs second seconds": 1,
    "m min mins minute minutes": 60,
    "h hr hrs hour hours": 3600,
    "d day days": 86_400,
    "w week weeks": 604_800,
}
_UNITS = {name: size for names, size in _SPELLINGS.items() for name in names.split()}
_PART = re.compile(r"(\d+\.?\d*|\.\d+)\s*([^\d.\s]+)\s*")


def seconds(text: str) -> float:
    """Parses a number of seconds, or numbers with falling units."""
    with contextlib.suppress(ValueError):
        return float(text)

    rest = text.strip()
    total = 0.0
    last_size = math.inf
    # "M" is a month in systemd, and a minute elsewhere.
    while (part := _PART.match(rest)) and part[2] != "M":
        size = _UNITS.get(part[2].lower(), math.inf)
        if size >= last_size:
            break
        total += float(part[1]) * size
        last_size = size
        rest = rest[part.end() :]
        if not rest:
            return total
    raise argparse.ArgumentTypeError("use a number of seconds, or a duration such as 1.5s, 5min or 1h30m")
