"""A refresh keeps the focus, the scroll position and the selection, and Pause loses nothing silently."""

import json
import re
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from .cluster import Cluster, url_of
from .pages import (
    cells,
    expect_state,
    rows,
    select,
    selection,
    visit,
    wait_for_refreshes,
)


@pytest.mark.usefixtures("any_screen")
def test_the_page_stays_scrolled_while_a_name_has_the_focus(cluster: Cluster, page: Page) -> None:
    agent = cluster.start("a")
    cluster.start("b")
    visit(page, url_of(agent))
    name = page.locator("#members").get_by_role("button", name="b", exact=True)
    name.focus()
    page.keyboard.press("Enter")
    expect(page.locator(".dot.centre text")).to_have_text("b")

    page.evaluate("scrollTo(0, document.body.scrollHeight)")
    expect(name).not_to_be_in_viewport()
    wait_for_refreshes(page)
    expect(name).not_to_be_in_viewport()
    expect(name).to_be_focused()


@pytest.mark.usefixtures("any_screen")
def test_selected_text_survives_refreshes(cluster: Cluster, page: Page) -> None:
    agent, other = cluster.start("a", settings=""), cluster.start("b", settings="")
    agent.run("committee", "a")
    cluster.hold_lock(agent, "deploy")
    token = agent.ask("locks")["locks"][0]["token"]
    task = agent.run("submit", "--can=nobody", "--text=x").strip()
    other.kill()
    visit(page, url_of(agent))

    texts = {"members": agent.ready["addr"], "health": "gossip join ADDR", "locks": str(token), "tasks": task}
    expect(rows(page, "members").first).to_contain_text("down")
    for section, text in texts.items():
        selected = select(page.locator(f"#{section}").get_by_text(text).first)
        assert text in selected
        wait_for_refreshes(page, 1)
        assert selection(page) == selected


def test_a_row_keeps_its_focus_and_selection_when_it_moves(cluster: Cluster, page: Page) -> None:
    agent, _, last = (cluster.start(name, settings="") for name in "abc")
    visit(page, url_of(agent))
    name = page.locator("#members").get_by_role("button", name="c", exact=True)
    name.focus()
    address = select(page.locator("#members").get_by_text(last.ready["addr"]))

    last.kill()
    expect(rows(page, "members").first).to_contain_text("down")
    expect(cells(page, "members", "Name")).to_have_text(["c", "a", "b"])
    expect(page.locator(".dot.down text")).to_have_text("c")
    expect(name).to_be_focused()
    assert selection(page) == address

    cluster.restart("c")
    expect(cells(page, "members", "Name")).to_have_text(["a", "b", "c"])
    expect(name).to_be_focused()
    assert selection(page) == address


def test_the_renderer_agrees_with_a_fresh_drawing(page: Page) -> None:
    """Applies random lists with repeated keys, while a random item has the focus."""
    page.add_script_tag(path=Path(__file__).parents[2] / "gossip-cli/src/page/render.js")
    assert page.evaluate(Path(__file__).with_name("random_lists.js").read_text()) == []


def test_keys_that_differ_stay_listed(cluster: Cluster, page: Page) -> None:
    agent = cluster.start("a")
    cluster.start("b", settings="kv.max_value = 64")
    agent.run("set", "too-large-for-b", "x" * 1000)
    visit(page, url_of(agent))
    expect(rows(page, "keys")).to_contain_text(["too-large-for-b"])
    row = rows(page, "keys").first.element_handle()

    # A new member makes the page read the list of members again.
    cluster.start("c")
    expect(rows(page, "members")).to_have_count(3)
    wait_for_refreshes(page, 1)
    assert row.evaluate("(row) => row.isConnected")


@pytest.mark.usefixtures("any_screen")
def test_pause_is_visible_and_keeps_the_events(cluster: Cluster, page: Page) -> None:
    agent, other = cluster.start("a", settings=""), cluster.start("b", settings="")
    visit(page, url_of(agent))
    expect_state(page, "current", "recent")
    events = page.locator("#recent > .content")
    page.get_by_role("button", name="Pause").click()
    expect(events).to_contain_text("Paused, with")

    other.kill()
    expect(rows(page, "members").first).to_contain_text("down")
    expect(events).not_to_contain_text("with 0 new events")
    agent.run("import", "-", text=json.dumps({f"flood/{number}": "v" for number in range(250)}))
    expect(events).to_contain_text(re.compile(r"Paused, with 2[5-9]\d new events"))
    expect(events).not_to_contain_text("b down")

    page.get_by_role("button", name="Resume").click()
    expect(events).to_contain_text("b down")
    expect(events).not_to_contain_text("flood/")
    page.get_by_text("Writes and messages", exact=True).click()
    expect(page.locator("#data-events li")).to_have_count(200)
    expect(page.locator("#data-events")).to_contain_text("Showing the newest 200 of 250")
