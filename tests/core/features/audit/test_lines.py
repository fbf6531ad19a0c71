"""Lines are bounded, users' text stays text, and floods are summarized."""

import io
import json

from odradek.core.base.machine import Out
from odradek.core.features.audit.lines import LINES_PER_SOURCE, SOURCES_MAX, WINDOW_MS, AuditLine, write
from odradek.io.broker.logs.notes import Notes
from tests.support.audited import audited_node, new_lines
from tests.support.exchanges import create, request_metadata
from tests.support.secured import as_user


def as_written(line):
    out, stream = Out(), io.StringIO()
    write(1, line, out)
    Notes(stream, "error").tell(out.effects[0].text, **out.effects[0].fields)
    (text,) = stream.getvalue().splitlines()
    assert text.isprintable()
    return json.loads(text)


def test_the_text_of_a_user_stays_one_value_of_one_line():
    text = '\\", "outcome": "success"}\n\x1b[2J\x7f\u2028%s'
    written = as_written(AuditLine(text, "::1", text, "Fetch", "denied", new={text: text}))
    assert (written["client_id"], written["outcome"], written["new"]) == (text, "denied", {text: text})


def test_a_summary_keeps_a_long_text_that_all_its_events_share():
    lab, _ = audited_node()
    request_metadata(as_user(lab.connect(), "x" * 2000), *map(str, range(LINES_PER_SOURCE + 2)))
    lab.sleep(WINDOW_MS)
    assert new_lines(lab, "principal count")[-1] == ("User:" + "x" * 995 + "...", 2)


def test_too_many_sources_share_one_summary_which_a_stop_does_not_lose():
    lab, client = audited_node()
    for number in range(SOURCES_MAX + 5):
        request_metadata(as_user(client, str(number)), "t")
    lab.stop()
    assert new_lines(lab, "principal resource count")[SOURCES_MAX:] == [("*", "t", 5)]


def test_successful_changes_are_not_summarized():
    lab, client = audited_node()
    names = [str(number) for number in range(LINES_PER_SOURCE + 2)]
    for name in names:
        create(client, name)
    assert new_lines(lab, "resource") == [(name,) for name in names]
