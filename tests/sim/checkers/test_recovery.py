"""What the recovery checker remembers of a process that has died."""

import attrs

from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import Run


def test_a_process_that_stopped_is_remembered_with_the_logs_that_it_had_then():
    run = Run(attrs.evolve(draw_plan("7", 4000, within=True), faults=(), tied=False), hashed=False)
    run.all()
    host = run.hosts["n1"]
    ends = {name: replica.log.written for name, replica in host.node.broker.replicas.by_log.items()}

    host.stop()
    while host.node is not None:
        run.world.pop()

    assert any(ends.values())
    assert {name: log.must_survive for name, log in run.watch.recoveries["n1"].at_death.items()} == ends
