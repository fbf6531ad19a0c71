"""The console shows where dead letters came from and which were sent, and overwrites only what it has previewed."""

import re
from contextlib import ExitStack
from functools import partial

import pytest

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import commit
from odradek.io.tools.replay.letter_headers import parse_convention
from odradek.io.web.console.app import console
from odradek.io.web.console.options import Options
from odradek.io.web.site import Site, bound
from tests.io.cli.test_replay_compacted import latest, table
from tests.io.web.console.console_scene import MARKUP, ask, record, topic, write
from tests.support.waiting import wait_until


@pytest.fixture
def serve(at_broker):
    def start(**options):
        connect = partial(Client, at_broker.bootstrap_servers)
        return stack.enter_context(console(connect, Site(bound("127.0.0.1:0")), Options(interval_s=1, **options))).url

    with ExitStack() as stack:
        yield start


def hidden_fields(url):
    fields = dict(re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', ask(url).body.decode()))
    return {name: value for name, value in fields.items() if name != "token"}


def marks(url):
    """Whether each row of a list has the mark "sent"."""
    return [">sent<" in row for row in ask(url).body.decode().split('<td class="place">')[1:]]


def test_a_list_has_the_source_and_the_reason_of_each_letter_unless_masks_are_set(serve, client, name):
    topic(client, name, [record(b"v", None, [(b"origin", b"orders"), (b"why", MARKUP.encode())])])
    custom = (parse_convention("topic=origin,reason=why"),)

    page = ask(f"{serve(letter_headers=custom)}/messages?topic={name}")
    masked = ask(f"{serve(letter_headers=custom, masks=('why',))}/messages?topic={name}")

    assert (f"from orders {MARKUP}" in page.text, b"<img src=x" in page.body) == (True, False)
    assert ("from orders" in masked.text, "onerror" in masked.text) == (True, False)


def test_letters_are_marked_when_the_console_or_a_group_has_sent_them(odradek, serve, client, name):
    table(client, name, [(b"a", b"old"), (b"b", b"1"), (b"c", b"1"), (b"d", b"1"), (b"a", b"new")], range(4))
    url = serve(writable=True)
    listed = f"{url}/messages?topic={name}-dlq&from=oldest"
    commit(client, f"{name}-reader", {TopicPartition(f"{name}-dlq", 0): 4})

    odradek.ok("topic", "replay", f"{name}-dlq", "--until", 2, "--group", name, "--skip-unsendable", "--execute")
    preview = f"{url}/replay?topic={name}-dlq&messages=0.3"
    assert ask(preview, hidden_fields(preview)).status == 303

    wait_until(lambda: marks(listed) == [False, True, False, True], "the marks of the letters")
    assert 'value="0.0_0.2">Send the other 2 on this page back' in ask(listed).body.decode()


def test_the_console_overwrites_only_after_a_preview_of_that(serve, client, name):
    table(client, name, [(b"ann", b"old"), (b"bob", b"old"), (b"ann", b"new")], range(2))
    careful = f"{serve(writable=True)}/replay?topic={name}-dlq&messages=0.0_0.1"
    overwriting = f"{careful}&overwrite=yes"
    selected = {"overwrite_selected": "yes"}

    assert "1 message is held back. 1 message would replace a newer value for good." in ask(careful).text
    assert ask(careful, hidden_fields(careful) | selected).headers["location"].endswith("overwrite=yes")
    forms = {careful: hidden_fields(careful), overwriting: hidden_fields(overwriting) | selected}
    write(client, name, [record(None, b"bob")])
    assert [ask(url, form).status for url, form in forms.items()] == [409, 409]
    assert latest(client, name) == {b"ann": b"new", b"bob": None}

    assert ask(overwriting, hidden_fields(overwriting) | selected).status == 303
    assert latest(client, name) == {b"ann": b"old", b"bob": b"old"}


def test_among_partitions_with_one_verdict_the_largest_lag_is_first(serve, client, name):
    topic(client, name, [record(b"v")] * 30, partitions=3)
    commit(client, name, {TopicPartition(name, number): offset for number, offset in enumerate((9, 8, 1))})

    page = ask(f"{serve()}/group?group={name}")

    assert re.findall(rf">{name}-(\d)<", page.body.decode())[:3] == ["2", "1", "0"]
