# SPDX-License-Identifier: Apache-2.0
"""Opens pages of the web console under checks, and operates their controls."""

import contextlib
from collections.abc import Iterator
from typing import Any

import pytest

from harness import paths

TIMEOUT_MS = 90_000 * paths.SLOWNESS
MARKUP = '<img src="x" onerror="alert(1)"><script>alert(2)<\\script>'
SHOWN_MARKUP = MARKUP.replace("\\", "\\\\")
REPORT_VIOLATIONS = """
addEventListener("securitypolicyviolation", (event) => { throw new Error(`violates ${event.violatedDirective}`); });
"""


def open_context(browser: Any) -> Any:
    """All tests of a module should share one context, because each new one costs a browser window."""
    context = browser.new_context(viewport={"width": 1280, "height": 720}, reduced_motion="reduce")
    context.set_default_timeout(TIMEOUT_MS)
    context.add_init_script(REPORT_VIOLATIONS)
    context.new_page()  # It keeps the window open.
    return context


@contextlib.contextmanager
def open_checked_page(context: Any) -> Iterator[Any]:
    """Checks at the end that no script failed, that the policy was not violated, and that no request left the origin."""
    problems: list[str] = []
    requests: list[tuple[str, bool]] = []
    page = context.new_page()
    page.on("pageerror", lambda error: problems.append(error.stack))
    page.on("request", lambda request: requests.append((request.url, request.is_navigation_request())))
    with contextlib.closing(page):
        yield page
    origins = tuple(url.split("/ui/")[0] + "/ui/" for url, is_navigation in requests if is_navigation)
    assert problems == [], problems
    strays = [url for url, _ in requests if not url.startswith(origins) or "?" in url.split("#")[0]]
    assert strays == [], strays


def expect(locator: Any) -> Any:
    from playwright import sync_api

    sync_api.expect.set_options(timeout=TIMEOUT_MS)
    return sync_api.expect(locator)


def click(scope: Any, name: str, role: str = "button") -> None:
    scope.get_by_role(role, name=name, exact=True).click()


def find_row(page: Any, text: str) -> Any:
    return page.get_by_role("row").filter(has_text=text)


def find_card(page: Any, title: str) -> Any:
    return page.locator(".card").filter(has=page.get_by_role("heading", name=title, exact=True))


def confirm_by_typing(page: Any, phrase: str, action: str) -> None:
    dialog = page.get_by_role("dialog")
    expect(dialog.get_by_role("button", name=action)).to_be_disabled()
    dialog.get_by_label("to confirm").fill(phrase)
    click(dialog, action)


def log_in(page: Any, name: str, password: str) -> None:
    page.get_by_label("User", exact=True).fill(name)
    page.get_by_label("Password", exact=True).fill(password)
    page.keyboard.press("Enter")


def tab_to(locator: Any, key: str = "Tab") -> None:
    expect(locator).to_be_visible()
    for _ in range(60):
        if locator.evaluate("element => element === document.activeElement"):
            assert locator.evaluate("element => element.matches(':focus-visible')")
            return
        locator.page.keyboard.press(key)
    pytest.fail(f"the keyboard does not reach {locator}")
