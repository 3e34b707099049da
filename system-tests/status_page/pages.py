"""Opens the page, waits for it, and inspects it."""

from pathlib import Path

from playwright.sync_api import Locator, Page, ViewportSize, expect

DESKTOP = ViewportSize(width=1280, height=800)
PHONE = ViewportSize(width=390, height=800)
SECTIONS = ["health", "committee", "members", "recent", "picture", "rates"]
SECTIONS += ["skills", "workers", "tasks", "locks", "votes", "keys"]


def visit(page: Page, url: str) -> None:
    """Opens the page, and waits for its first member."""
    page.goto(url)
    expect(rows(page, "members").first).to_be_visible()


def answer_sign_in_dialog(page: Page, token: str) -> None:
    """Enters the token when the browser asks for it while it loads a document."""
    session = page.context.new_cdp_session(page)
    answer = {"response": "ProvideCredentials", "username": "operator", "password": token}

    def send(method: str, event: dict[str, str], **fields: object) -> None:
        session.send(method, {"requestId": event["requestId"], **fields})

    session.on("Fetch.requestPaused", lambda event: send("Fetch.continueRequest", event))
    session.on("Fetch.authRequired", lambda event: send("Fetch.continueWithAuth", event, authChallengeResponse=answer))
    session.send("Fetch.enable", {"handleAuthRequests": True, "patterns": [{"resourceType": "Document"}]})


def rows(page: Page, section: str) -> Locator:
    return page.locator(f"#{section} tbody tr")


def cells(page: Page, section: str, column: str) -> Locator:
    return page.locator(f'#{section} [data-column="{column}"]')


def expect_state(page: Page, state: str, *sections: str) -> None:
    """Waits until these sections, or else all, are `current`, `stale`, `loading` or `unavailable`."""
    for section in sections or SECTIONS:
        expect(page.locator(f"#{section}")).to_have_attribute("data-state", state)


def wait_for_refreshes(page: Page, count: int = 2) -> None:
    """Waits until the page has read and drawn the agent's state this many more times."""
    # The request after the last one shows that the page has dealt with its response.
    for _ in range(count + 1):
        page.wait_for_event("response", lambda response: "/v1/status" in response.url)


def layout_faults(page: Page) -> list[str]:
    faults: list[str] = page.evaluate(Path(__file__).with_name("layout_faults.js").read_text())
    return faults


def select(text: Locator) -> str:
    """Selects the text of an element, and returns the selection."""
    text.evaluate("(element) => getSelection().selectAllChildren(element)")
    return selection(text.page)


def selection(page: Page) -> str:
    return str(page.evaluate("String(getSelection()).trim()"))
