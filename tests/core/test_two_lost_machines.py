"""The manual's settings for the loss of two machines keep each acknowledged record, and a minimum of 2 does not."""

import re
from pathlib import Path

import pytest

from odradek.core.controller.state.names import OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC
from odradek.core.wire.keys import ApiKey
from tests.support.bad_machines import PROMISED_MS, BadMachines
from tests.support.exchanges import batch, coordinating, creation, produced, production, read_all
from tests.support.lab_cluster import BROKERS

PAGE = (Path(__file__).parents[2] / "docs/operating/cluster.md").read_text("utf-8")
SECTION = PAGE.partition("## Surviving the loss of two machines")[2].partition("\n#")[0]
ADVICE = dict(re.findall(r"(?m)^([a-z.]+)=(\d+)$", SECTION))
RECORD = b"the acknowledged record"
LAG_MS = 2000


class FiveMachines(BadMachines):
    """Five voters with the topic `orders`. A node in `lagging` runs and votes, but its fetches of records are lost."""

    def __init__(self, settings):
        self.lagging = set()
        self._to_brokers = set()
        """The connections to a broker's listener, as (node, connection id)."""
        settings = settings | {"replica.lag.time.max.ms": str(LAG_MS)}
        super().__init__(5, **{name.replace(".", "_"): value for name, value in settings.items()})
        request = creation("orders")
        request.topics[0].replication_factor = -1
        assert self.request(self.controller, request).topics[0].error_code == 0

    def _connect(self, node, lab, dial):
        if dial.port - BROKERS in self.roles:
            self._to_brokers.add((node, dial.conn))
        super()._connect(node, lab, dial)

    def carries(self, source, conn, target, frame):
        is_fetch = (source, conn) in self._to_brokers and int.from_bytes(frame[4:6], "big") == ApiKey.FETCH
        return not (is_fetch and source in self.lagging)

    def write_while_lagging(self, count):
        """Let so many followers fall out of the ISR. Returns whether `RECORD` is then acknowledged."""
        assert self.write("orders")
        self.lagging = set(self.partition("orders").replicas[5 - count :])
        assert self.run(PROMISED_MS, lambda: len(self.partition("orders").isr) == 5 - count)
        self.run(100)
        response = self.request(self.partition("orders").leader, production("orders", batch(RECORD)), 12)
        return produced(response).error_code == 0

    def lose_two_in_sync(self):
        """Lose the leader and another replica in sync for good. The lagging followers recover at that moment."""
        state = self.partition("orders")
        for node in (state.leader, next(node for node in state.isr if node != state.leader)):
            self.kill(node)
            del self.files[node]
        for node in self.lagging:
            self.disconnect(node)
        self.lagging = set()

    def copies(self):
        """Return the number of machines that have `RECORD` in a file."""
        return sum(any(RECORD in content for content in files.values()) for files in self.files.values())

    def serves_again(self):
        def has_three_in_sync():
            return sorted(self.partition("orders").isr) == sorted(self.labs)

        return self.run(PROMISED_MS, has_three_in_sync) and self.write("orders", within_ms=PROMISED_MS)


@pytest.mark.parametrize("lagging", [0, 2])
def test_an_acknowledged_record_survives_and_writes_go_on(lagging):
    cluster = FiveMachines(ADVICE)
    assert cluster.write_while_lagging(lagging)

    cluster.lose_two_in_sync()

    assert cluster.serves_again()
    assert RECORD in read_all(cluster.client(cluster.partition("orders").leader), "orders")


def test_a_record_that_only_two_machines_could_get_is_not_acknowledged():
    assert not FiveMachines(ADVICE).write_while_lagging(3)


def test_with_a_minimum_of_two_an_acknowledged_record_is_lost():
    cluster = FiveMachines(ADVICE | {"min.insync.replicas": "2"})
    assert cluster.write_while_lagging(3)
    assert cluster.copies() == 2

    cluster.lose_two_in_sync()

    assert cluster.copies() == 0


def test_the_internal_topics_get_five_replicas_and_a_minimum_of_three():
    keys = {OFFSETS_TOPIC: "group", TRANSACTIONS_TOPIC: "id", SHARE_STATE_TOPIC: f"group:{'A' * 22}:0"}
    sizes = ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
    cluster = FiveMachines(ADVICE | {f"{prefix}.num.partitions": "1" for prefix in sizes})

    for key_type, key in enumerate(keys.values()):
        cluster.request(cluster.controller, coordinating(key, 6, key_type), 6)
    cluster.run(1000)

    for name in keys:
        state = cluster.partition(name)
        topic = cluster.labs[state.leader].node.broker.topics[name]
        assert (len(state.replicas), topic.config.min_insync_replicas) == (5, 3), name
