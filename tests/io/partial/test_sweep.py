"""Every reading meets each kind of obstacle once. `machine.py` combines them, and `rule.py` has the rule."""

import json
import re
from contextlib import closing

import pytest

from odradek.io.client import TopicPartition
from odradek.io.client.methods import AdminMethods
from odradek.io.shims.tools import TOOLS
from odradek.io.web.console.app import PAGES, STATIC, Needs
from tests.io.cli.test_timeout import WITH_TIMEOUT
from tests.io.partial.machine import search
from tests.io.partial.rule import problem_of, read
from tests.io.partial.table import NOT_READINGS, READINGS
from tests.io.partial.truth import View
from tests.io.partial.world import ALICE, CLUSTER, FENCING_S, SLOW_ROUND_TRIP_MS, Fault, World, furnished
from tests.support.lab_console import LabConsole

VICTIM = 2
"""This node has the only replica of t0-1, and coordinates g0 and x0."""
HELD_BACK = TopicPartition("t0", 1)
"""The last record of this partition is in the open transaction x1."""


@pytest.fixture
def world(monkeypatch):
    return furnished(monkeypatch)


def fence(world: World) -> None:
    world.strike(VICTIM, Fault.KILLED)
    world.lab.sleep(FENCING_S)


CONDITIONS = {
    "no obstacle": lambda world: None,
    "a slow line": lambda world: setattr(world.lab.line, "round_trip_ms", SLOW_ROUND_TRIP_MS),
    "a transaction that hides a record": lambda world: world.produce(HELD_BACK, 1),
    "a fenced node": fence,
    "a node that only clients cannot reach": lambda world: world.strike(VICTIM, Fault.CUT_FROM_CLIENTS),
    "a hidden topic": lambda world: world.deny("ALL", "TOPIC t1"),
    "a hidden group": lambda world: world.deny("ALL", "GROUP g1"),
    "a hidden transactional id": lambda world: world.deny("ALL", "TRANSACTIONAL_ID x1"),
    "no permission on the cluster": lambda world: world.deny("ALL", CLUSTER),
}


@pytest.mark.parametrize("condition", CONDITIONS)
def test_each_result_is_right_or_says_that_it_is_not(world, condition):
    CONDITIONS[condition](world)

    problems = [problem_of(reading, View(world, ALICE, "t0", "g1", "x1")) for reading in READINGS]

    assert not any(problems), "\n\n".join(filter(None, problems))


def test_the_machine_finds_no_wrong_result():
    search(0, examples=6)


def test_every_command_shim_page_and_method_has_a_row_or_a_reason():
    pages = [f"/{path}" for path, (_, needs) in PAGES.items() if Needs.WRITES not in needs and path not in STATIC]
    methods = [name for name in vars(AdminMethods) if not name.startswith("_")]
    lines = [f"{reading.name.partition('?')[0]} " for reading in READINGS]

    names = (*WITH_TIMEOUT, *TOOLS, *pages, *methods)
    without_row = [name for name in names if not any(line.startswith(f"{name} ") for line in lines)]

    assert sorted(without_row) == sorted(name for names in NOT_READINGS.values() for name in names)


def test_no_hidden_name_is_revealed(world):
    world.deny("ALL", "TOPIC t1")
    world.deny("ALL", "TRANSACTIONAL_ID x2")
    texts = {reading.name: read(reading, View(world, ALICE, "t0", "g1", "x1")).text for reading in READINGS}

    revealing = {name for name, text in texts.items() if {"t1", "x2"} & set(re.split(r"[^\w]", text))}

    # As in Kafka, DESCRIBE on the cluster shows the names in all ACLs and data directories.
    with_acls = {"acl list", "kafka-acls --list", "/acls", "apply --export", "cluster check", "/check"}
    assert {"acl list"} <= revealing <= {*with_acls, "kafka-log-dirs --describe"}


def test_a_command_for_all_topics_says_that_some_are_hidden_only_if_they_are(world):
    world.create_topic("t2", [[1]])
    world.commit("g0", TopicPartition("t2", 0), 0)
    reset = "group reset-offsets {} --all-topics --to earliest"

    def warnings():
        lines = ("apply --export", "broker list", reset.format("g0"), reset.format("g1"))
        return ["covers only the topics" in world.lab.ok(line, ALICE).err for line in lines]

    world.deny("ALL", "TRANSACTIONAL_ID x1")
    assert warnings() == [False] * 4
    world.deny("ALL", "TOPIC t2")
    assert warnings() == [True, True, True, False]
    world.lab.ok("topic list", ALICE)
    world.lab.ok("txn list", ALICE)


def test_sizes_with_a_fenced_node(world):
    fence(world)

    unknown = json.loads(world.lab.run("topic size t0 -o json").out)
    replicated = world.lab.ok("topic size t1 --partitions")

    assert (unknown["bytes"], unknown["total_bytes"]) == (None, None)
    assert unknown["incomplete"] == [f"the sizes of partitions on broker {VICTIM}"]
    assert ({line.split()[-1] for line in replicated.lines[1:]}, replicated.err[:8]) == ({"-"}, "Warning:")
    assert f"broker {VICTIM} are not shown" in world.lab.ok("kafka-log-dirs --describe").err


def test_losses_that_cannot_be_read_fail_the_command(world):
    world.deny("ALL", CLUSTER)
    assert world.lab.run("partition losses", ALICE).code == 1
    fence(world)
    assert world.lab.run("partition losses").code == 1


def test_groups_and_lags_are_complete_when_other_nodes_have_taken_over(monkeypatch):
    world = furnished(monkeypatch, coordinator_replicas=3)
    world.delete_topic("t0")
    fence(world)

    with world.lab.client(ALICE) as client:
        assert sum(map(len, client.groups_by_broker().checked().values())) == len(world.offsets) + 1
        assert client.group_lags(["g0"]).checked()["g0"].total == 1


@pytest.mark.parametrize(
    "command", ["group list", "group list --status --watch 0.1", "txn list", "backup {path} --topic t1"]
)
def test_a_user_who_cannot_see_whether_others_have_taken_over_gets_no_success(world, tmp_path, command):
    for topic in ("__consumer_offsets", "__transaction_state"):
        world.deny("ALL", f"TOPIC {topic}")
    world.lab.ok(command.format(path=tmp_path / "before"), ALICE)
    fence(world)

    outcome = world.lab.run(command.format(path=tmp_path / "after"), ALICE, timeout_s=5)

    assert (outcome.code, "whether others have taken over" in outcome.err) == (1, True), outcome


@pytest.mark.parametrize("command", ["sql 'select count(*) from t0'", "export t0 {path}"])
def test_a_reader_waits_for_a_short_transaction_that_hides_a_record(world, tmp_path, command):
    world.produce(HELD_BACK, 1)
    world.lab.start(lambda: (world.lab.sleep(1), world.end_transaction("x1", commits=True)))

    outcome = world.lab.ok(command.format(path=tmp_path))

    counts = [int(count) for count in re.findall(r"(\d+)(?: records)?$", outcome.out, re.MULTILINE)]
    assert sum(counts) == sum(len(log.committed) for log in world.logs_of("t0").values())


def test_a_query_that_excludes_the_hidden_records_is_complete(world):
    world.produce(HELD_BACK, 1)

    for condition in ("_partition = 0", f"_offset <= {world.logs[HELD_BACK].stable_end}"):
        world.lab.ok(f"sql 'select count(*) from t0 where {condition}'")


@pytest.mark.parametrize(
    ("page", "row"), [("/connections", "node-"), ("/transactions", "Ongoing"), ("/users", "carol")]
)
@pytest.mark.parametrize("is_connected", [True, False])
def test_a_page_shows_what_two_nodes_know_just_after_the_third_has_frozen(world, page, row, is_connected):
    with closing(LabConsole(world.lab.client)) as console:
        console.refresh()
        if is_connected:
            console.open(page)
        world.strike(1, Fault.HUNG)  # The console tries this node first.

        shown = console.open(page)

    assert (shown.status, row in shown.text) == (200, True), shown


def test_a_page_does_not_use_a_connection_that_a_restart_has_closed(world):
    with closing(LabConsole(world.lab.client)) as console:
        console.refresh()
        console.open("/trash")
        world.strike(VICTIM, Fault.KILLED)
        world.heal()

        assert console.open("/trash").notices == ""
