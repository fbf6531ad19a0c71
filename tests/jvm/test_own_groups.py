"""Odradek's tools against Odradek, with a Java member in a group of each type."""

import json
from functools import partial

import pytest

from odradek.io.client import Client
from odradek.io.client.admin.group_history import explain_group
from odradek.io.client.admin.groups import list_groups
from odradek.io.main import main
from odradek.io.shims import tools
from odradek.io.testing import Broker
from odradek.io.tools.lag.monitor import Monitor
from odradek.io.web.console.app import console
from odradek.io.web.console.options import Options
from odradek.io.web.site import Site, bound
from tests.io.web.console import console_scene as scene
from tests.jvm.live_groups import MEMBERSHIP, TYPES, live_groups
from tests.support.waiting import wait_until

NAMES = [f"own-{kind}" for kind in TYPES]


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    """Each group has two records left.  Its member was killed, and stays listed until its session ends."""
    config = MEMBERSHIP | {"group.initial.rebalance.delay.ms": "0"}
    with Broker(config=config) as broker, Client(broker.bootstrap_servers) as client:
        with live_groups(broker, "own", tmp_path_factory.mktemp("state")):
            pass
        scene.write(client, "own", [scene.record(b"x")] * 2)
        yield broker


@pytest.fixture
def run(node, capfd):
    def command(line, at=node):
        words = [*line.split(), "--bootstrap-server", at.bootstrap_servers]
        code = tools.main(words) if line.startswith("kafka-") else main(words)
        out, err = capfd.readouterr()
        assert code == 0, out + err
        return out

    return command


def objects(text):
    return [json.loads(line) for line in text.splitlines()]


def test_the_command_line_shows_types_members_and_lag(run):
    assert [(it["type"], it["state"]) for it in objects(run("group list -o json"))] == [(it, "Stable") for it in TYPES]
    describe = f"group describe {' '.join(NAMES)} -o json"
    assert [(it["lag"], bool(it["consumer_id"])) for it in objects(run(describe))] == [(2, True)] * 4
    assert [it["assignment"] for it in objects(run(f"{describe} --members -v"))] == ["own(0)"] * 4
    assert [it["members"] for it in objects(run(f"{describe} --state"))] == [1] * 4
    assert [it["lag"] for it in objects(run("group list --status --watch 0.01 -o json"))] == [2] * 4


@pytest.mark.parametrize("kind", ["classic", "consumer", "streams"])
def test_explain_names_the_member_that_joined_and_its_partition(run, kind):
    (found,) = objects(run(f"group explain own-{kind} -o json"))

    (member,) = [event["member"] for event in found["events"] if event["event"] == "member joined"]
    assert found["type"] == kind
    assert [
        (standstill["topic"], standstill["owner"], standstill["still_ms"]) for standstill in found["partitions"]
    ] == [("own", member, None)]
    assert member in run(f"group explain own-{kind}")


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("kafka-groups --list", NAMES),
        ("kafka-consumer-groups --list --type consumer", ["own-consumer"]),
        ("kafka-consumer-groups --describe --group own-consumer --members --verbose", ["own-consumer", "own:0"]),
        ("kafka-consumer-groups --describe --all-groups", NAMES[:2]),
        ("kafka-share-groups --describe --all-groups --members", ["own-share", "own:0"]),
        ("kafka-streams-groups --list --state", ["own-streams", "Stable"]),
        ("kafka-streams-groups --describe --group own-streams", ["own-streams", "own"]),
        ("kafka-streams-groups --describe --group own-streams --members --verbose", ["own-streams", "ACTIVE:"]),
    ],
)
def test_the_shims_show_the_groups(run, line, expected):
    words = run(line).split()

    assert [word for word in expected if word in words] == expected


def test_the_lag_monitor_and_the_console_show_the_groups(node):
    connect = partial(Client, node.bootstrap_servers)
    with connect() as client:
        groups = Monitor(seconds=False).poll(client).groups
    assert [(groups[name].lag, bool(groups[name].worst.owner)) for name in NAMES] == [(2, True)] * 4

    with console(connect, Site(bound("127.0.0.1:0")), Options()) as pages:
        assert [name for name in NAMES if name in scene.ask(f"{pages.url}/groups").text] == NAMES
        for name in NAMES:
            text = scene.ask(f"{pages.url}/group?group={name}").text
            assert "own: 0" in text
            assert "member joined" in text


def test_a_backup_has_the_offsets_of_the_groups(run, tmp_path):
    run(f"backup {tmp_path / 'b'} --topic own")
    with Broker() as other, Client(other.bootstrap_servers) as client:
        run(f"restore {tmp_path / 'b'}", other)
        assert [group.total for group in client.group_lags(NAMES).checked().values()] == [2] * 4


def test_groups_that_their_members_left_are_explained_reset_and_deleted(run, tmp_path):
    with Broker(config={"group.initial.rebalance.delay.ms": "0"}) as other, Client(other.bootstrap_servers) as client:
        with live_groups(other, "own", tmp_path) as members:
            members.communicate(b"\n", timeout=120)
        wait_until(lambda: {group.state for group in list_groups(client)} == {"Empty"}, "groups without members")

        for name in NAMES:
            stopped = [(it.owner, it.cause) for it in explain_group(client, name).partitions]
            assert stopped == ([] if name == "own-share" else [(None, "member left")])
            run(f"group reset-offsets {name} --to earliest --topic own --execute", other)
        assert [group.total for group in client.group_lags(NAMES).checked().values()] == [3] * 4
        run(f"group delete {' '.join(NAMES)}", other)
        assert list_groups(client) == []
