"""Every duration of the core can be shortened for one run, and has its production value again afterwards."""

import ast
import sys
from functools import cache
from importlib import import_module

import pytest

from odradek.core.features.tiering.uploading import upload
from odradek.core.raft.ports import RaftConfig
from odradek.core.replica import throttle
from odradek.core.types import MS
from odradek.core.watchdog import disk, watchdog
from odradek.io.broker.compiled import MODULES
from odradek.sim.world.durations import (
    CORE,
    NAME,
    all_durations,
    duration_name,
    in_force,
    read_sources,
    scaled_like,
    shortened,
)

HUNG = "watchdog.disk.HUNG_MS"
LITERAL_MS_MIN = 200
WITH_DEFAULTS = {
    *("Limits", "LogConfig", "ReplicaConfig", "RaftConfig", "GroupConfig", "ShareSettings", "Rules"),
    *("MirrorPlan", "PromotionPlan"),
}
"""A plan, a setting or an option of a command fills the fields of these classes."""
IN_SECONDS = {"UNSIGNED_S": "It is the lifetime that a client writes into its own token."}


@cache
def trees():
    """Return the syntax trees of the core, and of the other modules that import one of its durations."""
    holders = {holder for duration in all_durations().values() for holder in duration.holders}
    return {name: ast.parse(text) for name, text in read_sources() if name.startswith(CORE) or name in holders}


def evaluated_at_import(node):
    """Yield the parts of a module that run while it is imported: all but the bodies of functions."""
    yield node
    is_function = isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda)
    for child in [node.args] if is_function else ast.iter_child_nodes(node):
        yield from evaluated_at_import(child)


def assigned_name(statement):
    if isinstance(statement, ast.Assign | ast.AnnAssign):
        return ast.unparse(statement.targets[0] if isinstance(statement, ast.Assign) else statement.target)
    return ""


def literal_durations(tree):
    """Yield the numbers that a module uses as durations, without giving them the name of one."""

    def is_long(node):
        return isinstance(node, ast.Constant) and type(node.value) is int and node.value >= LITERAL_MS_MIN

    def is_in_ms(name):
        return "ms" in (name or "").replace(".", "_").split("_")

    constants = [statement for statement in tree.body if NAME.fullmatch(assigned_name(statement))]
    defaults = [node for node in tree.body if isinstance(node, ast.ClassDef) and node.name in WITH_DEFAULTS]
    for statement in tree.body:
        for node in ast.walk(statement) if statement not in constants + defaults else ():
            match node:
                case ast.keyword(arg=name, value=value) if is_in_ms(name) and is_long(value):
                    yield value
                case ast.Assign(value=value) | ast.AnnAssign(value=value):
                    if is_in_ms(assigned_name(node)) and is_long(value):
                        yield value
                case ast.arguments():
                    names = [*node.args[len(node.args) - len(node.defaults) :], *node.kwonlyargs]
                    pairs = zip(names, [*node.defaults, *node.kw_defaults], strict=True)
                    yield from (value for name, value in pairs if is_in_ms(name.arg) and is_long(value))
                case ast.BinOp(left=value, op=ast.Mult(), right=ast.Name(id="MS")) if is_long(value):
                    if assigned_name(statement) not in ("SECOND", "_TIMED_INTERVAL"):
                        yield value


def test_a_shortened_duration_reaches_each_module_that_uses_it():
    durations = {HUNG: 700, "replica.throttle.DEBT_NS": 900, "features.tiering.upload.BACKOFF": 300}

    with shortened(durations | {"raft.ports.UPDATE_VOTER_MS": 400}):
        assert (disk.HUNG_MS, watchdog.HUNG_MS, disk.SLOW_MS) == (700, 700, 1000)
        assert throttle.DEBT_NS == 900 * MS
        assert upload.BACKOFF.pause_ms(20) == 300
        assert RaftConfig().update_voter_ms == 400


@pytest.mark.parametrize(
    ("module", "name"),
    [
        ("log.commit.watermarks", "log.watermarks"),
        ("features.tiering.evidence.evidence", "features.tiering.evidence"),
        ("features.tiering.service", "features.tiering.service"),
        ("features.groups.modern.streams.creation", "features.groups.streams.creation"),
        ("features.groups.classic.rebalance", "features.groups.classic.rebalance"),
        ("requests.fetch.tail", "requests.fetch.tail"),
    ],
)
def test_a_duration_has_the_name_that_stored_plans_use_in_whichever_room_it_is(module, name):
    assert duration_name(CORE + module, "SOME_MS") == f"{name}.SOME_MS"


def test_no_shortened_duration_outlasts_its_block_even_after_an_error():
    def values():
        return [
            getattr(import_module(holder), name.rpartition(".")[2])
            for name, duration in all_durations().items()
            for holder in duration.holders
        ]

    before = values()
    with pytest.raises(ZeroDivisionError), shortened(dict.fromkeys(all_durations(), 1)):
        raise ZeroDivisionError

    assert values() == before
    assert in_force() == {}


def test_a_module_that_is_first_imported_during_a_run_keeps_no_shortened_duration(monkeypatch):
    name = "odradek.core.requests.node_state"
    monkeypatch.setattr(name, import_module(name))
    monkeypatch.delitem(sys.modules, name)

    with shortened({HUNG: 700}):
        assert import_module(name).HUNG_MS == 700

    assert sys.modules[name].HUNG_MS == 10_000


def test_an_inner_block_has_only_its_own_durations():
    with shortened({HUNG: 700}):
        with shortened({}):
            assert disk.HUNG_MS == 10_000
        assert disk.HUNG_MS == 700


def test_a_number_of_a_checker_shrinks_with_its_duration():
    with shortened({HUNG: 1000}):
        assert (scaled_like(HUNG, 15_000), scaled_like("watchdog.disk.SLOW_MS", 500)) == (1500, 500)
    assert scaled_like(HUNG, 15_000) == 15_000


@pytest.mark.parametrize(
    ("durations", "why"), [({"log.NO_MS": 5}, "no duration 'log.NO_MS'"), ({HUNG: 0}, "1 at least")]
)
def test_a_wrong_duration_is_refused(durations, why):
    with pytest.raises(ValueError, match=why), shortened(durations):
        pass


def test_the_core_hides_no_duration_in_a_number_or_in_another_unit():
    """Such a duration needs a constant with `MS` in its name, so that a seed can shorten it."""
    core = {name: tree for name, tree in trees().items() if name.startswith(CORE) and ".config." not in name}
    literals = [f"{name}:{node.lineno}" for name, tree in core.items() for node in literal_durations(tree)]
    names = [assigned_name(statement) for tree in core.values() for statement in tree.body]

    assert literals == []
    assert {name for name in names if name.endswith(("_S", "_US")) and "_PER_" not in name} == set(IN_SECONDS)


@pytest.mark.parametrize(
    "source", ["send(timeout_ms=5000)", "due = now + 5000 * MS", "def f(wait_ms=5000): ...", "self.wait_ms = 5000"]
)
def test_a_hidden_duration_is_found(source):
    assert [node.value for node in literal_durations(ast.parse(source))] == [5000]


def test_no_module_copies_a_duration_while_it_is_imported():
    """The copy would keep its value. Only another duration may be defined by one, since it is shortened itself."""
    copies = []
    for name, duration in all_durations().items():
        constant = name.rpartition(".")[2]
        for holder in duration.holders if not name.startswith("config.") and duration.production_ms < 10**12 else ():
            for statement in trees()[holder].body:
                if duration_name(holder, assigned_name(statement)) not in all_durations():
                    reads = [node for node in evaluated_at_import(statement) if getattr(node, "id", "") == constant]
                    copies += [f"{holder}:{node.lineno}" for node in reads if isinstance(node.ctx, ast.Load)]

    assert copies == []


def test_no_module_imports_a_duration_under_another_name_or_at_second_hand():
    for name, tree in trees().items():
        for node in (node for node in tree.body if isinstance(node, ast.ImportFrom)):
            for alias in (alias for alias in node.names if NAME.fullmatch(alias.name)):
                if node.module.startswith(CORE) and isinstance(getattr(import_module(node.module), alias.name), int):
                    assert duration_name(node.module, alias.name) in all_durations(), name
                    assert alias.asname is None, name


def test_no_duration_that_a_compiled_module_reads_is_final():
    """mypyc would put its value into the code, and a seed would take other steps with the build than without it."""
    compiled = {f"odradek.{name}" for name in MODULES}
    final = [
        name
        for name, duration in all_durations().items()
        if compiled.intersection(duration.holders) and duration.production_ms < 10**12
        for statement in trees()[duration.holders[0]].body
        if isinstance(statement, ast.AnnAssign) and assigned_name(statement) == name.rpartition(".")[2]
    ]

    assert final == []
