"""This program counts the bytecodes that three nodes execute for one small replicated record.

    python -m tests.exhaustive.record_cost

The traffic is that of the bench's load `fixed`. Four idempotent producers write 100 records a second into twelve
partitions with `acks=all`. Three consumers read them in fetch sessions, and each commits its four partitions five times
a second. All steps of the nodes are counted. So is `Node.deadline` after each step that does not complete an append,
because the I/O layer reads it then. The counts do not depend on the machine, but they do on the version of Python.
"""

import sys
from collections import Counter
from random import Random

from odradek.core import events as ev
from odradek.core.log.files.tokens import Appended
from odradek.core.wire.commits import OffsetCommitRequestPartition
from odradek.core.wire.membership import FindCoordinatorRequest
from tests.support.exchanges import batch, committing, creation, fetched_records, fetching, produced, production
from tests.support.lab_cluster import LabCluster

PARTITIONS = 12
PRODUCERS = 4
CONSUMERS = 3
RECORD_INTERVAL_MS = 10
RECORDS_BETWEEN_COMMITS = 20
"""Each consumer commits once in this many records."""

SHOWN = 40


class CountedNode:
    """This stands for a node in its lab, and counts the bytecodes of its steps for each function."""

    def __init__(self, node, counts):
        self._node = node
        self._counts = counts

    def __getattr__(self, name):
        return getattr(self._node, name)

    def step(self, event, now):
        reads_deadline = not (isinstance(event, ev.Done) and isinstance(event.then, Appended))
        earlier = sys.gettrace()
        sys.settrace(self._trace)
        try:
            effects = self._node.step(event, now)
            _ = reads_deadline and self._node.deadline
        finally:
            sys.settrace(earlier)
        return effects

    def _trace(self, frame, event, _):
        if event == "call":
            frame.f_trace_opcodes = True
        elif event == "opcode":
            self._counts[frame.f_code] += 1
        return self._trace


class SessionConsumer:
    """A consumer's fetch session with one leader."""

    def __init__(self, client, topic_id, offsets, partitions):
        self._client = client
        self._topic_id = topic_id
        self._offsets = offsets
        self._session = (0, 0)
        self._send(partitions)

    def poll(self):
        if not self._client.responses_waiting():
            return
        response = self._client.take()
        self._session = (response.session_id, self._session[1] + 1)
        results = [data for topic in response.responses for data in topic.partitions if data.records]
        for data in results:
            self._offsets[data.partition_index] = fetched_records(data)[-1].offset + 1
        self._send([data.partition_index for data in results])

    def _send(self, partitions):
        named = [(index, self._offsets[index]) for index in partitions]
        request = fetching("", *named, wait_ms=500, topic_id=self._topic_id, session=self._session)
        request.topics = request.topics if named else ()
        self._client.send(request, 17)


class FixedLoad:
    """Three nodes with the topic and the clients of the load `fixed`."""

    def __init__(self):
        self.cluster = cluster = LabCluster(3, min_insync_replicas="2")
        assert cluster.run(10_000, lambda: cluster.ready)
        request = creation("t", PARTITIONS)
        request.topics[0].replication_factor = 3
        self._topic_id = cluster.request(1, request).topics[0].topic_id
        for _ in range(2):  # The first request creates the topic of the offsets.
            coordinator = cluster.request(1, FindCoordinatorRequest(key="g"), 3).node_id
            cluster.run(1_000)
        partitions = cluster.labs[1].node.broker.metadata.image.topics["t"].partitions
        self._leaders = [partitions[index].leader for index in range(PARTITIONS)]
        self._producers = [{node: cluster.client(node) for node in cluster.labs} for _ in range(PRODUCERS)]
        self._committer = cluster.client(coordinator)
        self._rng = Random(1)
        self._sequences = Counter()
        self.consumed = Counter()
        """The next offset of each partition."""
        self._assignments = [range(PARTITIONS)[number * 4 : number * 4 + 4] for number in range(CONSUMERS)]
        self._sessions = [
            SessionConsumer(cluster.client(node), self._topic_id, self.consumed, led)
            for assigned in self._assignments
            for node in cluster.labs
            if (led := [index for index in assigned if self._leaders[index] == node])
        ]

    def run(self, records):
        for number in range(records):
            self._produce(number % PRODUCERS, self._rng.randrange(PARTITIONS))
            for session in self._sessions:
                session.poll()
            if number % RECORDS_BETWEEN_COMMITS < CONSUMERS:
                self._commit(self._assignments[number % RECORDS_BETWEEN_COMMITS])

    def _produce(self, producer, index):
        sequence = self._sequences[producer, index]
        self._sequences[producer, index] += 1
        data = batch(bytes(500), producer_id=producer, producer_epoch=0, base_sequence=sequence)
        client = self._producers[producer][self._leaders[index]]
        client.send(production("", data, index, topic_id=self._topic_id), 13)
        self.cluster.run(RECORD_INTERVAL_MS)
        assert produced(client.take()).error_code == 0

    def _commit(self, assigned):
        request = committing("g", "t", 0)
        request.topics[0].partitions = tuple(
            OffsetCommitRequestPartition(partition_index=index, committed_offset=self.consumed[index])
            for index in assigned
        )
        self._committer.send(request, 9)
        self.cluster.run(0)
        assert {partition.error_code for partition in self._committer.take().topics[0].partitions} == {0}


def bytecodes_for_a_record(records=200):
    """Return the bytecodes for one record by function, after as many records of warming."""
    load, counts = FixedLoad(), Counter()
    load.run(records)
    for lab in load.cluster.labs.values():
        lab.node = CountedNode(lab.node, counts)
    load.run(records)
    assert load.consumed.total() == 2 * records
    return Counter({code: count / records for code, count in counts.items()})


if __name__ == "__main__":
    cost = bytecodes_for_a_record()
    for code, count in cost.most_common(SHOWN):
        print(f"{count:6.0f} {code.co_filename.rpartition('/odradek/')[2]} {code.co_qualname}")
    print(f"{cost.total():6.0f} bytecodes for a record")
