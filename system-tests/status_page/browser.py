"""Starts the machine's Chromium, for the tests and for `.ci/screenshot`."""

import contextlib
import os
import shutil
from collections.abc import Iterator

from playwright.sync_api import Browser, sync_playwright

PROGRAMS = ["chromium", "chromium-browser", "google-chrome"]
# This name leads to the loopback device, but a browser does not treat it as a secure context.
REMOTE_HOST = "agent.test"
# These keep the browser from any contact but the page.
FLAGS = [
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-proxy-server",
    f"--host-resolver-rules=MAP {REMOTE_HOST} 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]


@contextlib.contextmanager
def chromium() -> Iterator[Browser]:
    program = next(filter(None, map(shutil.which, PROGRAMS)), None)
    if not program:
        raise FileNotFoundError("Chromium is not on the path; Debian has it in the package chromium")

    with sync_playwright() as playwright:
        # Chromium does not start as root with its sandbox.
        has_sandbox = os.geteuid() != 0
        with playwright.chromium.launch(executable_path=program, args=FLAGS, chromium_sandbox=has_sandbox) as browser:
            yield browser
