"""Who is in sync is told by whoever knows the newest metadata."""

from types import SimpleNamespace

from odradek.core.kernel.lifecycle import Stage
from odradek.sim.checkers.in_sync import InSync

PLACE = ("t", 0)


def host(number, applied, *isr, stage=Stage.SERVING):
    topics = {"t": SimpleNamespace(partitions=[SimpleNamespace(isr=isr)])}
    metadata = SimpleNamespace(applied=applied, image=SimpleNamespace(topics=topics))
    broker = SimpleNamespace(config=SimpleNamespace(node_id=number), metadata=metadata)
    return SimpleNamespace(name=f"n{number}", node=SimpleNamespace(stage=stage, broker=broker))


def test_the_newest_metadata_counts():
    in_sync = InSync()
    for node in (host(1, 1), host(2, 5, 1, 2), host(1, 4, 1)):
        in_sync.stepped(node, None, [])

    assert [in_sync.has(PLACE, name) for name in ("n1", "n2", "n3")] == [True, True, False]
    assert not in_sync.has(("u", 0), "n1")


def test_a_node_that_boots_knows_nothing():
    in_sync = InSync()
    in_sync.stepped(SimpleNamespace(name="n1", node=None), None, [])
    in_sync.stepped(host(1, 9, 1, stage=Stage.LOADING), None, [])

    assert in_sync.applied == 0
