#!/usr/bin/env python3
"""Runs an emulated agent for another CPU architecture alongside a native one, and tests each layer both ways.

    system-tests/cross_architecture.py NATIVE_BINARY EMULATOR... FOREIGN_BINARY

Both agents have a key pair and a data directory, and reject unencrypted packets.
"""

import json
import random
import shlex
import sys
import tempfile
import time
from pathlib import Path

from launcher import Agent, free_ports, run, wait_until

KEYS = 300
MESSAGE_BYTES = 256 * 1024
# An emulated debug build is slow. This is the longest time that all commands accept.
PATIENCE = "--timeout=60s"


def expect(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        sys.exit(f"error: {what}: expected {wanted!r:.200}, found {found!r:.200}")


def name_of(agent: Agent) -> str:
    return str(agent.ready["name"])


def start(binary: str, folder: Path, name: str, port: int) -> Agent:
    identity = folder / f"{name}.identity"
    if not identity.exists():
        run(binary, "keygen", "--identity", str(identity))

    options = [
        f"--bind=127.0.0.1:{port}",
        f"--config={folder / 'gossip.toml'}",
        f"--data-dir={folder / name}",
        f"--identity={identity}",
        f"--keyring={folder / 'keyring'}",
        "--sealed-only",
    ]
    return Agent(binary, name, *options, socket=folder / f"{name}.sock")


def expect_equal_keys(one: Agent, other: Agent) -> None:
    wait_until("both agents have the same keys", lambda: one.ask("export") == other.ask("export"), 120, 0.5)
    # This compares fingerprints, and ends with exit code 8 if they differ.
    one.run("diff", name_of(other), PATIENCE)


def keys(writer: Agent, reader: Agent) -> None:
    entries = {f"{name_of(writer)}/{number}": "ä" * (number + 1) for number in range(KEYS)}
    writer.run("import", "-", text=json.dumps(entries))

    expect_equal_keys(writer, reader)
    expect("the keys that are missing", entries.items() - reader.ask("export").items(), set())


def large_message(sender: Agent, receiver: Agent) -> None:
    topic = name_of(sender)
    payload = random.Random(topic).randbytes(MESSAGE_BYTES // 2).hex()
    sender.run("publish", topic, "-", text=payload)

    lines = receiver.run("--json", "subscribe", topic, "--history", "--count=1", PATIENCE).splitlines()
    expect("the message", json.loads(lines[-1])["payload"], payload)


def task(submitter: Agent, worker: Agent) -> None:
    skill = f"--can={name_of(worker)}"
    with worker.run_in_background("work", skill, "--", "tr", "a-z", "A-Z"):
        result = submitter.run("submit", skill, "--wait", "--expires=60s", PATIENCE, text="shout " * 1000)
    expect("the result of the task", result, "SHOUT " * 1000)


def committee(one: Agent, other: Agent) -> None:
    """Each decision of a committee of two needs the votes of both."""
    one.run("committee", name_of(one), name_of(other), PATIENCE)


def agreed_key(writer: Agent, reader: Agent) -> None:
    writer.run("set", "--agreed", "writer", name_of(writer), PATIENCE)
    expect("the agreed key", reader.run("get", "--agreed", "--raw", "writer", PATIENCE), name_of(writer))


def lock(first: Agent, second: Agent) -> None:
    command = ["lock", "door", PATIENCE, "--", "printenv", "GOSSIP_LOCK_TOKEN"]
    tokens = [int(agent.run(*command)) for agent in (first, second)]
    expect("increasing fencing tokens", tokens, sorted(set(tokens)))


def use_all_layers(native: Agent, foreign: Agent) -> None:
    for check in (keys, large_message, task, committee, agreed_key, lock):
        began = time.monotonic()
        check(native, foreign)
        check(foreign, native)
        print(f"{check.__name__}: passed both ways in {time.monotonic() - began:.0f} s", flush=True)


def compare(native_binary: str, foreign_binary: str, folder: Path) -> None:
    run(foreign_binary, "keygen", str(folder / "keyring"))
    # The emulated agent may need a second to answer.
    (folder / "gossip.toml").write_text('preset = "wan"\n')
    native_port, foreign_port = free_ports(2)

    with (
        start(native_binary, folder, "native", native_port) as native,
        start(foreign_binary, folder, "foreign", foreign_port) as foreign,
    ):
        foreign.run("join", native.ready["addr"])
        use_all_layers(native, foreign)

        foreign.run("set", "last", "write")
        entries = foreign.ask("export")
        native.kill()
        foreign.kill()

    # The agent starts alone, so it can have its keys only from its disk.
    with start(foreign_binary, folder, "foreign", foreign_port) as foreign:
        expect("the keys after the restart", foreign.ask("export"), entries)

        with start(native_binary, folder, "native", native_port) as native:
            kept = foreign.run("get", "--agreed", "--raw", "writer", PATIENCE)
            expect("the agreed key after the restart", kept, "foreign")
            agreed_key(native, foreign)
            expect_equal_keys(native, foreign)
    print("restart: passed")


def main() -> None:
    if len(sys.argv) < 4:
        sys.exit(__doc__)

    with tempfile.TemporaryDirectory() as folder:
        wrapper = Path(folder, "gossip")
        wrapper.write_text(f'#!/bin/sh\nexec {shlex.join(sys.argv[2:])} "$@"\n')
        wrapper.chmod(0o700)
        compare(sys.argv[1], str(wrapper), Path(folder))


if __name__ == "__main__":
    main()
