"""Registration of a controller that is not a broker."""

from odradek.core.quorum.image import RegisteredController
from tests.support.lab_cluster import LabCluster


def known(town: LabCluster, node: int) -> list[int]:
    return list(town.labs[node].node.broker.metadata.image.controllers)


def test_a_controller_registers_when_there_is_an_active_one_and_again_after_a_restart() -> None:
    roles = {1: "controller", 2: "controller", 3: "controller", 4: "broker"}
    town = LabCluster(4, roles=roles)
    assert town.run(10_000, lambda: town.ready)
    assert town.run(3_000, lambda: sorted(known(town, 4)) == [1, 2, 3])
    other = next(node for node in (1, 2, 3) if node != town.controller)

    def registered() -> RegisteredController:
        return town.labs[4].node.broker.metadata.image.controllers[other]  # type: ignore[index]

    first = registered().incarnation
    town.kill(other)
    town.up(other)
    assert town.run(3_000, lambda: registered().incarnation != first)


def test_it_registers_again_until_it_is_answered() -> None:
    town = LabCluster(3, roles={1: "controller", 2: "controller", 3: "controller"})
    for other in (2, 3):
        town.kill(other)
    assert not town.run(5_000, lambda: known(town, 1))
    town.up(2)
    assert town.run(10_000, lambda: sorted(known(town, 1)) == [1, 2])
