"""`odradek group explain`, and the same history in the console, with real consumers."""

from contextlib import ExitStack, closing
from functools import partial

import pytest
from confluent_kafka import Consumer

from odradek.core.errors import ErrorCode
from odradek.io.client import Client
from odradek.io.client.admin.group_history import explain_group
from odradek.io.client.errors import ServerError
from odradek.io.main import main
from odradek.io.testing import Broker
from odradek.io.web.console.app import console
from odradek.io.web.console.options import Options
from odradek.io.web.console.pages import groups as groups_page
from odradek.io.web.site import Site, bound
from tests.io.web.console import console_scene as scene
from tests.support.waiting import wait_until

QUICK = {"group.consumer.min.heartbeat.interval.ms": "100", "group.consumer.heartbeat.interval.ms": "100"}
CLASSIC = {"heartbeat.interval.ms": 100}
PROTOCOLS = {
    "eager": CLASSIC | {"partition.assignment.strategy": "range"},
    "cooperative": CLASSIC | {"partition.assignment.strategy": "cooperative-sticky"},
    "consumer": {"group.protocol": "consumer"},
}
HOSTILE = "<b>\x1b[2J"


@pytest.fixture(scope="module")
def node():
    with Broker(config=QUICK | {"group.initial.rebalance.delay.ms": "0"}) as broker:
        assert main(["topic", "create", "t", "-p", "4", "-b", broker.bootstrap_servers]) == 0
        yield broker


def joined(stack, node, group, members, **settings):
    """Add a member, and wait until all have equal shares."""
    new = Consumer({"bootstrap.servers": node.bootstrap_servers, "group.id": group} | settings)
    members.append(stack.enter_context(closing(new)))
    new.subscribe(["t"])

    def shared_out():
        for member in members:
            member.poll(0.02)
        return {len(group_member.assignment()) for group_member in members} == {4 // len(members)}

    wait_until(shared_out, "equal shares")


@pytest.mark.parametrize(("protocol", "stood_still"), [("eager", 4), ("cooperative", 2), ("consumer", 2)])
def test_a_join_stops_all_partitions_of_an_eager_group_and_else_those_that_move(odradek, node, protocol, stood_still):
    explain, members = partial(odradek.ok, "group", "explain", protocol, "-b", node.bootstrap_servers), []
    with ExitStack() as stack:
        for name in ("first", "second"):
            joined(stack, node, protocol, members, **PROTOCOLS[protocol], **{"client.id": name})
        (found,) = explain("-o", "json").objects

    assert (found["type"], found["members"]) == ("consumer" if protocol == "consumer" else "classic", 2)
    assert [event["details"].get("why") for event in found["events"]].count("member joined") == 2
    came = {event["member"] for event in found["events"] if event["event"] == "member joined"}
    assert {standstill["owner"] for standstill in found["partitions"]} == came
    assert [standstill["still_ms"] for standstill in found["partitions"]] == [None] * 4
    assert [standstill["cause"] for standstill in found["partitions"] if standstill["standstills"]] == [
        "member joined"
    ] * stood_still
    assert len([line for line in explain().lines if line.split()[1:3] == ["member", "left"]]) == 2


def test_texts_of_clients_stay_text_in_the_terminal_and_in_the_console(odradek, node):
    connect = partial(Client, node.bootstrap_servers)
    with ExitStack() as stack:
        joined(stack, node, "texts", [], **{"client.id": HOSTILE})
        lines = odradek.ok("group", "explain", "texts", "-b", node.bootstrap_servers).lines
        with console(connect, Site(bound("127.0.0.1:0")), Options()) as pages:
            body = scene.ask(f"{pages.url}/group?group=texts").body.decode()

    assert "\x1b" not in "".join(lines)
    assert "<b>\\x1b[2J" in "".join(lines)
    history = body[body.index('id="history"') :]
    assert "member joined" in history
    assert "&lt;b&gt;" in history
    assert HOSTILE not in body


def test_the_console_counts_the_partitions_that_its_user_may_not_describe(node, monkeypatch):
    def with_hidden_partitions(client, group):
        return explain_group(client, group)._replace(hidden_partitions=2)

    monkeypatch.setattr(groups_page, "explain_group", with_hidden_partitions)
    connect = partial(Client, node.bootstrap_servers)
    with ExitStack() as stack:
        joined(stack, node, "hidden", [])
        with console(connect, Site(bound("127.0.0.1:0")), Options()) as pages:
            body = scene.ask(f"{pages.url}/group?group=hidden").body.decode()

    assert "2 partitions not shown" in body[body.index('id="standstills"') :]


def test_a_group_that_keeps_rebalancing_is_summed_up_and_is_not_ok(odradek, node):
    connect = partial(Client, node.bootstrap_servers)
    with ExitStack() as stack:
        for _ in range(4):
            stack.close()
            joined(stack, node, "flapping", [], **{"client.id": "worker"})
        lines = odradek.ok("group", "explain", "flapping", "-b", node.bootstrap_servers).lines
        listed = odradek.ok("group", "list", "--status", "-b", node.bootstrap_servers).lines
        with console(connect, Site(bound("127.0.0.1:0")), Options()) as pages:
            wait_until(
                lambda: "Caused by7 x worker" in scene.ask(f"{pages.url}/group?group=flapping").text, "the cause"
            )
            wait_until(
                lambda: "flapping WARN keeps rebalancing" in scene.ask(f"{pages.url}/groups").text, "the warning"
            )

    assert lines[1] == "Warning:    the group keeps rebalancing: 7 times in the last 5 min"
    assert lines[3:5] == ["Why:        4 x member joined, 3 x member left", "Caused by:  7 x worker"]
    assert ["WARN" in line for line in listed if line.startswith("flapping")] == [True]


def test_an_unknown_group_is_an_error(node):
    with Client(node.bootstrap_servers) as client, pytest.raises(ServerError) as raised:
        explain_group(client, "unknown")

    assert raised.value.code == ErrorCode.GROUP_ID_NOT_FOUND
