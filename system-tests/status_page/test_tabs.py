"""Tabs share one stream of events, and hidden tabs hold none."""

import pytest
from launcher import Agent
from playwright.sync_api import BrowserContext, Page, Request, expect

from .browser import REMOTE_HOST
from .cluster import Cluster, url_of
from .pages import expect_state, visit


def is_stream(request: Request) -> bool:
    return "/v1/events" in request.url


def expect_one_event(agent: Agent, tabs: list[Page], text: str) -> None:
    """Publishes a message, and expects it once in each tab."""
    for tab in tabs:
        expect_state(tab, "current", "health", "recent")
    agent.run("publish", "news", "--text", text)
    for tab in tabs:
        expect(tab.locator("#data-events li", has_text=text)).to_have_count(1)


@pytest.mark.parametrize("host", ["127.0.0.1", REMOTE_HOST])
def test_seven_visible_tabs_all_work(cluster: Cluster, context: BrowserContext, host: str) -> None:
    agent = cluster.start("a")
    streams: list[Request] = []
    context.on("request", lambda request: streams.append(request) if is_stream(request) else None)
    context.on("requestfailed", lambda request: streams.remove(request) if is_stream(request) else None)
    tabs = [context.new_page() for _ in range(7)]
    for tab in tabs:
        visit(tab, url_of(agent, host))
        tab.get_by_text("Writes and messages", exact=True).click()
    expect_one_event(agent, tabs, "first")
    assert len(streams) == 1

    holder = streams[0].frame.page
    tabs.remove(holder)
    holder.close()
    for tab in tabs:
        expect(tab.locator("#recent")).to_contain_text("the tab that received them was hidden or closed")
    expect_one_event(agent, tabs, "second")


def set_hidden(page: Page, hidden: bool, after_ms: int = 0) -> str:
    """Imitates a change of tabs, because Playwright keeps all of them visible. Returns the headline right after it."""
    script = """([hidden, after]) => {
        const now = Date.now;
        Date.now = () => now() + after;
        Object.defineProperty(document, "hidden", { value: hidden, configurable: true });
        document.dispatchEvent(new Event("visibilitychange"));
        return document.getElementById("verdict").textContent;
    }"""
    return str(page.evaluate(script, [hidden, after_ms]))


def test_a_hidden_tab_gives_up_its_stream(cluster: Cluster, page: Page) -> None:
    agent = cluster.start("a")
    with page.expect_response(lambda response: is_stream(response.request)):
        visit(page, url_of(agent))
    page.get_by_text("Writes and messages", exact=True).click()
    with page.expect_event("requestfailed", is_stream):
        set_hidden(page, True)

    # After a long time, the headline must neither blame the agent nor vouch for it.
    assert set_hidden(page, False, after_ms=3_600_000) == "Updating …"
    expect(page.locator("#recent")).to_contain_text("may be missing, because this tab was hidden")
    expect_one_event(agent, [page], "back")
