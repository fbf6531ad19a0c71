"""The trace modules, as TLC reads them: they accept what a run wrote, and stop at the line that is not allowed.

Here our own checker stands in for TLC; it has as much of the community's modules as they use.
"""

import json
import re
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

import attrs
import pytest

from odradek import specs
from odradek.sim import broker_commands
from odradek.sim import main as sim
from odradek.sim.plans.draw import draw_deaths, draw_plan
from odradek.sim.plans.plan import FaultPlan
from odradek.sim.report.trace import walked
from odradek.sim.run import OK
from odradek.specs.checker import bfs, trace
from odradek.specs.checker.config import read_config
from odradek.specs.checker.notation import to_json
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.files import lines_of
from odradek.specs.tla.parse import parse_file
from odradek.specs.tla.values import TRUE, EvalError, record

HOME = Path(specs.__path__[0])
MODULES = ("LogStorage", "IdempotentProducer", "GroupClassic")


@pytest.fixture(scope="module", params=MODULES)
def written(request, tmp_path_factory):
    """A module, and the lines that a short run wrote of it."""
    path = tmp_path_factory.mktemp("trace") / "run.ndjson"
    assert walked(draw_plan("1", 2_000), request.param, path).code == OK
    return request.param, path.read_text().splitlines()


def judged(module, lines, tmp_path):
    path = tmp_path / "judged.ndjson"
    path.write_text("\n".join(lines) + "\n")
    config = read_config(HOME / f"{module}Trace.cfg")
    config.constants["TraceName"] = str(path)
    return bfs.check(Spec(parse_file(HOME / f"{module}Trace.tla"), (HOME,), config), None)


def test_a_run_is_accepted_line_by_line(written, tmp_path):
    module, lines = written
    result = judged(module, lines, tmp_path)

    assert result.found is None, result.found
    assert result.distinct == len(lines) - 1


def test_the_same_file_is_valid_without_the_trace_module(written):
    module, lines = written
    verdict = trace.validate(lines, HOME)

    assert verdict.wrong is None, verdict.wrong
    assert verdict.steps == len(lines) - 1
    assert verdict.header["module"] == module


def spoiled(lines):
    """The lines with a number in the middle of them made another; which line that is, the first being line 1."""
    for at in range(len(lines) // 2, len(lines)):
        row = json.loads(lines[at])
        for name, (kind, value) in row["set"].items():
            if row["actions"] and kind == "=" and type(value) is int:
                row["set"][name] = [kind, value + 5]
                return [*lines[:at], json.dumps(row), *lines[at + 1 :]], at + 1
    raise AssertionError("no line changes a number")


def test_a_line_that_was_changed_is_refused_by_its_number(written, tmp_path):
    module, lines = written
    wrong, number = spoiled(lines)

    assert trace.validate(wrong, HOME).wrong.line == number
    found = judged(module, wrong, tmp_path).found
    assert found.what == "deadlock"
    assert found.path[-1][-1] == number - 1


def test_sequence_numbers_that_go_round_are_written_so_that_tlc_can_count_on(tmp_path):
    plan, path = draw_plan("1", 4_000), tmp_path / "run.ndjson"
    late = {"first_sequence": (1 << 31) - 5}
    clients = [
        attrs.evolve(client, options={**client.options, **late})
        for client in plan.clients
        if client.kind == "idempotent"
    ]
    assert walked(attrs.evolve(plan, clients=tuple(clients)), "IdempotentProducer", path).code == OK
    lines = path.read_text().splitlines()
    _, modulus = json.loads(lines[0])["constants"]["Sequences"]
    numbers = {int(found) for line in lines for found in re.findall(r"\d{9,}(?=])", line)}

    assert min(numbers) < modulus < max(numbers) < 1 << 30
    assert trace.validate(lines, HOME).wrong is None
    assert judged("IdempotentProducer", lines, tmp_path).found is None


def test_a_machine_that_begins_elsewhere_is_refused(written, tmp_path):
    module, lines = written
    name, value = {
        "LogStorage": ("leaderEpoch", 7),
        "IdempotentProducer": ("end", 7),
        "GroupClassic": ("gen", 7),
    }[module]
    row = json.loads(lines[1])
    row["set"][name] = ["=", value]

    assert judged(module, [lines[0], json.dumps(row)], tmp_path).found.what == "TraceBegins"


def test_a_run_in_which_nothing_is_followed_gives_no_trace(tmp_path):
    path = tmp_path / "run.ndjson"
    with pytest.raises(trace.TraceError, match="nothing of this run is a walk through TxnCoordinator"):
        walked(draw_plan("1", 1_000), "TxnCoordinator", path)

    assert not path.exists()


@pytest.mark.parametrize("left", ["only the header", "no first state"])
def test_a_trace_without_a_whole_machine_is_no_success(written, tmp_path, left):
    module, lines = written
    lines = lines[:1] if left == "only the header" else [lines[0], *lines[2:3]]

    assert judged(module, lines, tmp_path).found.what == "ASSUME"
    with pytest.raises(trace.TraceError, match=r"no machine|no value for"):
        trace.validate(lines, HOME)


def test_lines_of_json_are_values_as_tlc_reads_them(tmp_path):
    path = tmp_path / "lines"
    path.write_text('{"a": [1, "b", true]}\n[]\n')

    assert lines_of(str(path)) == (record(a=(1, "b", TRUE)), ())


def test_a_line_that_is_no_json_is_refused_by_its_number(tmp_path):
    path = tmp_path / "lines"
    path.write_text("[]\n{\n")

    with pytest.raises(EvalError, match="line 2"):
        lines_of(str(path))


# Clusters ------------------------------------------------------------------------------------------------------------


@cache
def cluster_trace(module):
    """The lines of a short run of three nodes, of which one is killed."""
    plan = draw_deaths("1", 5_000)
    options = {"down_ms": 300, "pending": False, "lag_us": 0, "mood": 0}
    clients = tuple(attrs.evolve(client, gap_ms=1500) for client in plan.clients)
    faults = (FaultPlan(at_ms=3500, kind="kill", on="n1", options=options),)
    with TemporaryDirectory() as directory:
        path = Path(directory) / "run.ndjson"
        assert walked(attrs.evolve(plan, clients=clients, faults=faults, next_ack_ms=0), module, path).code == OK
        return path.read_text().splitlines()


@pytest.mark.parametrize("module", broker_commands.CLUSTER_MODULES)
def test_a_run_of_a_cluster_is_accepted_line_by_line(module, tmp_path):
    lines = cluster_trace(module)
    result, verdict = judged(module, lines, tmp_path), trace.validate(lines, HOME)

    assert result.found is None, result.found
    assert verdict.wrong is None, verdict.wrong
    assert result.distinct == verdict.steps == len(lines) - 1
    assert verdict.unexplained < verdict.steps / 2


FAR = to_json((99, 99, 99))


@pytest.mark.parametrize(
    ("module", "label", "change", "finding"),
    [
        ("PartitionReplication", "AdvanceHw", {"hw": FAR}, "deadlock"),
        ("PartitionReplication", trace.RESUME, {"hw": FAR}, "deadlock"),
        ("PartitionReplication", trace.OBSERVE, {"disk": FAR}, "TraceDiskWithinLog"),
        ("KRaft", "Flush", {"disk": FAR}, "deadlock"),
        ("KRaft", trace.RESUME, {"disk": FAR}, "deadlock"),
        ("Controller", "Learn", {"seen": FAR}, "deadlock"),
        ("Elr", "Register", {"fenced": to_json(frozenset())}, "deadlock"),
        ("Elr", trace.ASSUME, {"fenced": to_json(frozenset([1, 2, 3]))}, "TraceFencedNotInIsr"),
    ],
)
def test_a_changed_line_of_a_cluster_is_refused_by_its_number(module, label, change, finding, tmp_path):
    lines = cluster_trace(module)
    at = next(at for at, line in enumerate(lines) if f'"actions": [["{label}"' in line)
    row = json.loads(lines[at])
    row["set"] |= change
    wrong = [*lines[:at], json.dumps(row)]

    assert trace.validate(wrong, HOME).wrong.line == at + 1
    found = judged(module, wrong, tmp_path).found
    assert (found.what, found.path[-1][-1]) == (finding, at if finding == "deadlock" else at + 1)


@pytest.mark.parametrize(
    ("label", "changed", "finding"),
    [
        ((trace.RECALL, (1, frozenset(["hw"]))), {"hw": (1, 0, 0)}, "deadlock"),
        ((trace.RESUME, ()), {}, "deadlock"),
        ((trace.OBSERVE, ()), {"role": ("leader",) * 3}, "TraceAllowedTransitions"),
    ],
)
def test_labels_that_are_no_actions_have_rules_too(label, changed, finding, tmp_path):
    wrong = [*cluster_trace("KRaft")[:2], trace.line(1, "quorum", [label], changed, partial=True)]

    assert trace.validate(wrong, HOME).wrong.line == 3
    assert judged("KRaft", wrong, tmp_path).found.what == finding


@pytest.mark.parametrize("module", broker_commands.CLUSTER_MODULES)
def test_a_trace_module_checks_every_rule_that_the_simulator_does(module):
    config, own = read_config(HOME / f"{module}Trace.cfg"), read_config(HOME / f"{module}.cfg")
    rules = [*own.invariants, *json.loads(cluster_trace(module)[0])["properties"]]

    assert {*config.invariants, *config.properties} - {"TraceBegins"} == {f"Trace{rule}" for rule in rules}


@pytest.mark.parametrize(
    ("module", "nodes", "advice"),
    [("Elr", "1", "give --nodes 3"), ("LogStorage", "3", "leave out --nodes"), ("KRaft", "3", "give another seed")],
)
def test_a_module_that_does_not_describe_a_run_is_refused_before_the_run(module, nodes, advice, tmp_path, capsys):
    with pytest.raises(SystemExit, match=str(sim.BAD_COMMAND)):
        sim.main(["run", "--seed", "28", "--nodes", nodes, "--trace", str(tmp_path / "f"), "--module", module])

    assert advice in capsys.readouterr().err
