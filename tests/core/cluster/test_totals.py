"""How much of each total is used."""

from odradek.core.cluster.totals import of_cluster
from odradek.core.metrics.own import of_broker
from tests.support.transacting import with_producer


def test_each_total_has_its_use_and_the_bound_that_is_in_force() -> None:
    lab, p = with_producer(
        config={"limits.acls": "7", "max.connections": "9", "limits.open.transactions.bytes": "1000"}
    )
    p.write(b"a")
    broker = lab.node.broker
    found = {total.setting: total for total in (*of_cluster(broker.metadata.image, broker.limits), *of_broker(broker))}
    assert found["limits.partitions"][1:] == (3, 200_000)
    assert (found["limits.acls"][1:], found["max.connections"][1:]) == ((0, 7), (2, 9))
    assert [name for name, total in found.items() if total.nearly_full] == ["limits.open.transactions.bytes"]
