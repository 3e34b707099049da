"""The page works with real names, backlogs and cluster sizes."""

import re

import pytest
from playwright.sync_api import Page, expect

from .cluster import QUIET, Cluster, until_parent_ends, url_of
from .pages import (
    DESKTOP,
    PHONE,
    cells,
    expect_state,
    layout_faults,
    rows,
    visit,
    wait_for_refreshes,
)

PODS = [f"payments-reconciliation-worker-7f9c6d5b84-{suffix}" for suffix in ("x2k9p", "q7w4z")]
LOCKS = [f"migrations/production/eu-central-1/orders/{suffix}" for suffix in ("shard1", "shard2")]
FAMILY = "👩‍👩‍👧"


def expect_good_layout(page: Page) -> None:
    """Checks several widths, and ends with the current one."""
    for width in 1600, 1100, 768, 600, PHONE["width"], (page.viewport_size or DESKTOP)["width"]:
        page.set_viewport_size({"width": width, "height": 800})
        # The first frame handles the new size, and the second has drawn it.
        page.evaluate("new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))")
        assert layout_faults(page) == [], f"at {width} px"


@pytest.mark.usefixtures("any_screen")
def test_long_names_stay_distinguishable(cluster: Cluster, page: Page) -> None:
    agent, _ = (cluster.start(name, f"--tag=image=registry.example/{name}") for name in PODS)
    # These differ only in their middle.
    for region in "east", "west":
        cluster.start(f"database-replica-us-{region}-1.prod.example.com", f"--tag=zone=us-{region}-1")
    agent.run("committee", PODS[0])
    for lock in LOCKS:
        cluster.hold_lock(agent, lock)
    cluster.run_in_background(cluster.agents[PODS[1]], "lock", LOCKS[0], "--", "true")
    cluster.run_in_background(agent, "work", "--can=reconcile-payments-with-ledger", "--", *until_parent_ends())
    agent.run("submit", "--can=reconcile-payments-with-ledger", "--text=x")
    agent.run("propose", "-", text="Move " + LOCKS[0])
    visit(page, url_of(agent))

    expect(cells(page, "members", "Name")).to_have_text(sorted(cluster.agents))
    expect(cells(page, "locks", "Name")).to_have_text(LOCKS)
    expect(cells(page, "locks", "Waiting").first).to_have_text(PODS[1])
    expect(cells(page, "tasks", "Worker")).to_have_text([PODS[0]])
    expect(page.locator("#workers")).to_contain_text("1 busy")
    assert len(set(page.locator(".dot text").all_text_contents())) == 4

    page.locator("#members").get_by_role("button", name=PODS[1]).click()
    expect(cells(page, "members", f"RTT from {PODS[1]}")).to_have_count(4)
    expect_good_layout(page)


def test_text_from_members_stays_text(cluster: Cluster, page: Page) -> None:
    markup = "<img src=x onerror=document.title='run'>"
    agent = cluster.start("a")
    other = cluster.start("b", f"--tag=note={markup}")
    visit(page, url_of(agent))
    expect_state(page, "current")
    page.get_by_text("Writes and messages", exact=True).click()
    events = page.locator("#data-events")

    other.run("set", "k", markup)
    other.run("publish", "news", "--text", markup + "\u202e")
    other.run("set", "cut", "x" * 75 + FAMILY)
    expect(page.locator("#members")).to_contain_text(markup)
    expect(events).to_contain_text(f"k = {markup}")
    expect(events).to_contain_text(f"b to news: {markup}\\u{{202e}}")
    expect(events).to_contain_text(f"cut = {'x' * 75}…")
    expect(page.locator("img")).to_have_count(0)


@pytest.mark.usefixtures("any_screen")
def test_running_and_failed_tasks_come_before_a_backlog(cluster: Cluster, page: Page) -> None:
    agent = cluster.start("a")
    cluster.run_in_background(agent, "work", "--can=job", "--slots=2", "--arg", "--", *until_parent_ends())
    agent.run("submit", "--can=job", "--delay=1h", "--each-line", text="x\n" * 60)
    agent.run("submit", "--can=job", "--text=x")
    agent.run("submit", "--can=job", "--text=x", "--timeout=1s", "--retries=0")
    visit(page, url_of(agent))

    expect(cells(page, "tasks", "State")).to_have_text(["running", "failed", *["waiting"] * 25])
    expect(page.locator("#tasks")).to_contain_text("60 waiting, 1 running, 1 ended")
    expect(page.locator("#tasks")).to_contain_text("Showing 27 of 62")
    expect(rows(page, "skills").locator("th, td")).to_have_text(["job", "0", "60", "1", "1", "0", "–"])
    expect(page.locator("#workers")).to_contain_text("1 worker with 2 slots, 1 busy")


@pytest.mark.usefixtures("any_screen")
def test_round_trips_name_their_origin_and_an_empty_filter_says_so(cluster: Cluster, page: Page) -> None:
    agent = cluster.start("a")
    cluster.start("b")
    visit(page, url_of(agent))
    page.get_by_label("Measured from").select_option(label="b")
    expect(cells(page, "members", "RTT from b")).to_have_text([re.compile(r"\d ms"), "–"])
    page.locator("#members").get_by_role("button", name="a", exact=True).click()
    expect(cells(page, "members", "RTT")).to_have_text(["–", re.compile(r"\d ms")])
    expect(page.get_by_label("Measured from")).to_have_value(agent.ready["id"])

    page.get_by_label("Filter").fill("nothing")
    expect(page.locator("#members")).to_contain_text("No member matches “nothing”.")


def test_300_members(cluster: Cluster, page: Page) -> None:
    agent = cluster.start("a", settings=QUIET)
    cluster.start_crowd(299)
    visit(page, url_of(agent))
    expect(page.locator("#health")).to_contain_text("300 alive")
    expect(page.locator(".dot")).to_have_count(300)
    expect(page.locator("#members")).to_contain_text("Showing 200 of 300")
    expect_state(page, "current", "health", "members", "picture")

    name = page.locator("#members").get_by_role("button", name="node-100")
    name.focus()
    wait_for_refreshes(page)
    expect(name).to_be_focused()
    expect(name).to_be_in_viewport()
    expect_good_layout(page)

    page.get_by_label("Filter").fill("node-298")
    expect(cells(page, "members", "Name")).to_have_text(["node-298"])
    page.get_by_label("Filter").clear()
