"""The charts of the console in Chromium: the value under the mouse, a finger or the keyboard, and the last day."""

import re
import time
from datetime import UTC, datetime
from functools import partial

import pytest
from playwright.sync_api import expect

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import commit
from odradek.io.testing import Broker
from odradek.io.web.console import watch
from odradek.io.web.console.app import console
from odradek.io.web.console.history import History
from odradek.io.web.console.options import Options
from odradek.io.web.console.series import DAY_STEP_S, Series
from odradek.io.web.site import Site, bound
from tests.io.web.console.browsing import follow, look, wait_for_refresh
from tests.io.web.console.console_scene import WAIT_S, record, topic
from tests.support.chromium import chromium

STEPS = 276
"""The console has run for 23 hours, so that no point leaves the day during the tests."""
BEGIN_S = (int(time.time()) // DAY_STEP_S - STEPS) * DAY_STEP_S
LAG = 10
DAY = "group?group=billing&range=day"


def past_lag(step):
    return 1000 + 10 * step


def shown_at(step):
    began = datetime.fromtimestamp(BEGIN_S + step * DAY_STEP_S, UTC)
    return f"{began:%Y-%m-%d %H:%M} {past_lag(step):,} mean of 5 min"


def history_of_a_day():
    history = History()
    history.lags["billing"] = Series()
    for step in range(STEPS):
        at = BEGIN_S + step * DAY_STEP_S
        history.lags["billing"].add(at, past_lag(step) - 5)
        history.lags["billing"].add(at + DAY_STEP_S / 2, past_lag(step) + 5)
        history.produced.add(at, 300 + step)
        history.consumed.add(at, 200)
    return history


@pytest.fixture(scope="module")
def tab():
    config = {"offsets.topic.num.partitions": "1"}
    with (
        Broker(config=config) as broker,
        Client(broker.bootstrap_servers) as client,
        pytest.MonkeyPatch.context() as patch,
    ):
        patch.setattr(watch, "History", history_of_a_day)
        topic(client, "orders", [record(b"x")] * LAG)
        commit(client, "billing", {TopicPartition("orders", 0): 0})
        connect = partial(Client, broker.bootstrap_servers)
        with console(connect, Site(bound("127.0.0.1:0")), Options(interval_s=1)) as server, chromium(WAIT_S) as browser:
            yield browser.new_page(base_url=server.url, reduced_motion="reduce", has_touch=True)


@pytest.fixture
def page(tab):
    tab.mouse.move(0, 0)
    yield tab
    assert tab.page_errors() == []
    assert [message.text for message in tab.console_messages() if "Content Security" in message.text] == []


def position_of(page, step):
    """Where the point of this step is in the window."""
    return page.evaluate(
        """(step) => {
          document.querySelector(".chart").scrollIntoView({ block: "center" });
          const line = document.querySelector(".chart polyline");
          const { x, y } = line.points[step].matrixTransform(line.getScreenCTM());
          return [x, y];
        }""",
        step,
    )


def expect_readout(page, text):
    expect(page.locator(".readout")).to_have_text(text)


def test_a_link_leads_from_the_recent_points_to_the_last_day(page):
    page.goto("group?group=billing")
    expect_readout(page, re.compile(rf"^\s*\d\d:\d\d:\d\d\s+{LAG}\s*$"))
    follow(page, "Last day")
    wait_for_refresh(page)
    look(page, "chart-day", "mean of 5 min")
    expect(page.locator(".chart .x span").first).to_have_text(shown_at(0)[11:16])


def test_the_value_under_the_mouse_is_shown_until_the_mouse_leaves(page):
    page.set_viewport_size({"width": 1280, "height": 800})
    page.goto(DAY)
    page.mouse.move(*position_of(page, 100))
    assert page.locator(".readout").inner_text().split() == shown_at(100).split()
    wait_for_refresh(page)
    expect_readout(page, shown_at(100))
    expect(page.locator(".chart .cursor")).to_have_attribute("d", re.compile("V100"))
    page.mouse.move(0, 0)
    expect(page.locator(".readout b")).to_have_text(str(LAG))
    expect(page.locator(".chart .cursor")).to_have_attribute("d", "")


def test_the_keyboard_steps_through_the_values_and_keeps_its_place_across_a_refresh(page):
    page.goto(DAY)
    page.evaluate("document.querySelector('.ranges a:last-child').focus()")
    for key in ("Tab", "Home", "PageUp", "ArrowRight", "ArrowRight", "ArrowLeft"):
        page.keyboard.press(key)
    expect_readout(page, shown_at(13))
    wait_for_refresh(page)
    page.keyboard.press("ArrowRight")
    expect_readout(page, shown_at(14))
    expect(page.get_by_role("slider")).to_have_attribute("aria-valuetext", re.compile(f", {past_lag(14):,}, "))
    page.keyboard.press("End")
    expect(page.locator(".readout b")).to_have_text(str(LAG))


def test_a_finger_shows_the_values_of_both_lines_on_a_phone(page):
    page.set_viewport_size({"width": 380, "height": 800})
    page.goto("./?range=day")
    page.touchscreen.tap(*position_of(page, 100))
    wait_for_refresh(page)
    produced, consumed = map(int, page.locator(".readout b").all_inner_texts())
    assert (produced, consumed) == (pytest.approx(300 + 100, abs=2), 200)  # A pixel is as wide as a step.
    look(page, "chart-touched", f"{produced} in", "200 consumed by all groups")
