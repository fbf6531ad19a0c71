"""Each running total of the core has a recount, which finds a leak and leaves work in flight alone."""

import ast
from functools import cache
from pathlib import Path

import pytest

from odradek.sim.canaries.scene_builder import Scene
from odradek.sim.checkers.totals.checker import RECOUNTS, RULE
from odradek.sim.run import Run
from odradek.sim.world import Violation

CORE = Path(__file__).parents[3] / "core"

NAMES_OF_CHANGES = {"by", "change", "more", "extra_bytes"}
"""What the core calls an amount that may be negative."""

REFILLED = {"left", "calls_until_timed", "paid_until"}
"""Attributes of several modules that are set anew for each turn or period, so that no error accumulates."""

# fmt: off
NEED_NO_RECOUNT = {
    "it only grows, or is a metric, a position or a time": """
        connections/commit_priority.held_ns connections/fetch_positions.fetches connections/served._counted
        coordinator/pacer.spent features/mirroring/client/flow.copied_offsets
        features/share_partitions/partition.acknowledged features/tiering/evidence/read_backs._advanced_at
        log/partition/log.bytes_in log/partition/log.records_in log/segments/window.end_position metrics/clients.counts
        metrics/durations.total metrics/survey.labels metrics/survey.values replica/fetcher._arrived_bytes
        watchdog/clock._steps_ms wire/interpret.pos
    """,
    "it is set anew for each checkpoint, check or note": """
        coordinator/history.size features/tiering/evidence/evidence._audits_left log/commit/commit.since_checkpoint
        features/share_partitions/in_flight.exhausted replica/throttle._notes_left
    """,
    "it lives as long as one request, computation, download or recovery": """
        config/pattern.steps controller/topics/subscriptions._free features/groups/modern/consumer/assignors.quota_left
        features/groups/shard/commits.bytes requests/visible_notes._group_checks_left
        log/recovery/dropped_tails.tail_bytes_left metadata/snapshots._received records/fields.headers_left
        requests/offsets.budget requests/produce/general.work wire/otlp._left wire/reading.tag_bytes
        features/transactions/listing._partitions_left
    """,
    "it counts the completions that one piece of work waits for, and other checks find work that never ends": """
        features/mirroring/client/flow.in_flight features/mirroring/client/interface.missing
        features/share_partitions/offset_handlers.awaited features/transactions/marker_sender.awaited
        features/transactions/marker_waits._in_flight log/commit/commit.waiting log/journal/checkpoint._waiting
        log/store._missing requests/fetch/general.confirmations requests/fetch/general.reading
        requests/gathering.missing requests/produce/runs.batches_awaited metadata/older_nodes._in_flight
    """,
    "it is a set": "metadata/controller_tasks.stopping_brokers metadata/elections.withdrawn_brokers",
}
"""By reason: the attributes that `may_fall` finds, but that are no running totals of a node."""
# fmt: on


def may_fall(statement, parameters):
    """Return what a statement changes by an amount that may be negative, or None."""
    match statement:
        case (
            ast.AugAssign(target=target, op=ast.Sub())
            | ast.AugAssign(target=target, op=ast.Add(), value=ast.BinOp(op=ast.Sub()))
        ):
            return target
        case ast.AugAssign(target=target, op=ast.Add(), value=ast.Name(id=name)):
            return target if name in parameters | NAMES_OF_CHANGES else None
        case ast.Assign(
            targets=[*_, ast.Subscript() as target], value=ast.BinOp(ast.Call(), ast.Add(), ast.Name(name))
        ):
            return target if name in NAMES_OF_CHANGES else None
    return None


def changed_in(source):
    """Return the names of the attributes, and of the tables of counts, that this source lets go up and down."""
    names = set()
    for function in ast.walk(ast.parse(source)):
        if isinstance(function, ast.FunctionDef):
            parameters = {argument.arg for argument in function.args.args}
            for statement in ast.walk(function):
                match may_fall(statement, parameters):
                    case ast.Attribute(attr=name) | ast.Subscript(value=ast.Attribute(attr=name)):
                        names.add(name)
                    case ast.Subscript(value=ast.Name(id=name)) if isinstance(statement, ast.Assign):
                        names.add(name)
    return names - REFILLED


@cache
def candidates():
    sources = {path.relative_to(CORE).with_suffix("").as_posix(): path.read_text() for path in CORE.rglob("*.py")}
    changing = {module: source for module, source in sources.items() if any(s in source for s in ("+=", "-=", ") + "))}
    return {f"{module}.{name}" for module, source in changing.items() for name in changed_in(source)}


RECOUNTED = {attribute for recount in RECOUNTS for attribute in recount.attributes}
EXEMPT = {attribute for attributes in NEED_NO_RECOUNT.values() for attribute in attributes.split()}


def test_each_attribute_that_goes_up_and_down_is_recounted_or_needs_no_recount():
    advice = "add a recount to sim/checkers/totals/, or a reason to NEED_NO_RECOUNT"

    assert candidates() - RECOUNTED - EXEMPT == set(), advice


def test_the_lists_name_nothing_that_the_core_has_lost():
    assert EXEMPT - candidates() == set()
    for attribute in RECOUNTED - candidates():
        module, name = attribute.split(".")
        assert name in (CORE / f"{module}.py").read_text(), attribute


@pytest.mark.parametrize(
    ("statement", "is_found"),
    [
        ("self.total -= 1", True),
        ("self.total[key] -= size", True),
        ("self.total += after - before", True),
        ("self.total += size", True),
        ("total[key] = total.get(key, 0) + change", True),
        ("self.total += 1", False),
        ("total -= 1", False),
    ],
)
def test_the_search_finds_each_way_to_keep_a_total(statement, is_found):
    assert changed_in(f"def count(self, key, size):\n    {statement}") == ({"total"} if is_found else set())


@pytest.fixture
def run():
    scene = Scene("1", 1, 1000)
    scene.client("plain", 100)
    scene.client("consumer", 100)
    scene.change(short_ending=True)
    run = Run(scene.plan, hashed=False)
    run.all()
    return run


def broker_of(run):
    return run.hosts["n1"].node.broker


def come_to_rest(run):
    pauses = 0
    for pause_ms in run.totals.pauses_until_they_agree(is_at_rest=True):
        run._pass_time(pause_ms)
        pauses += 1
    return pauses


LEAKS = {
    "the bytes of the backlog": lambda broker: (broker.backlog, "bytes"),
    "the bytes of a pool": lambda broker: (broker.backlog.large_produces[0], "bytes"),
    "the partitions of fetch sessions": lambda broker: (broker.replica_sessions, "partitions"),
    "the bytes of indexes": lambda broker: (broker.store.committer.indexes, "size"),
    "the writes of resume points in flight": lambda broker: (broker.store.committer.resume_points, "writing"),
}


@pytest.mark.parametrize("name", LEAKS)
def test_a_leak_of_one_is_found_at_rest(run, name):
    owner, attribute = LEAKS[name](broker_of(run))
    setattr(owner, attribute, getattr(owner, attribute) + 1)

    with pytest.raises(Violation, match=f"{RULE}.* for {name}, "):
        come_to_rest(run)


def test_a_leak_does_not_die_with_its_process(run):
    broker_of(run).backlog.bytes += 1

    with pytest.raises(Violation, match=RULE):
        run.hosts["n1"].kill()


def test_work_in_flight_gets_the_time_to_end(run):
    points = broker_of(run).store.committer.resume_points
    points.writing += 1
    run.world.after(1, "disk", lambda: setattr(points, "writing", points.writing - 1))

    assert come_to_rest(run) == 1
