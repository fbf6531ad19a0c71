"""Registration of a controller that is not a broker."""

from odradek.core.controller.state.image import RegisteredController
from tests.support.lab_cluster import LabCluster


def known(cluster: LabCluster, node: int) -> list[int]:
    return list(cluster.labs[node].node.broker.metadata.image.controllers)


def test_a_controller_registers_when_there_is_an_active_one_and_again_after_a_restart() -> None:
    roles = {1: "controller", 2: "controller", 3: "controller", 4: "broker"}
    cluster = LabCluster(4, roles=roles)
    assert cluster.run(10_000, lambda: cluster.ready)
    assert cluster.run(3_000, lambda: sorted(known(cluster, 4)) == [1, 2, 3])
    other = next(node for node in (1, 2, 3) if node != cluster.controller)

    def registered() -> RegisteredController:
        return cluster.labs[4].node.broker.metadata.image.controllers[other]  # type: ignore[index]

    first = registered().incarnation
    cluster.kill(other)
    cluster.up(other)
    assert cluster.run(3_000, lambda: registered().incarnation != first)


def test_it_registers_again_until_it_is_answered() -> None:
    cluster = LabCluster(3, roles={1: "controller", 2: "controller", 3: "controller"})
    for other in (2, 3):
        cluster.kill(other)
    assert not cluster.run(5_000, lambda: known(cluster, 1))
    cluster.up(2)
    assert cluster.run(10_000, lambda: sorted(known(cluster, 1)) == [1, 2])
