"""Optional workloads extend the plan of a seed, and bring their programs to its run."""

import attrs
import pytest

from odradek.sim.main import BAD_COMMAND, main
from odradek.sim.plans.draw import command_options, draw_plan
from odradek.sim.plans.plan import ClientPlan, from_json, to_json
from odradek.sim.run import OK, perform
from odradek.sim.workloads.table import WORKLOADS, Workload


def one_more_client(plan, rng):
    client = ClientPlan(name=f"x{rng.randrange(10**9)}", kind="extra", start_ms=0, ops=1, gap_ms=1, options={})
    return attrs.evolve(plan, clients=(*plan.clients, client))


def counting(run):
    def program(client):
        run.world.count("extra programs")
        yield from ()

    run.programs["extra"] = run.final_programs["last"] = program


@pytest.fixture(autouse=True)
def two_workloads(monkeypatch):
    for name in "ab":
        monkeypatch.setitem(WORKLOADS, name, Workload(one_more_client, counting))


def test_a_workload_draws_the_same_whatever_else_is_switched_on():
    both = draw_plan("7", workloads=("b", "a"))

    assert both == draw_plan("7", workloads=("a", "b")) == from_json(to_json(both))
    assert both.clients[-1] == draw_plan("7", workloads=("b",)).clients[-1]
    assert attrs.evolve(both, clients=both.clients[:-2], workloads=()) == draw_plan("7")


def test_the_programs_of_a_workload_run():
    plan = draw_plan("7", 4000, within=True, workloads=("a",))

    outcome = perform(attrs.evolve(plan, clients=plan.clients[-1:], faults=(), tied=False))

    assert (outcome.code, outcome.tallies["extra programs"]) == (OK, 2)


def test_the_command_that_repeats_a_run_names_its_workloads():
    assert command_options(5000, 3, ("a", "b")) == " --safety-ms 5000 --nodes 3 --workload a,b"


def test_an_unknown_workload_is_refused_with_the_known_ones(capsys):
    with pytest.raises(SystemExit) as ended:
        main(["run", "--workload", "a,c"])

    assert ended.value.code == BAD_COMMAND
    assert "no workload is called 'c'; there are: " in capsys.readouterr().err
