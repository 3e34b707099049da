"""What `record` and `record-cluster` share: the format of a fixture, and the clock of the agents that write one."""

import json
import os
import tarfile
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from launcher import run

FIXTURES = Path(__file__).resolve().parents[1] / "gossip-cli/tests/upgrade"
ARCHIVED = ["data", "state", "keyring", "a.id", "b.id", "members", "invite", "access", "peer", "a.gossip", "home"]


def century_ahead() -> dict[str, str]:
    """The variables of an agent whose data stays new. Keys, results and reports expire with time."""
    preload = run("faketime", "-m", "now", "printenv", "LD_PRELOAD").strip()
    return {"LD_PRELOAD": preload, "FAKETIME": "+100y", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}


def write_json(file: Path, held: Any) -> None:
    file.write_text(json.dumps(held, indent=1, ensure_ascii=False) + "\n")


def record(out: Path, name: str, write: Callable[[], Any]) -> None:
    """Calls `write` in an empty folder. Saves its result as NAME.json, and the files that it leaves as NAME.tar.gz."""
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        write_json(out / f"{name}.json", write())
        with tarfile.open(out / f"{name}.tar.gz", "w:gz") as archive:
            for file in filter(os.path.exists, ARCHIVED):
                archive.add(file, filter=_anonymous)


def _anonymous(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    return entry.replace(uid=0, gid=0, uname="", gname="", mtime=0, deep=False)
