"""Measures the memory and disk usage of one agent under several loads, for docs/production.md. It needs Linux.

python3 system-tests/resource_usage.py target/release/gossip
"""

import http.client
import json
import socket
import sys
import tempfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from launcher import Agent

MIB = 1 << 20
WRITERS = 20


def keys(count: int, length: int, agent: Agent) -> None:
    agent.run("import", "-", text=json.dumps({f"key/{number:08}": "v" * length for number in range(count)}))


def tasks(count: int, length: int, options: list[str], agent: Agent) -> None:
    agent.run("submit", "--can=none", "--each-line", *options, text=("v" * length + "\n") * count)


def agreed_keys(count: int, length: int, agent: Agent) -> None:
    def write(first: int) -> None:
        client = http.client.HTTPConnection("localhost")
        with socket.socket(socket.AF_UNIX) as client.sock:
            client.sock.connect(agent.ready["socket"])
            for number in range(first, count, WRITERS):
                entry = {"key": f"key/{number:08}", "value": "v" * length}
                client.request("PUT", "/v1/committee/key", json.dumps(entry))
                response = client.getresponse()
                body = response.read()
                assert response.status == 200, body

    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(write, range(WRITERS)))


LOADS: dict[str, Callable[[Agent], None]] = {
    "none": lambda _: None,
    "100 000 keys of 100 bytes": partial(keys, 100_000, 100),
    "5 000 keys of 10 kB": partial(keys, 5_000, 10_000),
    "10 000 agreed keys of 100 bytes": partial(agreed_keys, 10_000, 100),
    "10 000 waiting tasks of 1 kB": partial(tasks, 10_000, 1_000, []),
    "100 000 delayed tasks of 100 bytes": partial(tasks, 100_000, 100, ["--delay=24h"]),
    "8 waiting tasks of 5 MB": partial(tasks, 8, 5_000_000, []),
}


def measure(binary: str, load: Callable[[Agent], None], folder: Path) -> list[int]:
    """Returns the memory usage without the program's code, its peak, and the data directory's size, in bytes."""
    options = ["--bind=127.0.0.1:0", "--committee=1", f"--data-dir={folder / 'data'}"]
    with Agent(binary, "a", *options, socket=folder / "a.sock") as agent:
        agent.run("status", "--ready")
        load(agent)
        lines = map(str.split, Path(f"/proc/{agent.pid}/status").read_text().splitlines())
        memory = {words[0]: int(words[1]) * 1024 for words in lines if words[-1] == "kB"}
    disk = sum(file.stat().st_size for file in folder.rglob("*") if file.is_file())
    return [memory["RssAnon:"], memory["VmHWM:"] - memory["RssFile:"], disk]


def main() -> None:
    print("| load | memory, MiB | its peak, MiB | disk, MiB |\n|---|---|---|---|")
    for name, load in LOADS.items():
        with tempfile.TemporaryDirectory() as folder:
            sizes = measure(sys.argv[1], load, Path(folder))
        print("|", " | ".join([name, *(f"{size / MIB:.0f}" for size in sizes)]), "|", flush=True)


if __name__ == "__main__":
    main()
