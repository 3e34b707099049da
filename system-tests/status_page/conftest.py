"""The options and fixtures of the suite."""

import re
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from playwright.sync_api import Browser, BrowserContext, ConsoleMessage, Page, expect

from .browser import chromium
from .cluster import TIMEOUT, Cluster
from .pages import DESKTOP, PHONE

expect.set_options(timeout=TIMEOUT * 1000)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--gossip", required=True, type=Path, help="the program to test")
    parser.addoption("--screenshots", type=Path, help="a folder for a picture of each test's page")


@pytest.fixture(scope="session")
def binary(pytestconfig: pytest.Config) -> str:
    return str(pytestconfig.getoption("gossip").resolve())


@pytest.fixture(scope="session")
def browser() -> Iterator[Browser]:
    with chromium() as running:
        yield running


@pytest.fixture
def cluster(binary: str) -> Iterator[Cluster]:
    # The paths of `tmp_path` can be too long for a Unix socket.
    with tempfile.TemporaryDirectory() as folder, ExitStack() as cleanup:
        yield Cluster(binary, Path(folder), cleanup)


@pytest.fixture
def context(browser: Browser, cluster: Cluster) -> Iterator[BrowserContext]:
    """A browser profile, which is closed before the agents stop. A script error or a policy violation fails the test."""
    errors: list[str] = []

    def check(message: ConsoleMessage) -> None:
        if message.type == "error" and not message.text.startswith("Failed to load resource"):
            errors.append(message.text)

    with browser.new_context(viewport=DESKTOP, reduced_motion="reduce") as context:
        context.set_default_timeout(TIMEOUT * 1000)
        context.on("weberror", lambda error: errors.append(str(error.error)))
        context.on("console", check)
        yield context
    assert errors == []


@pytest.fixture
def page(context: BrowserContext, request: pytest.FixtureRequest) -> Iterator[Page]:
    page = context.new_page()
    yield page
    if (folder := request.config.getoption("screenshots")) and not page.is_closed():
        page.screenshot(path=folder / f"{re.sub(r'[][]', '_', request.node.name)}.png", full_page=True)


@pytest.fixture(params=[DESKTOP, PHONE], ids=["desktop", "phone"])
def any_screen(page: Page, request: pytest.FixtureRequest) -> None:
    """Runs a test once for each width."""
    page.set_viewport_size(request.param)
