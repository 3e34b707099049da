"""Each section is current, marked as stale, or says why it is unavailable."""

import re
import signal
from subprocess import CalledProcessError

import pytest
from launcher import free_ports
from playwright.sync_api import Page, Route, expect

from .cluster import Cluster, token_file, url_of
from .pages import (
    answer_sign_in_dialog,
    cells,
    expect_state,
    rows,
    visit,
    wait_for_refreshes,
)


def test_a_lock_disappears_when_the_agent_restarts_without_it(cluster: Cluster, page: Page) -> None:
    agent = cluster.start("a")
    agent.run("committee", "a")
    holder = cluster.hold_lock(agent, "deploy")
    agent.run("propose", "-", text="restart all web-servers\n")
    visit(page, url_of(agent))
    expect(rows(page, "locks")).to_contain_text(["deploy"])
    expect(rows(page, "votes").locator("th")).to_have_text([re.compile("restart all web-servers$")])

    agent.kill()
    holder.kill()
    cluster.restart("a")
    expect(rows(page, "locks")).to_have_count(0)
    expect(rows(page, "votes")).to_have_count(0)
    expect(page.locator("#locks")).to_contain_text("no committee")
    expect_state(page, "current")


def test_another_agent_on_the_same_port_is_not_shown_as_a_restart(cluster: Cluster, page: Page) -> None:
    visit(page, url_of(cluster.start("a")))
    with page.expect_event("load"):
        cluster.replace("a", "z")
    expect(page.locator("#agent")).to_have_text("z")
    expect(page.locator("body")).not_to_contain_text("has restarted")


def test_locks_are_stale_without_a_quorum(cluster: Cluster, page: Page) -> None:
    agent, other = cluster.start("a", settings=""), cluster.start("b", settings="")
    agent.run("committee", "a")
    cluster.hold_lock(agent, "deploy")
    visit(page, url_of(agent))
    expect(page.locator("#committee")).to_contain_text("1 seat: a; 0 more may fail")
    expect_state(page, "current")
    agent.run("committee", "a", "b")
    expect(page.locator("#recent")).to_contain_text("a, b; before: a")

    other.kill()
    expect(page.locator("#locks")).to_contain_text("no quorum has confirmed this list")
    expect(page.locator("#committee")).to_contain_text("b (unavailable), a; this agent cannot reach a quorum")
    expect_state(page, "stale", "locks", "votes")
    expect_state(page, "current", "health", "members", "tasks")


@pytest.mark.usefixtures("any_screen")
def test_the_read_only_port_says_what_it_omits(cluster: Cluster, page: Page) -> None:
    agent = cluster.start("a")
    visit(page, f"http://{agent.ready['http_read_only']}/")
    agent.run("publish", "news", "--each-line", text="hello\n" * 40)
    expect(page.locator("figure", has_text="Messages")).to_contain_text("Not available on this port")

    omitted = ["committee", "recent", "skills", "workers", "tasks", "locks", "votes"]
    for section in omitted:
        expect(page.locator(f"#{section}")).to_contain_text("Not available on this port")
    expect_state(page, "unavailable", *omitted)
    expect_state(page, "current", "health", "members", "picture", "rates")

    refused = agent.ask("info")["http_refused"]
    wait_for_refreshes(page)
    assert agent.ask("info")["http_refused"] == refused


def test_messages_are_counted_while_the_stream_is_open(cluster: Cluster, page: Page) -> None:
    agent = cluster.start("a")
    visit(page, url_of(agent))
    peak = page.locator("figure", has_text="Messages").locator(".peak")
    expect(peak).to_have_text("peak 0 /s")
    agent.run("publish", "news", "--each-line", text="hello\n" * 40)
    expect(peak).to_have_text(re.compile("peak [1-9]"))


def test_a_changed_token_is_named_as_the_cause(cluster: Cluster, page: Page) -> None:
    agent = cluster.start("a")
    visit(page, url_of(agent))
    token_file(agent).unlink()
    agent.run("reload")
    expect(page.locator("#verdict")).to_have_text("The agent rejects this browser's token")
    expect_state(page, "stale", "members", "tasks")

    # The browser has now forgotten the token. A tab that becomes visible asks again, which must open no dialog.
    with page.expect_response(re.compile("/v1/")) as repeated:
        page.evaluate("document.dispatchEvent(new Event('visibilitychange'))")
    assert repeated.value.status == 401

    answer_sign_in_dialog(page, token_file(agent).read_text().strip())
    page.get_by_role("button", name="Sign in").click()
    expect_state(page, "current")


def test_a_request_that_waits_is_not_blamed_on_a_running_agent(cluster: Cluster, page: Page) -> None:
    """A browser holds a request back in this way on a slow link, or while it shows its sign-in dialog."""
    held: list[Route] = []
    page.route("**/v1/status*", lambda route: held.append(route))
    page.goto(url_of(cluster.start("a")))
    expect_state(page, "current", "tasks")
    expect(page.locator("#health")).not_to_contain_text("alive")
    expect(page.locator("#verdict")).to_have_text("The agent is running, but a request is still waiting")

    page.unroute_all()
    expect_state(page, "current")


def test_an_error_of_a_proxy_is_named_and_affects_only_its_sections(cluster: Cluster, page: Page) -> None:
    visit(page, url_of(cluster.start("a")))
    expect_state(page, "current")
    page.route("**/v1/tasks/workers*", lambda route: route.fulfill(status=502, body="<h1>Bad Gateway</h1>"))
    expect(page.locator("#workers")).to_contain_text(re.compile("Stale since .* A proxy responds with status 502"))
    expect_state(page, "current", "health", "tasks")


def test_no_member_passes_for_complete_while_some_lag_unnamed(cluster: Cluster, page: Page) -> None:
    """The agent names only 20 of the members that are missing writes. This adds five others to its count."""

    def add_lagging(route: Route) -> None:
        status = agent.ask("status")
        status["convergence"]["known"] += 5
        route.fulfill(json=status)

    agent = cluster.start("a")
    visit(page, url_of(agent))
    expect(cells(page, "members", "Missing writes")).to_have_text(["–"])
    page.route("**/v1/status*", add_lagging)
    expect(cells(page, "members", "Missing writes")).to_have_text(["unknown"])
    expect(page.locator("#keys")).to_contain_text("Writes are missing at 5 members")
    page.unroute_all(behavior="wait")


def test_the_headline_agrees_with_the_status_command(cluster: Cluster, page: Page) -> None:
    agent = cluster.start("a", f"--join=127.0.0.1:{free_ports(1)[0]}", settings='membership.join_timeout = "1s"')
    visit(page, url_of(agent))

    expect(page.locator("#verdict")).to_have_text("This agent is unhealthy")
    expect(page.locator("#health")).to_contain_text("1 of 1 have all locally known writes")
    with pytest.raises(CalledProcessError) as unhealthy:
        agent.run("status")
    assert unhealthy.value.stdout.startswith("a: this agent is unhealthy\n")
    assert "1 of 1 members have all locally known writes" in unhealthy.value.stdout


@pytest.mark.usefixtures("any_screen")
def test_a_stopped_agent_dims_everything_and_leaves_a_gap(cluster: Cluster, page: Page) -> None:
    agent = cluster.start("a")
    visit(page, url_of(agent))
    expect_state(page, "current")
    expect(page.locator("#verdict")).to_have_text("Everything is all right")
    assert agent.run("status").startswith("a: everything is all right\n")

    agent.stop()
    expect(page.locator("#verdict")).to_have_text("The agent cannot be reached")
    expect_state(page, "stale")
    for content in page.locator("section > .content").all():
        expect(content).to_have_css("opacity", "0.5")

    cluster.restart("a")
    expect_state(page, "current")
    newest = page.locator("#recent > .content li:nth-child(-n + 2)")
    expect(newest.filter(has_text="this agent has restarted")).to_have_count(1)
    expect(newest.filter(has_text="may be missing, because the connection to the agent was lost")).to_have_count(1)


def test_a_frozen_agent_is_reported_as_not_responding(cluster: Cluster, page: Page) -> None:
    agent = cluster.start("a")
    visit(page, url_of(agent))
    expect_state(page, "current")
    agent.send(signal.SIGSTOP)
    expect(page.locator("#verdict")).to_have_text("The agent is not responding")
    expect_state(page, "stale")
    agent.send(signal.SIGCONT)
    expect_state(page, "current")


def test_task_counts_agree_with_the_tasks_command(cluster: Cluster, page: Page) -> None:
    agent, other = cluster.start("a"), cluster.start("b")
    cluster.run_in_background(other, "work", "--can=echo", "--", "cat")
    other.run("submit", "--can=echo", "--each-line", "--wait", text="x\n" * 4)
    other.run("submit", "--can=nobody", "--text=x")
    agent.run("submit", "--can=echo", "--text=x", "--wait")
    agent.run("submit", "--can=nobody", "--text=x", "--expires=1s")
    visit(page, url_of(agent))

    expect(cells(page, "tasks", "State")).to_have_text(["expired", "done"])
    expect(cells(page, "tasks", "Worker")).to_have_text(["–", "b"])
    expect(page.locator("#tasks")).to_contain_text("0 waiting, 0 running, 2 ended. It also keeps 1 unfinished task")
    assert len(agent.ask("tasks")["tasks"]) == 2
