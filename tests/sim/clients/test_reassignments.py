"""Clients that choose replicas respect the machines, because the controller refuses two replicas on one of them."""

from odradek.sim.clients import reassignments
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import Run


def test_a_mover_uses_all_brokers_but_never_two_of_one_machine():
    run = Run(draw_plan("1", 8000, nodes=6))

    assignments = [reassignments.random_replicas(run.setup, 3) for _ in range(30)]

    assert {node for replicas in assignments for node in replicas} == {1, 2, 3, 4, 5, 6}
    assert all(len({run.hosts[f"n{node}"].plan.machine for node in replicas}) == 3 for replicas in assignments)
