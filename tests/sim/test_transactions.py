"""The workload `transactions`: fixed seeds, what they must reach, their traces, and what version 1 leaves open."""

import json
from functools import cache
from pathlib import Path

import attrs
import pytest

from odradek import specs
from odradek.sim import run
from odradek.sim.broker_commands import TXN_MODULES
from odradek.sim.canaries.transactions import focused
from odradek.sim.checkers.refinement.coverage import shares
from odradek.sim.fleets.fleet import quickly, total
from odradek.sim.main import BAD_COMMAND, main
from odradek.sim.plans.draw import command_options, draw_plan
from odradek.sim.plans.plan import configured, from_json
from odradek.sim.report.box import box
from odradek.sim.report.trace import walked
from odradek.sim.run import OK, perform
from odradek.specs.checker import bfs, trace
from odradek.specs.checker.spec import Spec

HOME = Path(specs.__path__[0])
OPEN = Path(__file__).parents[2] / "traces" / "open" / "late-batch-of-version-1.json"
WORKLOADS = ("transactions",)
SAFETY_MS = 30_000
SEEDS = [("3", 1), ("1", 1), ("5", 1), ("6", 1), ("1", 3), ("3", 3)]

SITUATIONS = (
    "records copied exactly once",
    "transactions abandoned",
    "aborted transactions skipped",
    "unstable offsets withheld",
    *[f"transactions {end}, version {version}" for end in ("committed", "aborted") for version in (1, 2)],
    *[f"delayed {api} delivered" for api in ("InitProducerId", "AddPartitionsToTxn", "Produce", "EndTxn")],
)


@cache
def outcome_of(seed, nodes):
    return quickly(draw_plan(seed, SAFETY_MS, nodes=nodes, workloads=WORKLOADS))


def hurried(seed):
    """Transactions time out, ids expire and epochs run out all the time."""
    plan = draw_plan(seed, within=True, workloads=WORKLOADS)
    plan = focused(plan, tied=True, dialect="v2", timeout_ms=200, stalls=0.15, delays=0.1, delivers=1.0)
    return configured(plan, {"transactional.id.expiration.ms": "400"}, {"producer_epoch_max": 1})


def missing(tallies):
    never = [str(share) for share in shares(tallies) if share.module in TXN_MODULES and share.never]
    return never + [what for what in SITUATIONS if not tallies.get(what)]


@pytest.mark.parametrize(("seed", "nodes"), SEEDS)
def test_the_output_of_a_pipeline_is_exactly_its_input(seed, nodes):
    outcome = outcome_of(seed, nodes)

    assert outcome.code == OK, box(
        outcome, seed, f"sim run --seed {seed}{command_options(SAFETY_MS, nodes, WORKLOADS)}"
    )
    assert outcome.tallies["records copied exactly once"]


def test_runs_take_every_action_and_branch_and_meet_every_situation():
    tallies = total([outcome_of(*first_seed).tallies for first_seed in SEEDS])
    for seed in range(12):
        outcome = quickly(hurried(str(seed)))
        assert outcome.code == OK, f"{seed}: {outcome.rule}: {outcome.what}"
        tallies = total([tallies, outcome.tallies])
        if not missing(tallies):
            break

    assert missing(tallies) == []


def test_the_last_copier_finishes_although_its_id_expires_while_it_skips_aborted_input():
    plan = focused(draw_plan("1", 10_000, within=True, workloads=WORKLOADS), tied=False, aborts=1.0)
    sources = tuple(client for client in plan.clients if client.kind == "source")
    topics = tuple(attrs.evolve(topic, config=topic.config | {"segment.bytes": "1024"}) for topic in plan.topics)
    plan = attrs.evolve(plan, clients=sources, topics=topics, faults=())

    outcome = perform(configured(plan, {"transactional.id.expiration.ms": "300"}, {}))

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    assert outcome.tallies["Produce in a transaction: INVALID_PRODUCER_ID_MAPPING"]
    assert outcome.tallies["records copied exactly once"]


def test_a_final_reading_may_take_as_long_as_it_gets_further(monkeypatch):
    monkeypatch.setattr(run, "FINAL_MS", 3000)
    plan = focused(draw_plan("1", 10_000, within=True, workloads=WORKLOADS), tied=False)
    sources = tuple(client for client in plan.clients if client.kind == "source")
    topics = tuple(attrs.evolve(topic, config=topic.config | {"segment.bytes": "1024"}) for topic in plan.topics)
    net = {"delay_us_min": 20_000, "delay_us_max": 30_000, "cuts": False}
    plan = attrs.evolve(plan, clients=sources, topics=topics, faults=(), net=net)

    outcome = perform(configured(plan, {"transactional.id.expiration.ms": "600000"}, {}))

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"


@pytest.mark.parametrize("dialect", ["oldest", "v1"])
def test_producers_that_abort_as_librdkafka_does_are_refused_and_go_on(dialect):
    plan = draw_plan("1", within=True, workloads=WORKLOADS)

    outcome = quickly(focused(plan, ("source", "observer"), fault="kill", tied=True, dialect=dialect, reuses=0.2))

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    assert outcome.tallies["reused sequence numbers refused"]
    assert outcome.tallies["transactions committed, version 1"]


def test_version_1_commits_a_late_batch_of_an_aborted_transaction():
    outcome = perform(from_json(OPEN.read_text()))

    assert outcome.rule == "ReadCommitted"
    assert outcome.what.endswith("is aborted")


@pytest.mark.parametrize("cure", [{"dialect": "v2"}, {"careless": False}], ids=str)
def test_a_new_epoch_after_the_abort_fences_the_late_batch(cure):
    plan = from_json(OPEN.read_text())
    clients = tuple(attrs.evolve(client, options=client.options | cure) for client in plan.clients)

    outcome = perform(attrs.evolve(plan, clients=clients))

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    assert outcome.tallies["delayed Produce delivered"] > 10


@pytest.mark.parametrize("module", TXN_MODULES)
def test_a_trace_is_accepted_and_a_line_without_its_change_is_not(module, tmp_path):
    plan = hurried("1")
    clients = tuple(attrs.evolve(client, ops=6) for client in plan.clients)
    good, bad = tmp_path / "good", tmp_path / "bad"
    assert walked(attrs.evolve(plan, clients=clients), module, good).code == OK
    lines = good.read_text().splitlines()
    at = next(at for at, line in enumerate(lines) if '[["Marker"' in line)
    bad.write_text("\n".join([*lines[:at], json.dumps(json.loads(lines[at]) | {"set": {}}), ""]))

    accepted, refused = (
        bfs.check(Spec.load(HOME / f"{module}Trace.tla", constants={"TraceName": str(path)}), None)
        for path in (good, bad)
    )

    assert trace.validate(lines, HOME).wrong is None
    assert (accepted.found, accepted.distinct) == (None, len(lines) - 1)
    assert (refused.found.what, refused.found.path[-1][-1]) == ("deadlock", at)


def test_a_module_of_transactions_needs_the_workload(tmp_path, capsys):
    with pytest.raises(SystemExit, match=str(BAD_COMMAND)):
        main(["run", "--trace", str(tmp_path / "f"), "--module", "TxnOffsets"])

    assert "give --workload transactions" in capsys.readouterr().err


def test_ids_that_are_forgotten_to_make_room_lose_and_double_nothing():
    plan = draw_plan("3", 15_000, nodes=3, workloads=WORKLOADS)
    outcome = quickly(configured(plan, {"transactional.id.expiration.ms": "600000"}, {"txn_bytes_total": 200}))

    assert outcome.code == OK, box(outcome, "3", "this test")
    assert outcome.notes["idle transactional ids are forgotten early"]
