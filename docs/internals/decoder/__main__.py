"""Checks this decoder against folders of golden packets: `python3 -m decoder FOLDER...`."""

import sys
from pathlib import Path

from .golden import read_all


def main() -> int:
    """Prints each packet that means something else here, and returns 1 if there is one."""
    packets = [packet for folder in sys.argv[1:] for packet in read_all(Path(folder))]
    wrong = [difference for packet in packets if (difference := packet.check())]
    print(*wrong, sep="\n")
    print(f"{len(packets) - len(wrong)} of {len(packets)} packets mean the same")
    return 1 if wrong or not packets else 0


if __name__ == "__main__":
    sys.exit(main())
