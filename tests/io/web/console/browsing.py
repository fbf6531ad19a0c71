"""How the tests in Chromium use a page of the console, and what they demand of every page."""

import os
from functools import cache
from pathlib import Path

from playwright.sync_api import expect

from tests.support.peers import unavailable

AXE = Path(__file__).parents[3] / "compat/node_modules/axe-core/axe.min.js"
AUDIT = """async () => {
  const rules = { "label-content-name-mismatch": { enabled: true } };
  const { violations, passes } = await axe.run({ rules, resultTypes: ["violations"], preload: false });
  const serious = violations.filter((rule) => ["serious", "critical"].includes(rule.impact));
  return [passes.length > 10, serious.map((rule) => `${rule.id}: ${rule.nodes[0].html}`)];
}"""


@cache
def axe():
    if not AXE.exists():
        unavailable("the npm packages are not installed: run `npm ci` in tests/compat")
    return AXE.read_text("utf-8")


def audit(page, name):
    """axe-core has checked the page, and found nothing serious."""
    if page.evaluate("typeof axe") == "undefined":
        page.evaluate(axe())
    has_checked, serious = page.evaluate(AUDIT)
    assert (has_checked, serious) == (True, []), f"{name}: {serious}"


def look(page, name, *texts):
    """The page has these texts, fits both widths, is accessible, and has no markup of a record."""
    for text in texts:
        expect(page.locator("main")).to_contain_text(text)
    fields = "[...document.querySelectorAll('input:not([type=hidden]), select, textarea')]"
    assert page.evaluate(f"document.images.length == 1 && {fields}.every(one => one.labels.length || one.ariaLabel)")
    for width in sorted((380, 1280), key=page.viewport_size["width"].__ne__):  # Tests go on at each width in turn.
        page.set_viewport_size({"width": width, "height": 800})
        if folder := os.environ.get("SCREENSHOTS"):
            page.screenshot(path=f"{folder}/{name}-{width}.png", caret="initial", full_page=True)
        assert page.evaluate("document.documentElement.scrollWidth") <= width, name
    audit(page, name)


def submit(page, button, **fields):
    lists = page.evaluate("[...document.querySelectorAll('select')].map(one => one.name)")
    for name, value in fields.items():
        field = page.locator(f"[name={name.rstrip('_')}]")
        (field.select_option if name.rstrip("_") in lists else field.fill)(str(value))
    with page.expect_navigation():
        page.get_by_role("button", name=button, exact=True).click()


def follow(page, link):
    """In one step: a page that refreshes can replace the link while the mouse moves to it."""
    with page.expect_navigation():
        page.locator("main").get_by_role("link", name=link, exact=True).first.dispatch_event("click")


def wait_for_refresh(page):
    page.evaluate("document.querySelector('#live').dataset.old = 1")
    expect(page.locator("#live[data-old]")).to_have_count(0)
